"""The objects of the recipes. The client core tests their rules."""

import asyncio
import signal
import subprocess
import sys

import cfgstore

from .support import TIMEOUT, StoreTest, in_child, start_server

WORKER = """
import sys, cfgstore
job = cfgstore.open(sys.argv[1]).take_job("q", ttl=float(sys.argv[2]))
print(job.lock.token, flush=True)
input()
try:
    job.complete()
except cfgstore.LockLost:
    print("lost")
"""


class Recipes(StoreTest):
    def write(self, lock):
        self.config.transaction().if_held(lock).put("guarded", 1).commit()

    def test_shared_locks(self):
        config = self.config
        with config.read_lock("l"), config.read_lock("l"), config.semaphore("s", 2), config.semaphore("s", 2):
            self.assertRaises(cfgstore.Timeout, config.write_lock, "l")
            self.assertRaises(cfgstore.Timeout, config.semaphore, "s", 2)
        with config.write_lock("l") as lock:
            self.write(lock)
        self.assertRaises(cfgstore.LockLost, self.write, lock)

    def test_a_candidate_keeps_its_position_after_an_interrupt(self):
        with self.config.leader_latch("e", "a") as first, self.config.leader_latch("e", "b") as second:
            self.assertIsNone(second.await_leadership())
            self.raise_on_alarm(KeyboardInterrupt)
            with self.assertRaises(KeyboardInterrupt):
                signal.setitimer(signal.ITIMER_REAL, 0.1)
                second.await_leadership(TIMEOUT)
            first.close()
            self.write(second.await_leadership())
            self.assertEqual(self.config.leader("e"), "b")
        self.assertIsNone(self.config.leader("e"))
        self.assertRaises(cfgstore.LockLost, second.await_leadership)

    def test_a_barrier_ends_its_lock(self):
        first, second = (self.config.double_barrier("b", 1) for _ in range(2))
        self.assertRaises(cfgstore.Timeout, first.leave, 0)
        self.write(first.lock)
        del second
        first.leave()
        self.assertFalse(first.lock.is_held())

    def test_parts_end_with_their_share_and_not_with_a_unit_of_work(self):
        config = self.open(start_server(self).socket)
        with config.share("s", 2, ttl=600) as share:
            config.begin_request()
            parts = share.rebalance()
            config.end_request()
            self.assertEqual({part: lock.is_held() for part, lock in parts.items()}, {0: True, 1: True})
            self.assertIn("forked child", in_child(share.rebalance))
            parts[1].release()
            self.assertGreater(asyncio.run(share.aio.rebalance())[1].token, parts[1].token)
            config.transaction().if_held(parts[0]).put("guarded", 1).commit()
        self.assertFalse(parts[0].is_held())
        self.assertRaises(cfgstore.LockLost, share.rebalance)
        self.assertRaises(cfgstore.LockLost, share.standby_parts)

    def test_a_job_survives_a_killed_or_stopped_worker(self):
        server = start_server(self)
        config = self.open(server.socket)
        for address, ttl, number, output in [
            (server.socket, "600", signal.SIGKILL, ""),
            (server.url, "3", signal.SIGSTOP, "lost\n"),
        ]:
            job_id = config.put_job("q", {"n": 1})
            command = [sys.executable, "-c", WORKER, address, ttl]
            worker = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            self.addCleanup(worker.kill)
            token = int(worker.stdout.readline())
            worker.send_signal(number)
            with config.take_job("q", wait=TIMEOUT) as job:
                self.assertEqual((job.id, job.attempts, job.value()), (job_id, 2, {"n": 1}))
                self.assertGreater(job.lock.token, token)
                worker.send_signal(signal.SIGCONT)
                self.assertEqual(worker.communicate("\n")[0], output)
                self.assertIn("forked child", in_child(job.complete))
                self.assertEqual(config.count_jobs("q"), 1)
                job.complete()
            self.assertIsNone(config.take_job("q"))

    def test_a_backlog_leaves_room_for_workers_and_configuration(self):
        config = self.open(start_server(self, "--quota-backend-bytes=200000").url)
        with self.assertRaisesRegex(cfgstore.Exhausted, "half of the quota"):
            for _ in range(11):
                config.put_job("q", "x" * 20_000)
        config.put("setting", "x" * 30_000)
        for _ in range(4):
            config.take_job("q").complete()
        self.assertEqual(config.count_jobs("q"), 0)
        config.put_job("q", "x" * 20_000)
