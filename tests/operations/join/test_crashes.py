"""Kills a server at each step of a command: strace sends SIGKILL at the Nth rename or sync of the log."""

import itertools

import harness
import pytest
from harness import eventually

from operations.join.joining import add_host, add_member, create, placement, three_members, token, voters

RENAME, SYNC = "/^rename", "fdatasync"


def crash(world, victim, call, step, host, *command, is_done=lambda: True):
    """Returns whether the victim died before the command had its whole effect."""
    options = f"--trace={call}", f"--inject={call}:signal=KILL:when={step}", f"--attach={victim.process.pid}"
    tracer = world.spawn("strace", "--follow-forks", *options)
    eventually(lambda: "attached" in tracer.log())
    typed = world.spawn(harness.BUILD / "cfgctl", f"--endpoints={host.socket}", "--timeout=60", *command)
    eventually(lambda: victim.process.poll() or (typed.poll() is not None and is_done()))
    for process in typed, tracer:
        harness.kill_group(process)
    if typed.returncode != 0:
        eventually(lambda: victim.process.poll() is not None, f"the death that explains this: {typed.log()}")
    has_died = victim.process.poll() is not None
    victim.kill()
    return has_died


def at_each_step(attempt):
    for deaths, step in enumerate(itertools.count(1) if harness.LONG else (2, 5)):
        with harness.World() as world:
            try:
                has_died = attempt(world, step)
            except BaseException:
                print("step", step, *(f"{log.name}\n{log.read_text()}" for log in world.dir.glob("*.log")))
                raise
        if not has_died:
            assert deaths > 0, "the victim survived even the first step"
            break


@pytest.mark.parametrize("call", [RENAME, SYNC])
def test_create(call):
    def attempt(world, step):
        a = world.store()
        a.ctl("put", "/a", "1")
        has_died = crash(world, a, call, step, a, "cluster", "create", f"--name={a.name}", *placement(a))
        assert add_member(create(a.start()), world.store()).ctl("get", "/a") == "1\n"
        return has_died

    at_each_step(attempt)


@pytest.mark.parametrize(
    "kind, victim, call",
    [
        ("member", "joiner", RENAME),
        ("member", "joiner", SYNC),
        ("member", "leader", SYNC),
        ("host", "joiner", RENAME),
        ("host", "leader", SYNC),
    ],
)
def test_the_third_machine(kind, victim, call):
    def attempt(world, step):
        a, new = create(world.store()), world.store()
        b = add_member(a, world.store())
        a.ctl("put", "/a", "1")
        command = "join", token(a, kind), f"--name={new.name}", *(placement(new) if kind == "member" else ())

        def is_done():
            return len(voters(b)) == (3 if kind == "member" else 1)

        killed = new if victim == "joiner" else a
        has_died = crash(world, killed, call, step, new, *command, is_done=is_done)
        if killed is new:
            a.ctl("put", "/majority", "1")
        killed.start()
        new.ctl(*command)
        eventually(is_done)
        eventually(lambda: new.php('echo cfgstore_get("/a", 0);') == "1")
        assert a.ctl("user", "list").count("host:") == 3
        return has_died

    at_each_step(attempt)


def test_a_leader_that_stays_dead():
    def attempt(world, step):
        (a, b, _), new = three_members(world), world.store()
        command = "join", token(a, "member"), f"--name={new.name}", *placement(new)
        has_died = crash(world, a, SYNC, step, new, *command)
        eventually(lambda: b.try_ctl("put", "/a", "1").returncode == 0)
        new.ctl(*command)
        b.ctl("cluster", "remove", a.name)
        eventually(lambda: new.name in voters(b))
        return has_died

    at_each_step(attempt)


@pytest.mark.long
@pytest.mark.parametrize("victim, call", [("machine", RENAME), ("leader", SYNC)])
@pytest.mark.parametrize("add, kind", [(add_host, "member"), (add_member, "host"), (add_member, None)])
def test_a_change_of_role(add, kind, victim, call):
    def attempt(world, step):
        a = create(world.store())
        a.ctl("put", "/a", "1")
        b = add(a, world.store())
        command = ("join", token(a, kind), *(placement(b) if kind == "member" else ())) if kind else ("leave",)
        killed = b if victim == "machine" else a
        has_died = crash(world, killed, call, step, b, *command)
        killed.start()
        b.ctl(*command)
        assert (b.call("local/role")["node"] or {}).get("kind") == kind
        assert b.php('echo cfgstore_get("/a", 0);') == ("1" if kind else "0")
        eventually(lambda: (b.name in a.ctl("member", "list")) == (kind == "member"))
        eventually(lambda: a.ctl("user", "list").count("host:") == (2 if kind else 1))
        return has_died

    at_each_step(attempt)
