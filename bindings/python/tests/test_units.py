"""Views and units of work. tests/conformance has the rules that all languages share."""

import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import cfgstore
from .support import TIMEOUT, StoreTest, in_child, start_server


def resident_bytes():
    with open("/proc/self/statm", encoding="ascii") as statm:
        return int(statm.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


class Views(StoreTest):
    def test_a_view_only_reads_and_outlives_its_client(self):
        revision = self.config.put("a/b", 1)
        self.config.pin()
        self.open(self.address).put("a/b", 2)
        with self.config.view() as view:
            self.config.put("a/b", 3)
            self.assertEqual(self.config["a/b"], 3)
            self.config.close()
            self.assertEqual([view.revision(), view.entry("a/b").revision], [revision, revision])
            self.assertEqual([view["a/b"], view.get_bytes("a/b"), view.tree()], [1, b"1", {"a": {"b": 1}}])
            self.assertIsInstance(view, cfgstore.Reader)
            self.assertFalse(hasattr(view, "put"))
        for closed in [view, self.config]:
            self.assertRaises(cfgstore.InvalidArgument, closed.get, "a/b")


class Units(StoreTest):
    def test_the_end_of_a_unit_returns_its_job_and_leaves_other_clients_alone(self):
        self.config.put_job("q", 1)
        self.config.begin_request()
        job, other = self.config.take_job("q", ttl=600), self.config.pinned().lock("x", ttl=60)
        self.assertEqual(in_child(self.config.end_request), "")
        self.assertTrue(job.lock.is_held())
        self.config.begin_request()
        self.assertEqual([job.lock.is_held(), other.is_held()], [False, True])
        self.assertRaises(cfgstore.LockLost, job.complete)
        job.release()
        with self.config.take_job("q") as again:
            self.assertEqual(again.attempts, 2)
            again.complete()
        other.release()

    def test_a_unit_needs_no_server(self):
        config = self.open("unix:///nonexistent/cfgstore.sock")
        config.begin_request()
        self.assertRaises(cfgstore.Unavailable, config.put, "k", 1)
        config.end_request()

    def test_memory_is_flat(self):
        def work(units):
            for _ in range(units):
                self.config.begin_request()
                self.assertEqual(self.config.view()["d.n"], 1)
                self.config.end_request()
            return resident_bytes()

        self.config.put("d", {"n": 1})
        before = work(10_000)
        # The smallest allocation for each unit would add 3 MB.
        self.assertLess(work(100_000) - before, 2_000_000)


class Upgrades(StoreTest):
    def start_upgrade(self, config, lock):
        """Returns the future of an upgrade, once it keeps new readers out."""
        pool = ThreadPoolExecutor(1)
        self.addCleanup(pool.shutdown, wait=False)
        upgrade = pool.submit(lock.upgrade, 6 * TIMEOUT)
        with self.assertRaises(cfgstore.LockBusyError) as raised:
            while not upgrade.done():
                config.read_lock("r").release()
        self.assertIsInstance(raised.exception, TimeoutError)
        return upgrade

    def test_other_threads_may_use_a_lock_during_its_upgrade(self):
        other, lock = (self.config.read_lock("r", ttl=60) for _ in range(2))
        upgrade = self.start_upgrade(self.config, lock)
        self.assertTrue(lock.is_held())
        self.assertEqual(in_child(lambda: self.assertFalse(lock.is_held())), "")
        self.assertEqual(in_child(lambda: self.assertRaises(cfgstore.LockLost, lock.release)), "")
        self.assertRaises(cfgstore.InvalidArgument, lock.downgrade)
        other.release()
        upgrade.result()
        lock.downgrade()
        lock.release()
        self.assertRaises(cfgstore.LockLost, lock.upgrade)

    def test_a_release_cancels_an_upgrade(self):
        for release in [cfgstore.Lock.release, lambda _lock: self.config.end_request()]:
            other = self.config.read_lock("r", ttl=600)
            self.config.begin_request()
            lock = self.config.read_lock("r", ttl=600)
            upgrade = self.start_upgrade(self.config, lock)
            release(lock)
            # This fails if any other reader is left.
            other.upgrade()
            self.assertRaises(cfgstore.LockLost, upgrade.result, TIMEOUT)
            other.release()
            self.config.end_request()

    def test_a_signal_handler_may_release_the_lock_whose_upgrade_it_interrupts(self):
        other, lock = (self.config.read_lock("r", ttl=600) for _ in range(2))
        self.on_alarm(lambda *_: lock.release())
        signal.setitimer(signal.ITIMER_REAL, 0.05)
        self.assertRaises(cfgstore.LockLost, lock.upgrade, 3600)
        other.release()
        self.config.write_lock("r", wait=TIMEOUT).release()

    def test_a_check_during_an_upgrade_waits_like_other_requests(self):
        server = start_server(self)
        config = self.open(server.url, call_timeout=TIMEOUT)
        other, lock = (config.read_lock("r", ttl=600) for _ in range(2))
        upgrade = self.start_upgrade(config, lock)
        server.pause()
        # The timer needs the GIL.
        threading.Timer(0.2, server.resume).start()
        self.assertTrue(lock.is_held())
        other.release()
        upgrade.result()
        lock.release()

    def test_a_failed_check_during_an_upgrade_is_no_loss(self):
        server = start_server(self)
        config = self.open(server.url, call_timeout=3)
        other, lock = (config.read_lock("r", ttl=600) for _ in range(2))

        def check_inside_the_upgrade(*_):
            server.pause()
            try:
                self.assertRaises((cfgstore.Unavailable, cfgstore.Timeout), lock.is_held)
            finally:
                server.resume()
            raise KeyboardInterrupt

        self.on_alarm(check_inside_the_upgrade)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.5)
            lock.upgrade(3600)
        self.assertEqual([lock.is_held(), other.is_held()], [True, True])
        lock.release()
        other.release()
