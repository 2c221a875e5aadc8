"""Machines that still run, but have a full disk or have lost their cluster."""

import contextlib
import shutil

import pytest
from features.environments.keys import PASSWORD, PROD, STAGING, declare, decrypt, envelope, refusal
from harness import eventually, free_port, run

from operations.join.joining import add_host, create, placement, three_members, token


def block(scope, *selector):
    """Refuses these connections until the scope ends. The tests of this file share their network namespace."""
    if run("ip", "rule", "list", "pref", "0").stdout:
        run("ip", "rule", "add", "pref", "2", "lookup", "local")
        run("ip", "rule", "del", "pref", "0")
    rule = "pref", "1", *selector, "prohibit"
    run("ip", "rule", "add", *rule)
    scope.callback(run, "ip", "rule", "del", *rule)


@pytest.mark.root
@pytest.mark.isolated
def test_a_host_with_a_full_disk_is_reported_and_keeps_its_role_and_keys(world):
    member, disk = declare(create(world.store()), PROD, STAGING), world.dir / "web"
    disk.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=1m,mode=700", "tmpfs", disk)
    world.callback(run, "umount", "-l", disk)
    joined = add_host(member, world.store(name="joined"), "--env", PROD)
    assert not (joined.dir / "set-aside").exists()
    joined.stop()
    with pytest.raises(AssertionError, match=r"first log segment in .*, which needs \d+ MiB"):
        world.host(disk / "store").start()
    shutil.copytree(joined.dir / "cluster", disk / "cluster")
    web = world.host("web").start()
    eventually(lambda: (disk / "last.keys").exists() and (disk / "last.snap").exists())
    with pytest.raises(OSError, match="No space"):
        (disk / "filler").write_bytes(bytes(2 << 20))

    assert "No space" in refusal(web, "join", token(member, "member"), *placement(web))
    assert "joined" not in member.ctl("member", "list") and refusal(web, "get", "/other")
    member.ctl("env", "rotate", PROD)
    member.ctl("env", "grant", STAGING, "--host=joined")
    member.ctl("env", "set", PROD, "DB_PASSWORD=second", "--wait", "--wait-timeout=100")
    secrets = envelope(member), envelope(member, STAGING)
    eventually(lambda: [decrypt(web, it) for it in secrets] == ["second", PASSWORD])
    eventually(lambda: "is full or not writable on joined" in member.ctl("cluster", "status"))
    member.stop()
    web.restart()
    assert [decrypt(web, it) for it in secrets] == ["second", PASSWORD]


@pytest.mark.root
@pytest.mark.isolated
def test_a_member_with_a_full_disk_is_told_to_free_space(world):
    (disk := world.dir / "small").mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=260m,mode=700", "tmpfs", disk)
    world.callback(run, "umount", "-l", disk)
    member = create(world.host(disk / "store").start())
    run("fallocate", "-l", str(shutil.disk_usage(disk).free - (1 << 20)), disk / "filler")
    value = f'"{"x" * 1_000_000}"'
    eventually(lambda: "space" in member.try_ctl("put", "/a", "-", stdin=value).stderr)
    eventually(lambda: "free space on the disk" in member.try_ctl("cluster", "status").stdout)


def test_the_first_write_of_an_agent_avoids_a_member_without_a_leader(world):
    cluster = world.cluster(3)
    lone = cluster[0]
    at = lone.flags.index("--listen-peer-urls") + 1
    lone.flags.append(f"--initial-advertise-peer-urls={lone.flags[at]}")
    lone.flags[at] = f"http://127.0.0.1:{free_port()}"
    lone.stop()
    eventually(lambda: cluster[1].ctl("put", "/a", "1"))
    lone.start(wait=False)
    eventually(lambda: lone.ctl("--no-start", "metrics"))
    world.agent(cluster).ctl("put", "/a", "2")
    assert "etcd_server_proposals_failed_total 0" in lone.ctl("metrics")


