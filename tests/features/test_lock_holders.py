"""A refusal names the holder of a lock, and `cfgctl locks` lists holders and waiters."""

import base64
import json
import os
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import cfgstore
import pytest
from features.situations.clients import Php, python
from harness import PATIENCE_SECS, eventually, run

HOUR = 3600
HOST = socket.gethostname()
# What a holder calls in PHP, and what it then keeps out.
RIVALS = {
    "lock(%s": lambda client, name, **options: client.lock(name, **options),
    "writeLock(%s": lambda client, name, **options: client.read_lock(name, **options),
    "readLock(%s": lambda client, name, **options: client.write_lock(name, **options),
    "semaphore(%s, 1": lambda client, name, **options: client.semaphore(name, 1, **options),
}
FIELDS = "[$e->holderHost, $e->holderPid, $e->holderClient, $e->holderSince, $e->holderIsThisProcess, $e->getMessage()]"


@pytest.fixture(scope="module")
def member(shared_world):
    return shared_world.cluster(1)[0]


@pytest.fixture(scope="module")
def agent(shared_world, member):
    return shared_world.agent(member.url)


def b64(text):
    return base64.b64encode(text.encode()).decode()


def refusal(call, *arguments, **options):
    with pytest.raises(cfgstore.LockBusyError) as raised:
        call(*arguments, **options)
    return raised.value


def php_refusal(php, call):
    catch = f"catch (Cfgstore\\Exception\\LockBusyException $e) {{ return {FIELDS}; }}"
    return php(f"(function () use ($config) {{ try {{ $config->{call}; }} {catch} }})()")


def listed(host, *arguments):
    return json.loads(host.ctl("--json", "locks", *arguments))["locks"]


def states(host, prefix):
    """Returns the holders and the waiters of one lock, each as its client's name and its mode."""
    (lock,) = listed(host, prefix)
    return [[(caller["client"], caller["mode"]) for caller in lock[role]] for role in ("holders", "waiters")]


def put_entry(member, name, value):
    """Holds a lock with any value, as a client of etcd can."""
    lease = member.call("lease/grant", {"TTL": HOUR})["ID"]
    key = f"/_cfgstore/lock//shop/{name}/{int(lease):x}"
    member.call("kv/put", {"key": b64(key), "value": b64(value), "lease": lease})


@pytest.mark.parametrize("route", ["agent", "socket", "port"])
def test_every_kind_of_refusal_names_the_holder(world, member, agent, route):
    address = {"agent": agent, "socket": member, "port": member.url}[route]
    client = python(world, address)
    holder = Php(world, member if route == "socket" else agent, "cfgstore.client_name=nightly")
    for number, (call, rival) in enumerate(RIVALS.items()):
        name, before = f"every/{route}{number}", time.time()
        holder(f"$held[] = $config->{call % repr(name)}, ttl: {HOUR})")
        after = time.time()

        for wait, sentence in (0, "did not wait"), (0.1, "waited 0.1 s"):
            busy = refusal(rival, client, name, wait=wait)
            assert (busy.holder_host, busy.holder_pid, busy.holder_client) == (HOST, holder.process.pid, "nightly")
            assert before - 0.001 <= busy.holder_since <= after and not busy.holder_is_this_process
            since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(busy.holder_since))
            named = f'the holder is process {holder.process.pid} ("nightly") on host "{HOST}", since {since}'
            assert str(busy).endswith(f"; {sentence}; {named}")


def test_php_and_cfgctl_name_a_holder_at_a_member(world, member, agent):
    client, php = python(world, member.url, client_name="report"), Php(world, agent)
    with client.lock("direct", ttl=HOUR):
        host, pid, name, since, is_this_process, message = php_refusal(php, "lock('direct')")
        done = agent.try_ctl("lock", "/shop/direct", "--", "true")
    assert (host, pid, name, is_this_process) == (HOST, os.getpid(), "report", False) and isinstance(since, float)
    assert message.startswith('lock "/shop/direct" is held by another client; did not wait; the holder is process')
    assert done.returncode == 7 and f'process {os.getpid()} ("report")' in done.stderr


def test_a_process_learns_that_it_waits_for_itself(world, agent):
    older, php = python(world, agent), Php(world, agent)
    with older.read_lock("rw", ttl=HOUR), older.semaphore("sem", 2, ttl=HOUR):
        for call in "lock('own'", "readLock('rw'", "semaphore('sem', 2":
            php(f"$held[] = $config->{call}, ttl: {HOUR})")
        calls = "lock('own', wait: 0.05)", "writeLock('rw')", "writeLock('rw', wait: 0.05)", "semaphore('sem', 2)"
        for call in calls:
            _, pid, _, _, is_this_process, message = php_refusal(php, call)
            assert (pid, is_this_process) == (php.process.pid, True), call
            assert "the holder is this process" in message and "not reentrant" in message


