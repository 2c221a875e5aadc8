"""A store that starts empty where there was one with data."""

import json
import re
import shutil
import socket
import struct

import cfgstore
import pytest
from harness import CONSUL, DNS, eventually, free_port, run

from operations.join.joining import add_host, add_member, create, token

NO_DATA = "serves no data"
READ = "try { echo cfgstore_get('/shop/n', 'default'); } catch (Exception $e) { echo $e->getMessage(); }"
STORE_FILES = "wal", "snapshot", "checkpoint", "progress", "deadlines"


def with_backup(host):
    host.ctl("put", "/shop/n", "1")
    host.ctl("backup", "create")
    return host


def lose_data(host):
    host.remove()
    shutil.rmtree(host.dir)
    return host.start()


def backups(host):
    return sorted(host.dir.with_name(f"{host.name}-backups").iterdir())


def refuses(host, *command):
    done = host.try_ctl(*command or ("get", "/shop/n"))
    return done.returncode != 0 and NO_DATA in done.stdout + done.stderr


def zookeeper_answers(port):
    """Asks for a session, and returns whether anything comes back."""
    request = struct.pack(">iqiqi16s", 0, 0, 10_000, 0, 16, b"")
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return bool(connection.recv(4))


def test_no_way_leads_to_its_data_until_a_restore(world):
    zookeeper, ran = free_port(), world.dir / "ran"
    listeners = "--listen-client-urls=http://127.0.0.1:0", f"--listen-zookeeper-urls=http://127.0.0.1:{zookeeper}"
    store = with_backup(world.store(*listeners, *DNS, *CONSUL))
    agent = world.host("agent", f"--endpoints={store.url}").start()
    eventually(lambda: agent.php(READ) == "1")
    store.flags += ["--backup-interval=1s", "--backup-keep=1"]
    store.flags += [f"--on-change=/shop/=touch {ran}", "--on-change-at-start"]
    saved = backups(store)
    assert [path.stat().st_mode & 0o777 for path in (saved[0], saved[0].parent)] == [0o600, 0o700]
    lose_data(store)

    said = store.php(READ)
    assert all(part in said for part in (NO_DATA, "--recovery-key", "cfgctl join", "start-fresh")), said
    with pytest.raises(cfgstore.Error, match=NO_DATA):
        cfgstore.open(store.socket).get("/shop/n", "default")
    for command in (
        ("get", "/shop/n"), ("put", "/shop/n", "2"), ("lock", "/job", "--", "true"), ("watch", "/shop/n"),
        ("env", "list"), ("snapshot", "save", world.dir / "empty"), ("backup", "create"),
        ("endpoint", "health"), ("cluster", "status"), ("doctor",),
    ):
        assert refuses(store, *command), command
    assert NO_DATA in store.request("POST", "/v3/kv/range", {"key": "YQ=="}).body.decode()
    assert all(store.http("GET", path).status >= 500 for path in ("/v1/kv/shop/n", "/v1/health/service/shop"))
    assert "SERVFAIL" in store.dig("shop.service.consul") and not zookeeper_answers(zookeeper)

    assert [store.request("GET", path).status for path in ("/livez", "/readyz", "/health")] == [200, 503, 503]
    assert NO_DATA in store.ctl("status") and NO_DATA in store.log()
    assert "cfgstore_backup_problems 1" in store.ctl("metrics")
    assert str(saved[0]) in store.ctl("backup", "list") and "Verified" in store.ctl("backup", "verify")
    eventually(lambda: "was not restored" in agent.try_ctl("status").stderr)
    assert agent.php(READ) == "1" and backups(store) == saved and not ran.exists()

    store.ctl("backup", "restore", "--yes")
    assert store.php(READ) == "1" and store.request("GET", "/readyz").status == 200
    store.ctl("put", "/shop/n", "3")
    eventually(lambda: agent.php(READ) == "3" and ran.exists())


