"""A single host grows into a cluster, and shrinks again."""

import pytest
from harness import ROOT, Cluster, eventually, run

from operations.join.joining import add_host, add_member, create, three_members, token, voters


def exchange(writer, reader, value):
    writer.php(f'(new Cfgstore\\Client)->put("/shop/n", {value});')
    eventually(lambda: reader.php('echo cfgstore_get("/shop/n");') == str(value))


def test_the_store_keeps_its_history_and_the_second_member_has_no_vote(world):
    a = world.store()
    a.ctl("put", "/shop/n", "1", "--comment=before")
    b = add_member(create(a), world.store())
    assert voters(a) == [a.name]
    assert "before" in b.ctl("history", "/shop/n")
    web = add_host(b, world.store(), "--prefix=/shop/")
    exchange(b, web, 2)
    b.kill()
    exchange(web, a, 3)
    assert web.try_ctl("put", "/other", "1").returncode == 5
    assert web.try_ctl("token", "create").returncode == 5


def test_a_dead_member_is_replaced_under_its_name_and_address(world):
    a, b, c = three_members(world)
    web = add_host(a, world.store())
    a.kill()
    eventually(lambda: b.try_ctl("put", "/x", "1").returncode == 0)
    assert "rotate-ca" in b.ctl("cluster", "remove", a.name)
    b.ctl("cluster", "rotate-ca")
    new = world.store()
    new.name, new.ports = a.name, a.ports
    add_member(c, new)
    eventually(lambda: len(voters(b)) == 3)
    exchange(web, new, 4)


def test_a_removal_that_would_end_the_majority_is_refused(world):
    a, b, c = three_members(world)
    c.kill()
    eventually(lambda: f'first start or remove ["{c.name}"]' in a.try_ctl("cluster", "remove", b.name).stderr)
    a.ctl("put", "/a", "1")


def test_members_remove_themselves_down_to_one_and_join_again(world):
    a, b, c = three_members(world)
    if (done := a.try_ctl("cluster", "remove", a.name)).returncode != 0:
        # On a busy machine, an election can interrupt it.
        assert "may have happened" in done.stderr
        eventually(lambda: "has this name" in b.try_ctl("cluster", "remove", a.name).stderr)
    eventually(lambda: len(voters(b)) == 1)
    last, other = (b, c) if voters(b) == [b.name] else (c, b)
    other.ctl("cluster", "remove", last.name)
    assert "only member" in other.try_ctl("cluster", "remove", other.name).stderr
    eventually(lambda: other.ctl("user", "list").count("host:") == 1)
    eventually(lambda: all(host.call("local/role")["node"]["kind"] == "host" for host in (a, last)))
    exchange(add_member(other, a), add_host(other, last), 5)


@pytest.mark.parametrize("add", [add_member, add_host])
@pytest.mark.parametrize("is_down", [False, True])
def test_a_removed_machine_serves_no_old_values(world, add, is_down):
    a = create(world.store())
    exchange(a, b := add(a, world.store()), 1)
    if is_down:
        b.kill()
    a.ctl("cluster", "remove", b.name)
    if is_down:
        b.start()
    read = 'try { echo cfgstore_get("/shop/n", 0); } catch (Exception) { echo "refused"; }'
    eventually(lambda: b.php(read) == "refused")
    eventually(lambda: "host:" + b.name not in a.ctl("user", "list"))
    exchange(a, add(a, b), 2)


def test_a_member_that_has_lost_its_log_follows_the_others(world):
    a = create(world.store())
    b = add_member(a, world.store())
    assert b.request("GET", "/readyz").status == 200
    b.kill()
    run("rm", "-rf", "identity", "wal", "snapshot", "checkpoint", "progress", cwd=b.dir)
    exchange(a, b.start(), 1)
    assert f"member {b.name} is down" in a.try_ctl("cluster", "status").stdout


# The stored cluster has the default ports.
@pytest.mark.isolated
def test_a_stored_cluster_opens(world):
    """`a` was stopped, `b` was killed, and `web` has missed a rotation of the CA."""
    run("tar", "-xf", ROOT / "tests/operations/join/cluster-1.tar.gz", cwd=world.dir)
    a, b, web = Cluster(world.host(name) for name in ("a", "b", "web")).start()
    assert "stored" in b.ctl("history", "/shop/n")
    eventually(lambda: web.try_ctl("get", "/shop/n").stdout == "1\n")
    exchange(web, b, 2)
    assert web.try_ctl("put", "/other", "1").returncode == 5
    world.store().ctl("join", f"@{world.dir}/token")
    a.ctl("token", "revoke", gone := token(a))
    a.ctl("role", "add", "later")
    a.ctl("user", "grant-role", "host:web", "later")
    assert web.try_ctl("join", gone).returncode == 5
    changes = web.ctl("join", token(a, "--prefix=/shop/")).splitlines()[1:]
    assert changes == ["Roles granted: cfgstore:read-only-variables"]
    a.ctl("cluster", "rotate-ca")
