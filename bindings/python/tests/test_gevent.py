"""Under gevent, a call that waits lets other greenlets run."""

import unittest

from .support import TIMEOUT, run_program, start_server

# scripts/setup.sh installs gevent for Debian's interpreter. The module is the same for every version.
PYTHON = "/usr/bin/python3"

PRELUDE = f"""
from gevent import monkey
monkey.patch_all()
import os, signal, sys, cfgstore, gevent
config = cfgstore.open(sys.argv[1], call_timeout={TIMEOUT})
LONG = 600

def blocked(call):
    "Returns a greenlet that has begun the call and has yielded in it."
    greenlet = gevent.spawn(call)
    gevent.sleep(0)
    assert not greenlet.ready(), greenlet.get()
    return greenlet
"""


class Gevent(unittest.TestCase):
    maxDiff = None

    def check(self, program):
        server = start_server(self)
        self.assertEqual(run_program(PYTHON, PRELUDE + program, server.socket, str(server.process.pid)), (0, ""))

    def test_a_hundred_waiting_value_watches_share_their_descriptors(self):
        self.check("""
config.put("first", config.get("first", 1))
before = len(os.listdir("/proc/self/fd"))
watches = [config.watch_value(f"tenants/{number}", None) for number in range(100)]
assert all(watch.poll() for watch in watches)
waiting = [blocked(lambda watch=watch: next(watch)) for watch in watches]
assert len(os.listdir("/proc/self/fd")) - before < 20
for number, greenlet in enumerate(waiting):
    config.put(f"tenants/{number}", number)
    assert greenlet.get() == number
""")

    def test_more_greenlets_than_pool_threads_take_a_lock_in_turn(self):
        self.check("""
def job():
    with config.lock("l", wait=LONG):
        count = config.get("count", 0)
        gevent.sleep(0)
        config.put("count", count + 1)
gevent.joinall([gevent.spawn(job) for _ in range(15)], raise_error=True)
assert config.get("count") == 15
""")

    def test_every_recipe_yields(self):
        self.check("""
for hold, wait in [
    (lambda: config.write_lock("rw"), lambda: config.read_lock("rw", wait=LONG)),
    (lambda: config.read_lock("wr"), lambda: config.write_lock("wr", wait=LONG)),
    (lambda: config.semaphore("s", 1), lambda: config.semaphore("s", 1, wait=LONG)),
    (lambda: config.leader_latch("e"), lambda: config.leader_latch("e").await_leadership(LONG)),
]:
    with hold():
        waiter = blocked(wait)
    with waiter.get() as lock:
        assert lock.is_held()

taker = blocked(lambda: config.take_job("q", wait=LONG))
config.put_job("q", 1)
taker.get().complete()

entering = blocked(lambda: config.double_barrier("b", 2, wait=LONG))
party = config.double_barrier("b", 2, wait=LONG)
leaving = blocked(lambda: party.leave(LONG))
entering.get().leave(LONG)
leaving.get()
""")

    def test_requests_to_a_stalled_server_yield_and_reads_of_the_mirror_continue(self):
        self.check("""
config.put("k", 1)
remote = cfgstore.open(sys.argv[1], linearizable=True, call_timeout=LONG)
calls = [remote.all, remote.sync, remote.status, lambda: remote.get("k"), config.lock("l").release]
# A watch of the keys that are written below could start after those writes, and would warn of that.
calls += [lambda: remote.watch("k")]
calls += [lambda: remote.put("a", 1), remote.transaction().put("b", 1).commit, lambda: config.has("/_cfgstore/x")]
# The first read after a lock waits until the mirror has caught up with it.
assert config.get("k") == 1
os.kill(int(sys.argv[2]), signal.SIGSTOP)
while "T (stopped)" not in open(f"/proc/{sys.argv[2]}/status").read():
    gevent.sleep(0.01)
waiters = [blocked(call) for call in calls]
assert config.get("k") == 1
os.kill(int(sys.argv[2]), signal.SIGCONT)
gevent.joinall(waiters, raise_error=True)
""")

    def test_a_killed_greenlet_leaves_the_queue(self):
        self.check("""
with config.lock("l"):
    queue = config.watch("/_cfgstore/lock/")
    waiter = blocked(lambda: config.lock("l", wait=LONG))
    assert queue.next().kind == "put"
    waiter.kill()
    assert queue.next().kind == "delete"
config.lock("l").release()
""")

    def test_the_hub_can_make_a_call(self):
        self.check("""
done = gevent.event.AsyncResult()
gevent.get_hub().loop.run_callback(lambda: done.set(config.put("k", 1)))
assert done.get() == config.entry("k").revision
""")

    def test_a_lock_fences_its_greenlet_and_those_that_it_starts(self):
        self.check("""
def outcome(call):
    try:
        call()
    except cfgstore.Error as error:
        return type(error).__name__

put = lambda: outcome(lambda: config.put("k", 1))
is_lost = gevent.event.Event()
older = gevent.spawn(lambda: is_lost.wait() and put())

def holder():
    lock = config.lock("l", ttl=LONG)
    config.call("lease/revoke", config.call("lease/leases")["leases"][0])
    is_lost.set()
    assert older.get() is None
    assert [put(), gevent.spawn(put).get(), gevent.spawn(lambda: gevent.spawn(put).get()).get()] == ["LockLost"] * 3
    return lock

lock = gevent.spawn(holder).get()
assert put() is None
""")

    def test_a_request_belongs_to_its_greenlet(self):
        self.check("""
def begin():
    try:
        config.begin_request()
    except cfgstore.InvalidArgument as error:
        return str(error)

config.begin_request()
assert config.lock("l", ttl=LONG)
assert "pinned()" in gevent.spawn(begin).get()
config.sync()
assert config.all("/_cfgstore/lock/")
config.end_request()
assert not config.all("/_cfgstore/lock/")
ended = gevent.spawn(begin)
assert [ended.get(), begin()] == [None, None]
""")
