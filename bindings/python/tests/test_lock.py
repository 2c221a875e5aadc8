"""Locks: one holder, a token that grows."""

import signal
import threading
import time

import cfgstore
from .support import TIMEOUT, StoreTest, start_server


class Locks(StoreTest):
    def test_one_holder_at_a_time(self):
        other = self.open(self.address)
        with self.config.lock("nightly") as lock:
            self.assertTrue(lock.is_held())
            lock.check()
            with self.assertRaises(cfgstore.Timeout) as raised:
                other.lock("nightly")
            self.assertIn("nightly", str(raised.exception))
            self.assertTrue(raised.exception.retryable)
            token = lock.token
        self.assertFalse(lock.is_held())
        self.assertRaises(cfgstore.LockLost, lock.check)
        lock.release()
        again = other.lock("nightly")
        self.assertGreater(again.token, token)
        again.release()

    def test_waiting_for_it(self):
        holder = self.config.lock("l")
        threading.Timer(0.1, holder.release).start()
        with self.open(self.address).lock("l", wait=float("inf")) as lock:
            self.assertGreater(lock.token, holder.token)
        with self.config.lock("l"):
            began = time.monotonic()
            self.assertRaises(cfgstore.Timeout, self.open(self.address).lock, "l", wait=0.2)
            self.assertGreaterEqual(time.monotonic() - began, 0.2)

    def test_a_signal_ends_the_wait_and_leaves_no_lock(self):
        self.raise_on_alarm(KeyboardInterrupt)
        holder = self.config.lock("l")
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            self.config.lock("l", wait=1.0)
        holder.release()
        # The cancelled request may still acquire the lock, and then releases it.
        self.config.lock("l", wait=TIMEOUT).release()

    def test_a_signal_ends_a_call_to_a_server_that_hangs(self):
        self.raise_on_alarm(KeyboardInterrupt)
        server = start_server(self)
        config = self.open(server.socket, call_timeout=10 * TIMEOUT)
        config.put("k", 1)
        server.pause()
        self.addCleanup(server.resume)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            config.put("k", 2)

    def test_a_signal_is_not_lost_when_a_lock_is_left_after_an_error(self):
        self.raise_on_alarm(SystemExit)
        server = start_server(self)
        config = self.open(server.socket, call_timeout=10 * TIMEOUT)
        with self.assertRaises(SystemExit), config.lock("l"):
            server.pause()
            self.addCleanup(server.resume)
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            raise ValueError

    def test_a_lost_lock_raises(self):
        server = start_server(self)
        lock = self.open(server.socket).lock("l")
        server.kill()
        deadline = time.monotonic() + TIMEOUT
        while lock.is_held() and time.monotonic() < deadline:
            time.sleep(0.01)
        self.assertFalse(lock.is_held())
        self.assertRaises(cfgstore.LockLost, lock.check)
        self.assertRaises(cfgstore.LockLost, lock.release)

    def test_the_exception_of_the_with_block_is_raised(self):
        server = start_server(self)
        with self.assertRaises(ZeroDivisionError):
            with self.open(server.socket).lock("l"):
                server.kill()
                raise ZeroDivisionError