@pytest.mark.long
@pytest.mark.root
@pytest.mark.isolated
def test_all_members_blame_a_follower_that_cannot_call_the_leader(world):
    cluster = world.cluster(3)
    leader, blocked, other = cluster
    leader_id = int(leader.call("maintenance/status")["header"]["member_id"])
    # A routing rule can tell the members apart only by their users.
    blocked.remove()
    run("chown", "-hR", "65534", blocked.dir)
    rights = "--inh-caps=+dac_override", "--ambient-caps=+dac_override"
    blocked.program = ["setpriv", "--reuid=65534", *rights, blocked.build / "cfgstored"]
    port = leader.flags[leader.flags.index("--listen-peer-urls") + 1].rpartition(":")[2]
    block(world, "uidrange", "65534-65534", "dport", port)
    blocked.start(wait=False)

    def agrees(member):
        if not leader.leads():
            other.ctl("move-leader", f"{leader_id:x}")
        status = member.try_ctl("cluster", "status").stdout
        assert f"problem: member {blocked.name} is stalled" in status and "firewall" in status, status
        return "tolerated now: 0" in status and "is down" not in status

    for member in cluster:
        eventually(lambda member=member: agrees(member))


@pytest.mark.root
@pytest.mark.isolated
def test_the_status_names_blocked_client_ports(world):
    a, *others = three_members(world)
    problems = [f"problem: member {it.name} runs, but its client port 127.0.0.1:{it.ports[0]}" for it in others]
    with contextlib.ExitStack() as firewall:
        for it in others:
            block(firewall, "dport", str(it.ports[0]))
        eventually(lambda: all(it in a.try_ctl("cluster", "status").stdout for it in problems))
    eventually(lambda: "Healthy" in a.ctl("cluster", "status"))


@pytest.mark.long
def test_a_member_that_was_reverted_across_a_rotation_blames_itself(world):
    a, b, c = three_members(world)
    c.stop()
    run("cp", "-a", c.dir, copy := world.dir / "copy")
    (copy / "mirror").unlink()
    c.start()
    old = (a.dir / "cluster/ca.crt").read_text()
    a.ctl("cluster", "rotate-ca")
    eventually(lambda: all(old not in (it.dir / "cluster/ca.crt").read_text() for it in (a, b, c)))
    c.remove()
    shutil.rmtree(c.dir)
    copy.rename(c.dir)
    # A restart makes sure that they have loaded the new file.
    a.restart()
    b.restart()
    c.start(wait=False)

    def blames_itself():
        status = c.try_ctl("cluster", "status").stdout
        assert f"member {c.name} has missed a rotation" in status and status.count("problem:") == 1, status
        return True

    eventually(blames_itself)
    a.ctl("cluster", "remove", c.name)
    c.ctl("join", token(a, "member"))
    eventually(lambda: "tolerated now: 1" in c.ctl("cluster", "status"))


def test_a_restore_keeps_a_newer_environment_and_the_status_names_a_link_to_a_deleted_one(world):
    member, links = declare(create(world.store())), world.dir / "links"
    links.write_text(f"/srv/shop = {PROD}\n/srv/staging = {STAGING}\n")
    web = add_host(member, world.host("web", variables={"CFGSTORE_LINKS": str(links)}).start(), "--env", PROD)
    backup = member.ctl("backup", "create").strip()
    declare(member, STAGING).ctl("env", "grant", STAGING, "--host=web")
    add_host(member, world.store(name="late"))
    question = refusal(member, "backup", "restore", backup, "--variables=backup")
    assert "the backup lacks" not in question
    assert "machines that have joined: late" in member.ctl("backup", "restore", backup, "--yes", "--variables=backup")
    member.ctl("env", "delete", STAGING, "--yes")
    problem = f"problem: the environment {STAGING} does not exist, but is linked on web"
    eventually(lambda: all(problem in it.try_ctl("cluster", "status").stdout for it in (member, web)))
    member.ctl("env", "create", STAGING)
    assert "does not exist" not in member.try_ctl("cluster", "status").stdout


@pytest.mark.long
def test_a_joined_member_without_its_log_is_told_to_restore_a_backup(world):
    member = create(world.store())
    backup = member.ctl("backup", "create").strip()
    member.stop()
    for file in (member.dir / "wal").iterdir():
        file.unlink()
    with pytest.raises(AssertionError, match="`cfgctl backup restore`"):
        member.start()
    member.kill()
    run(member.build / "cfgctl", "--no-start", "backup", "restore", backup, "--yes", env=member.env())
    member.start().ctl("put", "/a", "1")