def test_the_same_host_and_id_do_not_make_the_same_process(world, member):
    """Two containers can agree in both."""
    client = python(world, member)
    with client.lock("twin-original", ttl=HOUR):
        (entry,) = json.loads(member.ctl("--json", "get", "--prefix", "/_cfgstore/lock//shop/twin-original/"))["keys"]
    put_entry(member, "twin", json.dumps(entry["value"] | {"instance": "0" * 16}))
    busy = refusal(client.lock, "twin")
    assert (busy.holder_host, busy.holder_pid, busy.holder_is_this_process) == (HOST, os.getpid(), False)


def test_a_wait_ends_with_the_holder_of_that_lock_and_not_of_a_longer_name(world, member):
    nested, holder = (python(world, member, client_name=name) for name in ("nested", "holder"))
    with nested.lock("orders/42", ttl=HOUR), holder.lock("orders", ttl=HOUR):
        assert refusal(python(world, member.url).lock, "orders", wait=0.05).holder_client == "holder"
        assert [lock["name"] for lock in listed(member, "/shop/orders")] == ["/shop/orders", "/shop/orders/42"]
        assert [lock["name"] for lock in listed(member, "/shop/orders/")] == ["/shop/orders/42"]


def test_upgrades_and_downgrades_keep_the_holder(world, agent):
    first, second, rival = (python(world, agent, client_name=name) for name in ("first", "second", "rival"))
    upgrading, other = first.read_lock("modes", ttl=HOUR), second.read_lock("modes", ttl=HOUR)
    assert refusal(upgrading.upgrade).holder_client == "second"

    with ThreadPoolExecutor() as threads, other:
        upgrade = threads.submit(upgrading.upgrade, wait=PATIENCE_SECS)
        waiting = [[("first", "read"), ("second", "read")], [("first", "write")]]
        eventually(lambda: states(agent, "/shop/modes") == waiting)
    upgrade.result()
    assert states(agent, "/shop/modes") == [[("first", "write")], []]
    assert refusal(rival.read_lock, "modes").holder_client == "first"

    upgrading.downgrade()
    assert states(agent, "/shop/modes") == [[("first", "read")], []]


def test_waiters_are_listed_and_never_named_as_holders(world, agent):
    holder, rival = python(world, agent, client_name="holder"), python(world, agent)
    held = [holder.lock("wait/a", ttl=HOUR), holder.read_lock("wait/b", ttl=HOUR)]
    held.append(holder.semaphore("wait/c", 1, ttl=HOUR))
    calls = "lock('wait/a'", "writeLock('wait/b'", "semaphore('wait/c', 1"
    waiters = [Php(world, agent, "cfgstore.client_name=waiter") for _ in calls]
    for waiter, call in zip(waiters, calls, strict=True):
        waiter.send(f"$held = $config->{call}, ttl: {HOUR}, wait: {HOUR})")
    eventually(lambda: sum(len(lock["waiters"]) for lock in listed(agent, "/shop/wait/")) == 3)

    rows = [line.split() for line in agent.ctl("locks", "/shop/wait/").splitlines()]
    own, (a, b, c) = str(os.getpid()), (str(waiter.process.pid) for waiter in waiters)
    assert [row[:6] for row in rows] == [
        ["NAME", "KIND", "STATE", "HOST", "PID", "CLIENT"],
        ["/shop/wait/a", "lock", "holds", HOST, own, "holder"],
        ["/shop/wait/a", "lock", "waits", HOST, a, "waiter"],
        ["/shop/wait/b", "read", "holds", HOST, own, "holder"],
        ["/shop/wait/b", "write", "waits", HOST, b, "waiter"],
        ["/shop/wait/c", "semaphore", "holds", HOST, own, "holder"],
        ["/shop/wait/c", "semaphore", "waits", HOST, c, "waiter"],
    ]
    assert [lock["holders"][0]["token"] for lock in listed(agent, "/shop/wait/")] == [lock.token for lock in held]
    assert refusal(rival.read_lock, "wait/b").holder_client == "holder"

    # The listed lease frees the lock, and the waiter then is its holder.
    agent.ctl("lease", "revoke", rows[1][-1])
    waiters[0].result()
    assert refusal(rival.lock, "wait/a").holder_pid == waiters[0].process.pid


def test_other_recipes_are_not_listed_and_hide_no_lock(world, member):
    client = python(world, member)
    jobs = [f"/_cfgstore/lock//shop/other/a##queue/jobs/payloads/{number:x}" for number in range(1, 601)]
    for start in range(0, len(jobs), 100):
        member.call("kv/txn", {"success": [{"request_put": {"key": b64(key)}} for key in jobs[start : start + 100]]})
    latch, share = client.leader_latch("other/b", "candidate", ttl=HOUR), client.share("other/c", 2, ttl=HOUR)
    with client.lock("other/d##share", ttl=HOUR), latch, share:
        assert [lock["name"] for lock in listed(member, "/shop/other/")] == ["/shop/other/d##share"]
        assert client.leader("other/b") == "candidate"
    assert member.ctl("locks", "/shop/other/") == "no lock is held\n"


