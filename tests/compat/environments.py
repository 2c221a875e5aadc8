"""The stored data of feature level 12: environments with their keys, grants and links, and a redaction."""

import json

from compat.workspace import new_url
from harness import eventually, run

ENV = "shop/prod"
DOTENV = 'HOST=db1\nDB_PASSWORD=first\nURL="${HOST}/${DB_PASSWORD}"\nAPI_TOKEN="x-${HOST}"\nHTTP_TIMEOUT=5\n'
# What each fixture holds.
FILES = {"store": ["store"], "backup": ["backup.db", "recovery.key"], "agent": ["agent"]}


def start_agent(workspace, root, url):
    return workspace.start(root / "agent", f"--endpoints={url}", *workspace.world.login("web"))


def create(workspace, root):
    """Leaves FILES in `root`, and returns the variables that an application has seen."""
    server = workspace.start(root / "store", f"--listen-client-urls={new_url()}", "--bcrypt-cost=4")
    for value in "old", "new":
        server.ctl("put", "/leaked", json.dumps(value))
    # This replaces the log with a snapshot, so the fixture has both.
    server.ctl("redact", "/leaked", "--comment", "leak")
    server.ctl("env", "create", ENV)
    server.ctl("env", "allow", ENV, "HTTP_TIMEOUT")
    server.ctl("env", "import", ENV, "-", "--except=POOL", stdin=DOTENV)
    propose = "env", "import", ENV, "-", "--propose", "--comment=why"
    first, _ = (server.ctl(*propose, stdin=f"TIER={it}") for it in "12")
    server.ctl("env", "recovery-key", root / "recovery.key")
    server.ctl("env", "rotate", ENV)
    server.ctl("env", "set", ENV, "DB_PASSWORD=second")
    server.ctl("change", "publish", first.split("change set ")[1].split()[0])
    server.enable_auth({"web": {}})
    server.ctl("env", "grant", ENV, "--agent", "web")
    agent = start_agent(workspace, root, server.url)
    variables = linked(agent, root)
    eventually((root / "agent/last.snap").exists, "the agent's copy")
    agent.stop()
    server.ctl("snapshot", "save", root / "backup.db")
    server.kill()
    # It names this machine.
    (server.dir / "hosts").unlink(missing_ok=True)
    return {"variables": variables}


def linked(host, root):
    # The file has an absolute path, so its line stands here instead of in the fixture.
    (root / "links").write_text(f"{root}/* = {ENV} no-restart\n")
    (root / "release").mkdir(exist_ok=True)
    (root / "release/index.php").write_text("<?php echo json_encode(getenv());")
    command = host.php_command("", f"cfgstore.endpoints={host.socket}")[:-2]
    found = json.loads(run(*command, root / "release/index.php", env=host.env(CFGSTORE_LINKS=f"{root}/links")).stdout)
    return {name: found[name] for name in (line.split("=")[0] for line in DOTENV.splitlines())}


def read(workspace, root):
    if (root / "agent").exists():
        return {"variables": linked(start_agent(workspace, root, new_url()), root)}
    if (root / "backup.db").exists():
        restore = "snapshot", "restore", "backup.db", "--data-dir=store", "--recovery-key=recovery.key"
        workspace.run(workspace.build / "cfgctl", *restore, cwd=root)
    server = workspace.start(root / "store")
    return {
        "variables": linked(server, root),
        "list": server.json("env", "list", ENV, "--reveal"),
        "grants": server.json("env", "access", ENV),
        "log": server.json("log"),
        "next import": json.loads(server.ctl("--json", "env", "import", ENV, "-", stdin=DOTENV))["variables"],
        "left out": json.loads(server.ctl("--json", "env", "import", ENV, "-", stdin="POOL=1"))["variables"],
        "after a proposal": json.loads(server.ctl("--json", "env", "import", ENV, "-", stdin="TIER=3"))["variables"],
        "deletion": server.try_ctl("del", f"/{ENV}/env/URL").returncode,
        "rollback": server.try_ctl("rollback", "/leaked", "--to", 2).returncode,
    }
