"""The README's counter, unchanged, in PHP and Python on three members and two agents, while faults strike its holders.

Each round stops one holder between its read and its write, strikes it, and kills a member. If the fault costs the
holder its lock, it writes only when others have counted twice, so that an unfenced write would set the counter back.
Every other round kills the leader. The seed chooses the other members, the hosts, the languages and the faults' order.
"""

import base64
import contextlib
import itertools
import json
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conformance.servers import start_relay
from features.counter.workers import Worker
from features.releases.shop import leader_of
from harness import eventually

LANGUAGES = "php", "python"
# The README's counter has the default.
TTL_SECS = 10
KEY = base64.b64encode(b"/shop/exports").decode()


class Host:
    """An agent whose network can be cut."""

    def __init__(self, world, members):
        relays = [start_relay(world, int(member.url.rsplit(":", 1)[1])) for member in members]
        self.relays = [process for process, _ in relays]
        self.agent = world.agent(",".join(url for _, url in relays))

    def cut_off(self):
        return stopped(*self.relays)


@contextlib.contextmanager
def stopped(*processes):
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    yield
    for process in processes:
        process.send_signal(signal.SIGCONT)


class Counter:
    def __init__(self, world, seed):
        self.world, self.random, self.writes = world, random.Random(seed), []
        self.members = world.cluster(3)
        self.hosts = [Host(world, self.members) for _ in range(2)]
        self.is_over = threading.Event()

    def run(self, faults):
        languages = itertools.cycle(self.random.sample(LANGUAGES, 2))
        workers = [self.worker(host, language) for host in self.hosts for language in LANGUAGES]
        with ThreadPoolExecutor(len(workers)) as pool:
            self.rivals = [pool.submit(self.keep_counting, worker) for worker in workers]
            try:
                for number, fault in enumerate(self.random.sample(faults, len(faults))):
                    victim = self.random.choice(self.members) if number % 2 else leader_of(self.members)
                    self.round(fault, self.random.choice(self.hosts), next(languages), victim)
            finally:
                self.is_over.set()
        for rival in self.rivals:
            rival.result()
        self.check()

    def worker(self, host, language):
        return Worker(self.world, host.agent, language, self.writes)

    def keep_counting(self, worker):
        # The pause only saves processor time.
        while not self.is_over.wait(0.1):
            worker.count()

    def round(self, fault, host, language, victim):
        print(f"{fault.__name__}: {language} on {host.agent.name}, and {victim.name} is killed")
        holder = self.worker(host, language)
        eventually(holder.take_lock_and_read)
        victim.kill()
        fault(self, host, holder)
        victim.start()
        self.wait_for_counts()

    def values(self, outcome):
        return [value for reported, value in self.writes if reported == outcome]

    def wait_for_counts(self):
        wanted = len(self.values("acknowledged")) + 2
        eventually(lambda: len(self.values("acknowledged")) >= wanted or any(rival.done() for rival in self.rivals))
        assert not [rival.result() for rival in self.rivals if rival.done()]

    def write_late(self, host, holder):
        """Lets a holder that others have overtaken write, when nothing but its lost lock stands in the way."""
        eventually(lambda: host.agent.ctl("put", "/probe", "1"))
        holder.send("write")
        holder.finish()

    def pause_holder(self, _host, holder):
        """The agent renews the lock of a process that lives, so normally the others must wait."""
        with stopped(holder.process):
            # Only real time makes a lease expire.
            time.sleep(TTL_SECS + 1)
        holder.send("write")
        holder.finish()

    def pause_host(self, host, holder):
        with stopped(holder.process, host.agent.process):
            self.wait_for_counts()
        self.write_late(host, holder)

    def cut_off_host(self, host, holder):
        with host.cut_off():
            self.wait_for_counts()
        self.write_late(host, holder)

    def delay_write(self, host, holder):
        """The holder writes before it can know of a loss, and the network delivers the write after the loss."""
        eventually(lambda: host.agent.ctl("put", "/probe", "1"))
        with host.cut_off():
            holder.send("write")
            self.wait_for_counts()
        holder.finish()

    def kill_agent(self, host, holder):
        host.agent.kill()
        self.wait_for_counts()
        host.agent.start()
        self.write_late(host, holder)

    def revoke_lease(self, host, holder):
        """An operator frees the lock, and only the store knows."""
        (lock,) = json.loads(eventually(lambda: host.agent.ctl("--json", "locks", "/shop/")))["locks"]
        for lease in [caller["lease"] for caller in lock["holders"] if caller["pid"] == holder.process.pid]:
            host.agent.try_ctl("lease", "revoke", lease)
        self.wait_for_counts()
        self.write_late(host, holder)

    def history(self):
        """Returns every value that the counter has had, oldest first."""
        values, revision = [], 0
        while pairs := eventually(lambda at=revision: self.read_at(at)).get("kvs"):
            values.insert(0, int(base64.b64decode(pairs[0]["value"])))
            revision = int(pairs[0]["mod_revision"]) - 1
        return values

    def read_at(self, revision):
        response = self.members[0].call("kv/range", {"key": KEY, "revision": revision})
        assert "header" in response, response
        return response

    def check(self):
        history, acknowledged, unknown = self.history(), self.values("acknowledged"), self.values("unknown")
        print(f"{len(acknowledged)} acknowledged, {len(self.values('refused'))} refused, {len(unknown)} unknown")
        wrong_steps = [(before, after) for before, after in itertools.pairwise([0, *history]) if after != before + 1]
        assert not wrong_steps, f"the counter went back or lost a count: {wrong_steps}"
        assert len(set(acknowledged)) == len(acknowledged), "two writes of one value were acknowledged"
        assert set(acknowledged) <= set(history) <= {*acknowledged, *unknown}


FAULTS = [Counter.pause_holder, Counter.pause_host, Counter.cut_off_host, Counter.delay_write, Counter.revoke_lease]


def test_the_counter_never_goes_back(world):
    Counter(world, seed=1).run(FAULTS)


@pytest.mark.parametrize("seed", [2, 3, 4])
def test_more_faults_and_seeds(world, seed):
    Counter(world, seed).run(2 * [*FAULTS, Counter.kill_agent])