VALID = {"v": 1, "host": "web1", "pid": 7, "client": "job", "since_ms": 0, "instance": ""}
UNKNOWN = {
    "empty": "",
    "text": "leader",
    "newer": json.dumps(VALID | {"v": 2}),
    "large": json.dumps(VALID | {"more": "x" * 512}),
    "time": json.dumps(VALID | {"since_ms": 2**63 - 1}),
}


@pytest.mark.parametrize("name", UNKNOWN)
def test_any_other_value_is_an_unknown_holder(world, member, agent, name):
    put_entry(member, f"unknown/{name}", UNKNOWN[name])
    busy = refusal(python(world, agent).lock, f"unknown/{name}")
    assert str(busy) == f'lock "unknown/{name}" is held by another client; did not wait'
    assert (busy.holder_host, busy.holder_pid, busy.holder_since, busy.holder_is_this_process) == (None,) * 3 + (False,)
    assert agent.ctl("locks", f"/shop/unknown/{name}").split()[-5:-1] == ["unknown", "-", "-", "-"]


def test_the_words_of_a_holder_cannot_control_a_terminal(world, member):
    words = {"host": "\x1b[2J\u202e" + "h" * 99, "client": "a\n" * 99, "later": 1}
    put_entry(member, "words", json.dumps(VALID | words, separators=(",", ":")))
    busy = refusal(python(world, member).lock, "words")
    assert (busy.holder_host, busy.holder_client) == ("?[2J?" + "h" * 59, "a?" * 64)
    refused = member.try_ctl("lock", "/shop/words", "--", "true")
    printed = str(busy) + refused.stderr + member.ctl("locks", "/shop/words")
    assert re.fullmatch(r"[ -~\n]+", printed)


def test_a_long_client_name_is_shortened(world, member):
    client = python(world, member, client_name='"' * 1000)
    with client.lock("long", ttl=HOUR):
        assert refusal(client.lock, "long").holder_client == '"' * 128


def test_a_holder_stays_known_after_a_restart_of_its_server(world):
    store = world.store()
    holder = Php(world, store)
    holder(f"$held = $config->lock('job', ttl: {HOUR})")
    before = listed(store)
    store.restart()
    assert holder("$held->isHeld()") and listed(store) == before
    assert refusal(python(world, store).lock, "job").holder_pid == holder.process.pid


def test_a_user_learns_only_the_holders_that_it_may_read(world):
    (member,) = world.cluster(1, "--bcrypt-cost=4")
    member.enable_auth({"shop": {"/shop/": "readwrite"}})
    root = python(world, member, prefix="", client_name="admin")
    shop = python(world, member.url, user="shop", password="shop-password")

    def as_shop(*arguments):
        command = [member.build / "cfgctl", f"--endpoints={member.url}", "--user=shop:shop-password", "--timeout=60"]
        return run(*command, *arguments, check=False, env=member.env())

    with root.lock("/shop/a", ttl=HOUR), root.write_lock("/shop/b", ttl=HOUR), root.lock("/blog/a", ttl=HOUR):
        assert refusal(shop.lock, "a").holder_client == refusal(shop.read_lock, "b").holder_client == "admin"
        readable = json.loads(as_shop("--json", "locks").stdout)["locks"]
        assert [lock["name"] for lock in readable] == ["/shop/a", "/shop/b"]
        for denied in as_shop("locks", "/blog/"), as_shop("lock", "/blog/a", "--", "true"):
            assert denied.returncode == 5 and "holder" not in denied.stderr and not denied.stdout


def take(member, name, headers=None, **request):
    """Calls Locks/Take without a client, and returns its only response."""
    request |= {"name": b64(name), "lease": time.time_ns(), "ttl_secs": HOUR}
    return json.loads(member.request("POST", "/v3/locks/take", request, headers).body)


def test_a_member_limits_the_size_of_a_description(member):
    assert take(member, "limit/a", holder=b64("x" * 512))["result"]["state"] == "ACQUIRED"
    assert take(member, "limit/a")["result"]["holders"] == {"values": [b64("x" * 512)]}
    assert take(member, "limit/b", holder=b64("x" * 513))["error"]["grpc_code"] == 3


def test_a_permission_on_a_hold_does_not_reveal_the_participants(world):
    holds = "/_cfgstore/lock//shop/a##rwlock/holds/"
    (member,) = world.cluster(1, "--bcrypt-cost=4")
    member.enable_auth({"narrow": {holds: "readwrite"}})
    token = member.call("auth/authenticate", {"name": "narrow", "password": "narrow-password"})["token"]
    with python(world, member).write_lock("a", ttl=HOUR):
        assert take(member, f"{holds}try-read-1")["result"]["holders"]["values"]
        assert take(member, f"{holds}try-read-2", {"Authorization": token})["result"]["holders"] == {}
