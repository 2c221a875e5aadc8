"""A member with --require-membership, on a volume that can be lost or have its modes changed."""

import shutil

import pytest
from harness import eventually, free_port, run

from operations.join.joining import add_host, create, placement

FLAG = "--require-membership"
STATUS = "cluster", "status"


def is_ready(host):
    return host.request("GET", "/readyz").status == 200


def test_a_server_is_ready_and_writable_only_as_a_member(world):
    a = world.store(FLAG)
    assert [a.request("GET", path).status for path in ("/livez", "/readyz", "/health")] == [200, 503, 503]
    (world.dir / ".env").write_text("DB_PASSWORD=hunter2-hunter2\n")
    secrets = "env", "import", "shop/prod", world.dir / ".env"
    calls = ("get", "/a"), ("put", "/a", "1"), ("lock", "/a", "--", "true"), ("role", "add", "a")
    for command in *calls, secrets, STATUS:
        refused = a.try_ctl(*command)
        assert refused.returncode and "belongs to no cluster" in refused.stdout + refused.stderr, command
    create(a).ctl(*secrets)
    a.ctl("put", "/a", "1")
    assert is_ready(a)
    assert not is_ready(add_host(a, world.store(FLAG)))

    # The kubelet does this for fsGroup.
    a.stop()
    run("chmod", "-R", "ug+rwX", a.dir)
    run("find", a.dir, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")
    assert "hunter2" in a.start().ctl("env", "get", "shop/prod", "DB_PASSWORD")
    assert a.php("echo cfgstore_get('/a');") == "1"

    backup = shutil.copy(a.ctl("backup", "create").strip(), world.dir)
    a.remove()
    shutil.rmtree(a.dir, ignore_errors=True)
    assert not is_ready(a.start())
    a.ctl("backup", "restore", backup, "--yes")
    eventually(lambda: is_ready(a))
    assert a.ctl("get", "/a") == "1\n"


def test_a_cluster_from_flags_counts(world):
    (member,) = world.cluster(1, FLAG)
    member.ctl("put", "/a", "1")
    assert is_ready(member)


@pytest.mark.parametrize("flags", [[FLAG], []])
def test_a_store_without_its_data_names_the_restore_beside_its_backups(world, flags):
    store = world.store(f"--backup-dir={world.dir}/backups", *flags)

    def said(*command):
        done = store.try_ctl(*command)
        return done.stdout + done.stderr

    assert "cluster create" in said(*STATUS) and "earlier one" not in said(*STATUS)
    create(store).ctl("put", "/a", "1")
    store.ctl("backup", "create")
    store.stop()
    shutil.rmtree(store.dir)
    store.start()

    console = "console", "enable", f"http://localhost:{free_port()}"
    founding = "cluster", "create", *placement(store)
    for command in STATUS, ("env", "get", "shop/prod", "A"), ("token", "create", "host"), console, founding:
        assert "backup restore" in said(*command) and "cluster create" not in said(*command), command
    store.ctl("backup", "restore", "--yes")
    eventually(lambda: said("get", "/a") == "1\n")
