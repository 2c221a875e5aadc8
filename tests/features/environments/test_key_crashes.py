"""No acknowledged secret becomes unreadable, at whichever step of creating or rotating keys a server dies."""

import itertools

import harness
import pytest
from harness import eventually
from operations.join.joining import add_host, add_member, create, three_members, voters

from features.environments.disk import Disk
from features.environments.keys import PROD, decrypt, envelope, lose_master_key, master_keys, opens

# Key files use the first two calls, and the log the third. A key's second fsync follows its rename.
CALLS = "fsync", "/^rename", "fdatasync"


def write_until_crash(world, writer, victim, call, step, web=None):
    """Returns the acknowledged secrets, and whether strace has killed the victim at that step."""
    options = f"--trace={call}", f"--inject={call}:signal=KILL:when={step}", f"--attach={victim.process.pid}"
    tracer, acknowledged = world.spawn("strace", "--follow-forks", *options), []
    eventually(lambda: "attached" in tracer.log())
    grant = [("grant", f"--host={web.name}")] if web else []
    for verb, *more in ("create",), *grant, ("set", "A_PASSWORD=a"), ("rotate",), ("set", "B_PASSWORD=b"):
        command = harness.BUILD / "cfgctl", f"--endpoints={writer.socket}", "--timeout=60", "env", verb, PROD, *more
        typed = world.spawn(*command)
        eventually(lambda typed=typed: typed.poll() is not None or victim.process.poll() is not None)
        harness.kill_group(typed)
        if typed.returncode:
            eventually(lambda: victim.process.poll() is not None, f"the death that explains this: {typed.log()}")
            break
        acknowledged += more if verb == "set" else []
    harness.kill_group(tracer)
    return dict(it.split("=") for it in acknowledged), victim.process.poll() is not None


def check(members, acknowledged):
    eventually(lambda: members[0].try_ctl("put", "/leader", "1").returncode == 0)
    members[0].ctl("env", "create", PROD)
    members[0].ctl("env", "rotate", PROD)
    members[0].ctl("env", "set", PROD, "DB_PASSWORD=later")
    expected = acknowledged | {"DB_PASSWORD": "later"}
    for member in members:
        eventually(lambda at=member: {name: at.ctl("env", "get", PROD, name).strip() for name in expected} == expected)


def at_each_step(attempt, usual_step=None):
    for number, step in enumerate(itertools.count(1) if harness.LONG else [usual_step]):
        with harness.World() as world:
            if not attempt(world, step):
                assert number > 0, "the victim survived even the first step"
                return


@pytest.mark.parametrize("call, usual_step", [("/^rename", 1), ("fdatasync", 6)])
def test_the_leader_is_lost_for_good(call, usual_step):
    def attempt(world, step):
        leader, *others = sorted(lose_master_key(three_members(world)), key=lambda it: not it.leads())
        acknowledged, has_died = write_until_crash(world, leader, leader, call, step)
        leader.kill()
        if not acknowledged:
            # The first environment needs an answer from every member.
            eventually(lambda: others[0].try_ctl("put", "/leader", "1").returncode == 0)
            others[0].ctl("cluster", "remove", leader.name)
        check(others, acknowledged)
        return has_died

    at_each_step(attempt, usual_step)


def rotate_until_crash(world, writer, victim, call, step):
    """Replaces the master key and writes a secret. Returns the acknowledged secrets, and whether the victim died."""
    acknowledged = {"A_PASSWORD": "a"}
    options = f"--trace={call}", f"--inject={call}:signal=KILL:when={step}", f"--attach={victim.process.pid}"
    tracer = world.spawn("strace", "--follow-forks", *options)
    eventually(lambda: "attached" in tracer.log())
    for command in ("rotate", "--master", world.dir / "new.key"), ("set", PROD, "B_PASSWORD=b"):
        typed = world.spawn(harness.BUILD / "cfgctl", f"--endpoints={writer.socket}", "--timeout=60", "env", *command)
        eventually(lambda typed=typed: typed.poll() is not None or victim.process.poll() is not None)
        harness.kill_group(typed)
        if typed.returncode:
            eventually(lambda: victim.process.poll() is not None, f"the death that explains this: {typed.log()}")
            break
    else:
        acknowledged["B_PASSWORD"] = "b"
    harness.kill_group(tracer)
    return acknowledged, victim.process.poll() is not None


