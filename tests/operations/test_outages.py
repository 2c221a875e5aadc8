"""Web requests and `cfgctl exec` while the members or the host's server are down."""

import json
import re
import subprocess
from collections.abc import Callable

import pytest
from harness import ROOT, Fpm, Host, World, eventually, run

PAGE = ROOT / "tests/system/php/outage.php"
REFUSED = "nothing was sent, because the store has been unreachable"
Site = Callable[[str], list]


def site(world: World, host: Host, *settings: str) -> Site:
    """Each request gets a new worker, which knows only what the pool shares."""
    own = f"cfgstore.data_dir={host.dir}", "cfgstore.timeout=1"
    fpm = Fpm(world, *own, *settings, workers=2, config="pm.max_requests = 1")
    return lambda call: json.loads(fpm.respond(PAGE, f"call={call}")[1])


def expect_at_once(request: Site, call: str, *exceptions: str) -> None:
    def check() -> None:
        exception, message, has_waited = request(call)
        assert exception in exceptions and not has_waited, (call, exception, message)

    eventually(check)


@pytest.mark.parametrize("victim", ["member", "agent"])
@pytest.mark.parametrize(("fail", "repair"), [(Host.kill, Host.start), (Host.pause, Host.resume)])
def test_web_requests_stop_waiting_and_recover(world: World, victim: str, fail: Callable, repair: Callable) -> None:
    members = world.cluster(1)
    agent = world.agent(members)
    agent.ctl("put", "/a", "1")
    request, broken = site(world, agent), agent if victim == "agent" else members[0]
    expect_at_once(request, "get", "")
    fail(broken)
    # An agent gives up on a silent member at a time of its own.
    exceptions = ["TimeoutException"] if fail is Host.pause else ["UnavailableException"]
    exceptions += ["UnavailableException"] if victim == "member" else []
    for call in "put", "ttl", "lock", "semaphore", "sync":
        expect_at_once(request, call, *exceptions)
    expect_at_once(request, "get", "")
    assert REFUSED not in request("wait")[1]
    repair(broken)
    eventually(lambda: request("put")[0] == request("lock")[0] == "")


def test_a_frozen_embedded_store_delays_no_read_and_a_dead_one_is_started(world: World) -> None:
    store = world.store()
    store.ctl("put", "/a", "1")
    request = site(world, store, "cfgstore.autostart=1", f"cfgstore.cfgstored={store.build}/cfgstored")
    store.pause()
    eventually(lambda: store.php("echo (int) (new Cfgstore\\Client())->status()->agentAlive;") == "0")
    assert REFUSED in request("put")[1]
    expect_at_once(request, "get", "")

    unit = "$c = new Cfgstore\\Client(timeout: 0.3); $c->beginRequest(); $c->put('/b', 1);"
    cases = ("http", "auto", True), ("jobs", "auto", False), ("", "1", True), ("http", "0", False)
    for mode, setting, is_refused in cases:
        done = run(*store.php_command(unit, f"cfgstore.fail_fast={setting}"), env=store.env(RR_MODE=mode), check=False)
        assert (REFUSED in done.stdout + done.stderr) == is_refused, done
    store.kill()
    eventually(lambda: request("put")[0] == "")


def test_new_workers_do_not_wait_for_a_login(world: World) -> None:
    store = world.store("--bcrypt-cost", "4")
    store.ctl("put", "/a", "1")
    store.enable_auth({"shop": {"/": "readwrite"}})
    login = "cfgstore.user=shop", f"cfgstore.password_file={world.login('shop')[-1]}"
    request = site(world, store, *login, "cfgstore.autostart=1", f"cfgstore.cfgstored={store.build}/cfgstored")
    eventually(lambda: request("get")[0] == "")
    store.pause()
    expect_at_once(request, "get", "")
    store.resume()
    eventually(lambda: request("put")[0] == "")


