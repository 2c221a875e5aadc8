"""When a lock ends: not with its object, not with another caller's request, and without failing finished work."""

import asyncio
import functools
import gc
import inspect
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import cfgstore
from harness import eventually

from .support import HOUR, TIMEOUT, StoreTest, in_child, in_thread, revoke, run, run_program, start_server


class LifetimeTest(StoreTest):
    def setUp(self):
        # A dropped lock would keep a member inside this process running.
        self.server = start_server(self)
        self.address = self.server.socket
        self.config = self.open(self.address, call_timeout=TIMEOUT)
        self.observer = self.open(self.server.url, call_timeout=TIMEOUT)

    def holders(self):
        return len(self.observer.all("/_cfgstore/lock/"))


class DroppedLocks(LifetimeTest):
    def test_a_dropped_lock_lasts_and_its_holder_gets_no_other(self):
        config = self.config
        permit = functools.partial(config.semaphore, permits=1)
        for take in config.lock, config.read_lock, config.write_lock, permit:
            config.begin_request()
            self.assertTrue(take("l", ttl=HOUR))
            self.assertGreater(self.holders(), 0)
            for name in "l", "other":
                with self.assertRaisesRegex(cfgstore.InvalidArgument, r"release\(\), or use a with"):
                    config.lock(name, wait=HOUR)
            in_thread(lambda: config.lock("other").release())
            self.assertEqual(in_child(lambda: config.lock("other").release()), "")
            config.end_request()
            take("l", ttl=HOUR).release()

    def test_it_outlives_its_client_its_thread_and_its_task(self):
        async def take():
            await self.config.aio.lock("task", ttl=HOUR)

        def take_and_close():
            with cfgstore.open(self.address) as config:
                config.lock("closed", ttl=HOUR)

        in_thread(take_and_close)
        in_thread(lambda: bool(cfgstore.open(self.address).lock("collected", ttl=HOUR)))
        in_thread(run, take())
        for name in "closed", "collected", "task":
            self.assertRaises(cfgstore.LockBusyError, self.config.lock, name, wait=0.2)

    def test_it_ends_with_its_process_even_without_an_agent(self):
        program = """
import atexit, sys
atexit.register(lambda: config.put("last", len(config.all("/_cfgstore/lock/"))))
import cfgstore
config = cfgstore.open(sys.argv[1])
kept = config.lock("kept", ttl=3600)
config.lock("dropped", ttl=3600)
"""
        self.assertEqual(run_program(sys.executable, program, self.server.url), (0, ""))
        self.assertEqual((self.observer["last"], self.holders()), (2, 0))

    def test_it_ends_with_a_client_that_is_closed_during_its_request(self):
        with self.config.pinned() as mine:
            mine.begin_request()
            kept = mine.lock("kept", ttl=HOUR)
            mine.lock("dropped", ttl=HOUR)
        self.config.lock("dropped", wait=TIMEOUT).release()
        self.assertTrue(kept.is_held())
        del kept
        self.config.lock("kept", wait=TIMEOUT).release()

    def test_a_task_that_is_cancelled_between_two_grants_holds_neither(self):
        async def take_both(has_first):
            first = asyncio.ensure_future(self.config.aio.lock("free", ttl=HOUR))
            first.add_done_callback(lambda _: has_first.set())
            await asyncio.gather(first, self.config.aio.lock("busy", ttl=HOUR, wait=HOUR))

        async def main():
            has_first = asyncio.Event()
            task = asyncio.create_task(take_both(has_first))
            await has_first.wait()
            task.cancel()
            await asyncio.wait([task])

        with self.config.lock("busy", ttl=HOUR):
            run(main())
        gc.collect()
        eventually(lambda: self.holders() == 0)

    def test_a_wait_that_blocks_the_loop_of_the_holder_is_refused(self):
        async def block():
            with self.assertRaisesRegex(cfgstore.LockBusyError, r"aio\.lock"):
                self.config.lock("l", wait=HOUR)
            self.config.read_lock("r", wait=HOUR).release()

        async def main():
            async with await self.config.aio.lock("l", ttl=HOUR), await self.config.aio.read_lock("r", ttl=HOUR):
                await asyncio.create_task(block())

        run(main())

    def test_frameworks_know_that_a_lock_must_be_awaited(self):
        is_async = inspect.iscoroutinefunction if sys.version_info >= (3, 12) else asyncio.iscoroutinefunction
        self.assertTrue(is_async(self.config.aio.lock) and is_async(self.config.aio.put))


