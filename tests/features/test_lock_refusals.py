"""A lock refuses callers that would not exclude each other, and never stays with a caller that has given up."""

import contextlib
import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import cfgstore
import pytest
from harness import PATIENCE_SECS, eventually

from features.situations.clients import Php, PhpError, python

HOUR = 3600
KINDS = {
    "lock": lambda client, name, **options: client.lock(name, **options),
    "reader-writer lock": lambda client, name, **options: client.write_lock(name, **options),
    "semaphore": lambda client, name, **options: client.semaphore(name, 1, **options),
}


@pytest.fixture(scope="module")
def member(shared_world):
    return shared_world.cluster(1)[0]


@pytest.fixture(scope="module")
def agent(shared_world, member):
    return shared_world.agent(member.url)


@pytest.fixture(params=["agent", "socket", "port"])
def client(request, world, member, agent):
    return python(world, {"agent": agent, "socket": member, "port": member.url}[request.param])


def lock_keys(host):
    return json.loads(host.ctl("--json", "get", "--prefix", "/_cfgstore/lock/"))["keys"]


def assert_kinds_are_refused(client):
    for held, other in itertools.permutations(KINDS, 2):
        with KINDS[held](client, "kinds", ttl=HOUR):
            for wait in 0, HOUR:
                with pytest.raises(cfgstore.InvalidArgument, match=f"is in use as a {held};"):
                    KINDS[other](client, "kinds", ttl=HOUR, wait=wait)
        KINDS[other](client, "kinds").release()


def test_a_name_has_one_kind_at_a_time(client):
    assert_kinds_are_refused(client)


def test_a_name_has_one_kind_on_etcd(world):
    assert_kinds_are_refused(python(world, world.etcd()))


def test_longer_names_neither_count_as_the_name_nor_hide_it(world, member):
    client = python(world, member)
    # These keys come before every entry of the lock `nested`, and fill several pages.
    for number in range(400):
        client.put_job("nested/0", number)
    with client.lock("nested/1"), client.semaphore("nested/2", 1):
        client.write_lock("nested").release()
        with client.lock("nested"), pytest.raises(cfgstore.InvalidArgument, match="is in use as a lock"):
            client.read_lock("nested")


def test_permits_change_only_while_nobody_uses_the_semaphore(client):
    with client.semaphore("permits", 3), client.semaphore("permits", 3):
        for permits in 2, 30, 5:
            with pytest.raises(cfgstore.InvalidArgument, match=f"callers use 3 permits, not {permits};"):
                client.semaphore("permits", permits, wait=HOUR)
        client.semaphore("permits", 3).release()
    client.semaphore("permits", 5).release()


def test_racing_kinds_never_hold_a_name_together(client):
    takers = [*KINDS.values(), lambda client, name: client.semaphore(name, 2)]
    start, tried = threading.Barrier(len(takers)), threading.Barrier(len(takers))

    def race(take):
        with contextlib.ExitStack() as held:
            start.wait(PATIENCE_SECS)
            try:
                held.enter_context(take(client, "race"))
            except cfgstore.InvalidArgument:
                return False
            finally:
                tried.wait(PATIENCE_SECS)
            return True

    with ThreadPoolExecutor(len(takers)) as threads:
        for _ in range(20):
            assert sum(threads.map(race, takers)) == 1


@pytest.mark.parametrize(
    ("right", "wrong"),
    [("3 permits", "5 permits"), ("3 permits", "lock"), ("read lock", "3 permits"), ("lock", "read lock")],
)
def test_a_refused_caller_makes_no_other_fail(client, right, wrong):
    takers = {
        "3 permits": lambda **options: client.semaphore("shared", 3, **options),
        "5 permits": lambda **options: client.semaphore("shared", 5, **options),
        "read lock": lambda **options: client.read_lock("shared", **options),
        "lock": lambda **options: client.lock("shared", **options),
    }
    is_over = threading.Event()

    def insist():
        while not is_over.is_set():
            with pytest.raises(cfgstore.InvalidArgument):
                takers[wrong](wait=HOUR)

    with takers[right](ttl=HOUR), ThreadPoolExecutor(1) as threads:
        refusals = threads.submit(insist)
        try:
            for _ in range(30):
                if right == "lock":
                    pytest.raises(cfgstore.LockBusyError, takers[right], wait=0.05)
                else:
                    takers[right](wait=PATIENCE_SECS).release()
        finally:
            is_over.set()
        refusals.result()