def test_the_decision_is_made_once_and_a_fresh_start_ends_it(world):
    store, moved = with_backup(world.store()), world.dir / "moved"
    assert "has data" in store.try_ctl("start-fresh").stderr
    (saved,) = backups(store)
    lose_data(store).kill()
    saved.rename(moved)
    assert refuses(store.start())

    moved.rename(saved)
    for _ in range(2):
        store.ctl("start-fresh")
    assert store.restart().php(READ) == "default" and backups(store) == [saved]

    # The fresh start does not excuse a later loss.
    store.remove()
    run("rm", "-rf", "identity", *STORE_FILES, cwd=store.dir)
    assert refuses(store.start())


@pytest.mark.parametrize("is_cluster", [False, True])
def test_a_partly_emptied_directory_keeps_the_copies_of_its_sites(world, is_cluster):
    (links := world.dir / "links").write_text(f"{world.dir}/shop = shop/prod\n")
    (script := world.dir / "shop/index.php").parent.mkdir()
    script.write_text("<?php echo getenv('DB_PASSWORD');")
    store = world.host("store", variables={"CFGSTORE_LINKS": str(links)}).start()
    store.ctl("env", "import", "shop/prod", "-", stdin="DB_PASSWORD=swordfish\n")
    if is_cluster:
        create(store)
    eventually(lambda: [file for file in store.dir.glob("saved/**/*") if file.is_file()])
    with_backup(store).stop()
    store.remove()
    run("rm", "-rf", *STORE_FILES, cwd=store.dir)

    assert refuses(store.start()) and NO_DATA in store.php(READ)
    assert run(*store.php_command("")[:-2], script, env=store.env()).stdout == "swordfish"
    store.ctl("backup", "restore", "--yes")
    assert store.ctl("env", "get", "shop/prod", "DB_PASSWORD").strip() == "swordfish"


def test_a_store_that_a_client_starts_waits_only_beside_backups(world):
    store = world.host("store")

    def read_after_loss():
        store.remove()
        shutil.rmtree(store.dir)
        return store.php(READ, "cfgstore.autostart=1", f"cfgstore.cfgstored={store.build}/cfgstored")

    store.start().ctl("env", "import", "shop/prod", "-", stdin="DB_PASSWORD=swordfish\n")
    assert read_after_loss() == "default"
    with_backup(store)
    assert NO_DATA in read_after_loss()


def test_a_directory_of_backups_that_cannot_be_read_counts(world):
    store = world.host("store")
    folder = world.dir / "store-backups"
    folder.symlink_to(folder)
    assert "cannot read the directory" in store.start().try_ctl("get", "/shop/n").stderr


def test_a_member_joins_again(world):
    first = create(world.store())
    second = lose_data(with_backup(add_member(first, world.store())))
    assert refuses(second)
    first.ctl("cluster", "remove", second.name)
    assert add_member(first, second).ctl("get", "/shop/n") == "1\n"


def test_a_cluster_from_flags_waits_too(world):
    (member,) = world.cluster(1)
    lose_data(with_backup(member))
    assert refuses(member) and "snapshot restore" in member.ctl("status")
    member.ctl("start-fresh")
    member.ctl("put", "/shop/n", "2")


def test_a_host_whose_record_lists_no_members_starts(world):
    member = create(world.store())
    web = add_host(member, world.store(), "--prefix=/shop/")
    record, known = web.dir / "cluster/node.json", web.dir / "last.members"

    def forget_members():
        web.stop()
        record.write_text(re.sub(r'(?s)"members": \[.*?]', '"members": []', record.read_text()))

    eventually(known.exists)
    forget_members()
    web.start().ctl("put", "/shop/n", "1")
    eventually(lambda: json.loads(record.read_text())["members"])

    forget_members()
    known.unlink()
    web.start().ctl("join", token(member, "host"), "--keep-rights")
    web.ctl("put", "/shop/n", "2")