def test_a_host_without_a_copy(world: World) -> None:
    members = world.cluster(1)
    members[0].ctl("put", "/a", "1")
    members.kill()
    agent = world.host("agent", "--endpoints", members.endpoints)
    request = site(world, agent)
    expect_at_once(request, "get", "UnavailableException")
    agent.start()
    expect_at_once(request, "get", "NotSyncedException")
    members.start()
    expect_at_once(request, "get", "")


def test_exec_uses_the_copy_of_the_host(world: World) -> None:
    members = world.cluster(1)
    agent, keyring = world.agent(members), f"--keyring={world.dir}/keyring"
    agent.ctl(keyring, "keys", "new", "--pattern", "/app/secret")
    for key, value in ("/app/secret", "1"), ("/base/secret", "2"), ("/base/port", "3"):
        agent.ctl(keyring, "put", key, value)
    eventually(lambda: agent.php("echo cfgstore_get('/base/port', 0);") == "3")
    command = agent.build / "cfgctl", f"--endpoints={agent.socket}", "--timeout=0.3", "exec"
    rest = "--prefix=/app/", "--prefix=/base/", "--", "printenv", "SECRET", "PORT"
    for fail in members.kill, agent.pause, agent.kill:
        fail()
        done = run(*command, keyring, *rest)
        assert done.stdout == "1\n3\n" and "warning: using this host's copy" in done.stderr
    assert "is sealed" in run(*command, *rest, check=False).stderr
    for refused in (keyring, "--fresh", *rest), ("--prefix=/none/", "--", "true"):
        done = run(*command, *refused, check=False)
        assert done.returncode and "cannot reach" in done.stderr


def test_a_lock_that_is_committed_after_its_caller_has_failed_is_released(world: World) -> None:
    members = world.cluster(3)
    attempt = "try { (new Cfgstore\\Client())->lock('l', ttl: 3600.0); } catch (Throwable $e) { echo $e::class; }"
    assert [member.php(attempt) for member in members] == ["", "", ""]
    *followers, leader = sorted(members, key=Host.leads)
    for follower in followers:
        follower.pause()
    assert leader.php(attempt).endswith(("UnavailableException", "TimeoutException"))
    for follower in followers:
        follower.resume()
    leader.php("(new Cfgstore\\Client())->sync();")
    eventually(lambda: leader.php(attempt) == "", "the lock")


def test_the_waiters_of_a_lock_keep_their_place_while_members_restart(world: World) -> None:
    members = world.cluster(3)
    agent = world.agent(members)
    code = "$lock = (new Cfgstore\\Client)->lock('job', ttl: 600, wait: 600); fgets(STDIN); echo $lock->token;"

    def queue() -> list[int]:
        entries = agent.ctl("--json", "get", "--prefix", "/_cfgstore/lock/")
        return sorted(map(int, re.findall(r'"create_revision": ?(\d+)', entries)))

    command, callers = agent.php_command(code), []
    for _ in range(4):
        callers.append(world.spawn(*command, env=agent.env(), stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        eventually(lambda: len(queue()) == len(callers))
    tokens = queue()
    for member in members:
        member.restart()
        assert eventually(queue) == tokens
    assert [int(caller.communicate()[0]) for caller in callers] == tokens


def test_the_waiter_of_a_lock_queues_again_after_its_own_server_restarts(world: World) -> None:
    members = world.cluster(1)
    own, other = world.agent(members), world.agent(members)
    code = "$lock = (new Cfgstore\\Client)->lock('job', wait: 600); fgets(STDIN); echo 'held';"

    callers = []
    for host in other, own:
        command = host.php_command(code, "cfgstore.autostart=0")
        callers.append(world.spawn(*command, env=host.env(), stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        eventually(lambda: len(other.ctl("get", "--prefix", "--keys-only", "/_cfgstore/lock/").split()) == len(callers))
    own.restart()
    assert [caller.communicate()[0] for caller in callers] == [b"held", b"held"]