def test_every_recipe_limits_its_name(world, member):
    client = python(world, member)
    longest = "n" * (1024 - len("/shop/"))
    for take in KINDS.values():
        take(client, longest).release()
    others = [
        lambda client, name: client.leader_latch(name),
        lambda client, name: client.double_barrier(name, 1),
        lambda client, name: client.take_job(name),
        lambda client, name: client.share(name, 1),
    ]
    for take in *KINDS.values(), *others:
        with pytest.raises(cfgstore.TooLarge, match="1025 bytes"):
            take(client, longest + "n")


@pytest.mark.parametrize("route", ["agent", "port"])
def test_whoever_gives_up_during_an_outage_leaves_once_it_is_over(world, route):
    (member,) = members = world.cluster(1)
    client = python(world, world.agent(members) if route == "agent" else member.url, call_timeout=3)
    client.put_job("jobs", 1)
    latch, job = client.leader_latch("latch", ttl=HOUR), client.take_job("jobs", ttl=HOUR)
    locks = [take(client, kind, ttl=HOUR) for kind, take in KINDS.items()]
    with ThreadPoolExecutor(8) as threads:
        waits = [threads.submit(take, client, kind, ttl=HOUR, wait=10) for kind, take in KINDS.items()]
        listing = "--json", "locks"
        eventually(lambda: sum(len(lock["waiters"]) for lock in json.loads(member.ctl(*listing))["locks"]) == 3)
        member.kill()
        releases = [threads.submit(end) for end in (latch.close, job.release, *(lock.release for lock in locks))]
        assert all(wait.exception() for wait in waits)
    assert any(release.exception() for release in releases)

    member.start()
    eventually(lambda: not any(key.get("lease") for key in lock_keys(member)), "the end of all leases")
    assert client.take_job("jobs", wait=PATIENCE_SECS).attempts == 2


def test_an_upgrade_that_cannot_be_withdrawn_ends_its_lock(world):
    (member,) = members = world.cluster(1)
    agent = world.agent(members)
    reader, php = python(world, agent), Php(world, agent, "cfgstore.timeout=3")
    with reader.read_lock("a", ttl=HOUR):
        php(f"($lock = $config->readLock('a', ttl: {HOUR}))->token")
        php.send("$lock->upgrade(wait: 10)")
        eventually(lambda: any("/writers/" in key["key"] for key in lock_keys(member)))
        member.kill()
        with pytest.raises(PhpError, match="LockLostException.*upgrade could not be withdrawn"):
            php.result()
        member.start()
        reader.read_lock("a", wait=PATIENCE_SECS).release()


@pytest.mark.parametrize("call", ["lock('a')", "writeLock('a')", "semaphore('a', 1)"])
def test_a_lock_outlasts_an_outage_within_the_callers_timeout(world, call):
    (member,) = members = world.cluster(1)
    agent = world.agent(members)
    php = Php(world, agent, f"cfgstore.timeout={PATIENCE_SECS}")
    php("$config->put('ready', 1)")
    member.kill()
    php.send(f"$config->{call}->token")
    # The agent has given up at least once by the time that a later caller has.
    with pytest.raises(PhpError, match="UnavailableException|TimeoutException"):
        Php(world, agent, "cfgstore.timeout=6")("$config->lock('b')")
    member.start()
    assert php.result() > 0
