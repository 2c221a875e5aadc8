"""Old members that run beside a restored cluster. test_lost_cluster.py reunites them."""

import pytest
from harness import eventually

from operations.join.joining import (
    add_member,
    create,
    master_key,
    placement,
    shifted_clock,
    three_members,
    token,
    voters,
)


def status(member):
    return member.try_ctl("cluster", "status").stdout


def reports(member, text):
    eventually(lambda: text in status(member), f"{member.name} to report {text!r}", pause=0.5)


def is_stopped(member):
    return "superseded" in member.try_ctl("put", "/probe", "1").stderr


def start(*members):
    for member in members:
        member.start(wait=False)
    for member in members:
        member.ready()


def split(world, restores=1, clock="+0"):
    """Returns a restored member that is down, and two old ones that have written since."""
    a, b, c = three_members(world)
    eventually(lambda: len(voters(b)) == len(voters(c)) == 3)
    file = a.ctl("backup", "create").strip()
    for member in b, c, a:
        member.kill()
    a.variables = shifted_clock(clock)
    a.start(wait=False)
    for _ in range(restores):
        a.ctl("backup", "restore", file, "--yes")
        file = a.ctl("backup", "create").strip()
    a.stop()
    start(b, c)
    b.ctl("put", "/fee", "2")
    return a, b, c


@pytest.mark.parametrize(("restores", "clock"), [(1, "+0"), pytest.param(2, "-20m", marks=pytest.mark.long)])
def test_old_members_stop_until_they_remove_the_restored_one(world, restores, clock):
    a, b, c = split(world, restores, clock)
    a.start()
    eventually(lambda: is_stopped(b) and is_stopped(c), pause=0.5)
    reports(a, "from before the restore")
    a.ctl("put", "/fee", "1")
    for member in a, b, c:
        member.kill()
    start(b, c)
    assert c.ctl("get", "/fee") == "2\n"
    assert is_stopped(c)
    assert f"`cfgctl cluster remove {a.name}`" in status(b)
    b.ctl("cluster", "remove", a.name)
    a.variables = {}
    a.start()
    reports(b, "restored from a backup of this one")
    b.restart().ctl("put", "/fee", "3")
    a.ctl("join", token(b, "member"), "--set-aside", f"--name={a.name}", *placement(a))
    assert a.ctl("get", "/fee") == "3\n"
    assert not is_stopped(a)


@pytest.mark.long
def test_a_fast_clock_does_not_cost_a_lone_old_member_its_writes(world):
    a, b, c = split(world, clock="+20m")
    b.stop()
    c.kill()
    a.start()
    reports(b.start(wait=False), "superseded")
    assert b.call("local/role")["node"]["kind"] == "member"


@pytest.mark.long
def test_restores_on_both_sides_are_reported_and_stop_neither(world):
    a, b, c = split(world)
    file = b.ctl("backup", "create").strip()
    c.kill()
    b.ctl("backup", "restore", file, "--yes")
    for member in a.start(), b:
        reports(member, "from before the restore")
        member.ctl("put", "/fee", "3")


@pytest.mark.long
def test_a_copy_on_a_spare_machine_never_stops_the_original(world):
    a, spare = create(world.store()), world.store()
    b = add_member(a, world.store())
    file = a.ctl("backup", "create").strip()
    a.stop()
    b.stop()
    spare.ctl("backup", "restore", file, master_key(a), f"--name={b.name}", *placement(spare))
    # Not even if a member of the copy has the address of one of the original's.
    heir = world.store()
    heir.ports = b.ports
    add_member(spare, heir)
    a.start().ctl("put", "/fee", "1")
    reports(a, "restored from a backup of this one")
    reports(spare, "from before the restore")
    a.ctl("put", "/fee", "2")


@pytest.mark.long
def test_a_stranger_at_the_address_of_a_member_is_ignored(world):
    a, stranger = create(world.store()), world.store()
    b = add_member(a, world.store())
    b.kill()
    stranger.ports = b.ports
    create(stranger).ctl("backup", "restore", stranger.ctl("backup", "create").strip(), "--yes")
    assert "restore" not in status(a.restart())
    a.ctl("put", "/fee", "1")