class Blocks(LifetimeTest):
    def test_a_release_that_fails_is_not_the_result_of_the_block(self):
        config = self.open(self.address, call_timeout=3)

        def work():
            with config.lock("l", ttl=HOUR, wait=TIMEOUT):
                self.server.pause()
                return "done"

        async def work_in_a_task():
            async with await config.aio.lock("l", ttl=HOUR, wait=TIMEOUT):
                self.server.pause()
                return "done"

        for call in work, lambda: run(work_in_a_task()):
            try:
                self.assertEqual(call(), "done")
            finally:
                self.server.resume()
            eventually(lambda: self.holders() == 0)

    def test_a_loss_during_the_block_is_its_result(self):
        with self.assertRaises(cfgstore.LockLost), self.config.lock("l", ttl=HOUR) as lock:
            revoke(self.config, lock)

    def test_a_task_that_is_cancelled_during_its_release_is_cancelled_and_holds_nothing(self):
        async def work():
            async with await self.config.aio.lock("l", ttl=HOUR):
                self.server.pause()
                asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)

        try:
            self.assertRaises(asyncio.CancelledError, run, work())
        finally:
            self.server.resume()
        eventually(lambda: self.holders() == 0)

    def test_a_block_that_leaves_its_job_undecided_returns_it_and_says_so(self):
        async def forget():
            async with await self.config.aio.take_job("q"):
                pass

        self.config.put_job("q", 1)
        both = r"complete\(\).*release\(\)"
        with self.assertRaisesRegex(cfgstore.InvalidArgument, both), self.config.take_job("q"):
            pass
        self.assertRaisesRegex(cfgstore.InvalidArgument, both, run, forget())
        with self.assertRaises(ZeroDivisionError), self.config.take_job("q"):
            raise ZeroDivisionError
        with self.config.take_job("q") as job:
            job.release()
        with self.config.take_job("q") as job:
            job.complete()
        self.assertEqual((job.attempts, self.config.count_jobs("q")), (5, 0))


class Requests(LifetimeTest):
    def assert_refused(self, call, *arguments):
        self.assertRaisesRegex(cfgstore.InvalidArgument, r"pinned\(\)", call, *arguments)

    def test_another_thread_can_neither_begin_nor_end_a_request(self):
        self.config.begin_request()
        with self.config.lock("l", ttl=HOUR) as lock:
            self.assert_refused(in_thread, self.config.begin_request)
            self.assert_refused(in_thread, self.config.end_request)
            in_thread(lambda: self.config.pinned().begin_request())
            self.assertTrue(lock.is_held())
        self.config.end_request()
        in_thread(self.config.begin_request)

    def test_neither_can_another_task(self):
        async def intrude():
            self.assert_refused(self.config.begin_request)
            with self.assertRaisesRegex(cfgstore.InvalidArgument, r"pinned\(\)"):
                await self.config.aio.begin_request()

        async def main():
            await asyncio.wait_for(self.config.aio.begin_request(), TIMEOUT)
            lock = await self.config.aio.lock("l", ttl=HOUR)
            await asyncio.create_task(intrude())
            self.assertTrue(lock.is_held())
            await self.config.aio.end_request()
            self.assertFalse(lock.is_held())

        run(main())

    def test_a_request_whose_owner_has_ended_is_ended_by_the_next(self):
        def job():
            self.config.begin_request()
            self.config.lock("l", ttl=HOUR)

        async def task():
            job()

        async def main():
            await asyncio.create_task(task())
            await asyncio.create_task(task())

        in_thread(job)
        in_thread(job)
        run(main())
        self.config.end_request()
        self.assertEqual(self.holders(), 0)

    def test_a_request_leaves_the_locks_of_a_running_thread_alone(self):
        self.config.begin_request()
        with ThreadPoolExecutor(1) as background:
            kept = background.submit(self.config.lock, "kept", ttl=HOUR).result()
            background.submit(lambda: bool(self.config.lock("dropped", ttl=HOUR))).result()
            in_thread(lambda: bool(self.config.lock("of a helper that has ended", ttl=HOUR)))
            self.config.end_request()
            self.assertEqual((kept.is_held(), self.holders()), (True, 2))

    def test_only_one_of_many_threads_begins_a_request(self):
        barrier = threading.Barrier(8)

        def begin(_):
            barrier.wait()
            try:
                self.config.begin_request()
                return True
            except cfgstore.InvalidArgument:
                return False

        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(sum(pool.map(begin, range(8))), 1)
