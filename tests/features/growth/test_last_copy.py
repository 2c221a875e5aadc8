"""An agent's copy on disk costs what has changed, and survives crashes, redactions and withdrawn rights."""

import json

import harness
import pytest

CLIENT = "$c = new Cfgstore\\Client;"


@pytest.fixture
def member(world):
    (member,) = world.cluster(1, "--bcrypt-cost=4")
    member.php(CLIENT + "$c->put('/a/large', str_repeat('x', 200000)); $c->put('/b/old', 'leaked');")
    member.enable_auth({"web": {"/a/": "readwrite", "/b/": "readwrite"}})
    return member


def start_agent(world, member):
    agent = world.agent(member.url, *world.login("web"))
    harness.eventually((agent.dir / "last.snap").exists)
    return agent


def is_saved(agent, text):
    return bool(harness.run("grep", "-lsF", text, *agent.dir.glob("last.snap*"), "/dev/null", check=False).stdout)


def after_reboot(world, base, changes):
    """Returns what a host without members serves from a file with this content."""
    host = world.host(f"rebooted{next(world.numbers)}", f"--endpoints=http://127.0.0.1:{harness.free_port()}")
    host.dir.mkdir(mode=0o700)
    (host.dir / "last.snap").write_bytes(base + changes)
    return json.loads(host.start().php(CLIENT + "echo json_encode($c->all('/b/'));"))


def test_only_changes_are_written_and_every_crash_leaves_one_revision(world, member):
    agent = start_agent(world, member)
    file = agent.dir / "last.snap"
    base = file.read_bytes()
    agent.php(CLIENT + "$c->transaction()->put('/b/n', 'first')->delete('/b/old')->commit();")
    harness.eventually(lambda: is_saved(agent, "first"))
    agent.php(CLIENT + "for ($i = 0; $i < 10; $i++) $c->lock('/a/job')->release(); $c->put('/b/n', 'second');")
    harness.eventually(lambda: is_saved(agent, "second"))
    changes = file.read_bytes().removeprefix(base)
    assert len(changes) < 700 and file.stat().st_mode & 0o777 == 0o600

    assert after_reboot(world, base, changes + bytes(4096)) == {"/b/n": "second"}
    assert after_reboot(world, base, changes[:-1]) == {"/b/n": "first"}
    assert after_reboot(world, base, changes.replace(b"first", b"fir\0\0")) == {"/b/old": "leaked"}

    # Older releases read only a base alone. The changes of another base do not count.
    agent.ctl("put", "/b/n", "3")
    assert agent.stop() == 0 and not is_saved(agent, "second")
    assert after_reboot(world, file.read_bytes(), changes) == {"/b/n": "3"}


def test_redacted_and_forbidden_values_leave_the_file(world, member):
    agent = start_agent(world, member)
    agent.ctl("put", "/b/old", '"replaced"')
    harness.eventually(lambda: is_saved(agent, "replaced"))
    assert is_saved(agent, "leaked")
    member.ctl("redact", "/b/old")
    harness.eventually(lambda: not is_saved(agent, "leaked"))
    if harness.LONG:
        for value in "one more", "replaced":
            agent.ctl("put", "/b/other", json.dumps(value + " value"))
            harness.eventually(lambda value=value: is_saved(agent, value + " value"))
        assert is_saved(agent, "one more")
    member.ctl("role", "revoke-permission", "web", "--prefix", "/b/")
    harness.eventually(lambda: is_saved(agent, "/a/large") and not is_saved(agent, "replaced"))
