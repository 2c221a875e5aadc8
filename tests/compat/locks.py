"""Stored data with the holders of locks: version 1 of their value, which needs no feature level."""

import json

from harness import eventually

TEN_YEARS_SECS = 3650 * 86400
HOLD = f"""$c = new Cfgstore\\Client(); $ttl = {TEN_YEARS_SECS};
    $held = [$c->lock('/shop/export', $ttl), $c->readLock('/shop/catalog', $ttl), $c->semaphore('/shop/mail', 1, $ttl)];
    pcntl_fork() ? sleep(3600) : $c->writeLock('/shop/catalog', $ttl, wait: 3600);"""
# What each fixture holds. A server that opens its own directory would release the locks of a process that has ended.
FILES = {"backup": ["backup.db"]}


def create(workspace, root):
    """Leaves FILES in `root`, and returns their content. The holder gets a host name that is not this machine's."""
    server = workspace.start(root / "store")
    command = server.php_command(HOLD, f"cfgstore.endpoints={server.socket}", "cfgstore.client_name=nightly")
    workspace.world.spawn("unshare", "--uts", "sh", "-c", 'hostname web1 && exec "$@"', "-", *command, env=server.env())
    eventually(lambda: any(lock["waiters"] for lock in server.json("locks")[0]["locks"] if lock["kind"] == "rwlock"))
    original = content(server)
    server.ctl("snapshot", "save", root / "backup.db")
    server.kill()
    return original


def content(server):
    code = """try {
        (new Cfgstore\\Client())->lock('/shop/export');
    } catch (Cfgstore\\Exception\\LockBusyException $e) {
        echo json_encode([$e->holderHost, $e->holderPid, $e->holderClient, $e->holderSince]);
    }"""
    return {"locks": server.json("locks")[0]["locks"], "holder": json.loads(server.php(code))}


def read(workspace, root):
    workspace.run(workspace.build / "cfgctl", "snapshot", "restore", "backup.db", "--data-dir=store", cwd=root)
    return content(workspace.start(root / "store"))