def before_rotation(world, members):
    members[0].ctl("env", "import", PROD, "-", stdin="A_PASSWORD=a")
    members[0].ctl("env", "recovery-key", world.dir / "old.key")
    eventually(lambda: all(map(master_keys, members)))
    return sorted(members, key=lambda it: not it.leads())


def check_rotation(world, members, acknowledged):
    """The secrets must be readable before anybody supplies a key. Then the repeated command finishes the rotation."""
    for member in members:
        for name, value in acknowledged.items():
            eventually(lambda at=member, name=name, value=value: at.ctl("env", "get", PROD, name).strip() == value)
    repeated = members[0].try_ctl("env", "rotate", "--master", world.dir / "new.key")
    assert repeated.returncode == 0 or "has finished" in repeated.stderr, repeated.stderr
    members[-1].ctl("env", "set", PROD, "DB_PASSWORD=later")
    assert [opens(members[0], world.dir / it) for it in ("old.key", "new.key")] == ["", "later"]


@pytest.mark.parametrize("call, usual_step, is_one_down", [
    ("fdatasync", 3, True),
    *(pytest.param(call, 1, is_down, marks=pytest.mark.long)
      for call, is_down in itertools.product(CALLS, [False, True]) if (call, is_down) != ("fdatasync", True)),
])
def test_the_leader_is_lost_while_it_replaces_the_master_key(call, usual_step, is_one_down):
    def attempt(world, step):
        leader, second, third = before_rotation(world, three_members(world))
        if is_one_down:
            third.kill()
        acknowledged, has_died = rotate_until_crash(world, leader, leader, call, step)
        leader.kill()
        if is_one_down:
            third.start()
        check_rotation(world, [second, third], acknowledged)
        return has_died

    at_each_step(attempt, usual_step)


@pytest.mark.long
@pytest.mark.isolated
class TestPowerCut:
    @pytest.mark.parametrize("victim, call", [*((0, it) for it in CALLS), (1, "fsync"), (2, "fsync")])
    def test_all_machines_lose_power(self, victim, call):
        def attempt(world, step):
            disks = [Disk(world, name) for name in ("leader", "second", "web")]
            leader, second, web = hosts = [it.host for it in disks]
            lose_master_key([create(leader), add_member(leader, second)])
            add_host(leader, web)
            acknowledged, has_died = write_until_crash(world, leader, hosts[victim], call, step, web)
            for host in hosts:
                host.kill()
            offered = "".join(it.read_text() for it in web.dir.glob("mirror/keys"))
            for disk in disks:
                disk.cut_power()
            web.start()
            assert not offered or set(offered.split()) <= set((web.dir / "mirror/keys").read_text().split())
            check(harness.Cluster([leader, second]).start(), acknowledged)
            leader.ctl("env", "grant", PROD, "--host=web")
            eventually(lambda: decrypt(web, envelope(leader)) == "later")
            return has_died

        at_each_step(attempt)

    @pytest.mark.parametrize("victim, call, is_one_down", [
        *((0, it, True) for it in CALLS), (1, "fsync", True), (0, "fdatasync", False),
    ])
    def test_all_machines_lose_power_while_the_master_key_is_replaced(self, victim, call, is_one_down):
        def attempt(world, step):
            disks = [Disk(world, name) for name in "abc"]
            first = create(disks[0].host)
            members = [first, *(add_member(first, it.host) for it in disks[1:])]
            eventually(lambda: len(voters(first)) == 3)
            members = before_rotation(world, members)
            if is_one_down:
                members[2].kill()
            acknowledged, has_died = rotate_until_crash(world, members[0], members[victim], call, step)
            harness.Cluster(members).kill()
            for disk in disks:
                disk.cut_power()
            # The member that created the key never returns.
            check_rotation(world, harness.Cluster(members[1:]).start(), acknowledged)
            return has_died

        at_each_step(attempt)
