"""Whose writes a lock fences: threads, tasks, their children and forked processes."""

import asyncio
import contextvars
import threading
from concurrent.futures import ThreadPoolExecutor

import cfgstore
import pytest

from .support import HOUR, TIMEOUT, StoreTest, in_child, in_thread, new_directory, revoke, run, start_server


def lead(config):
    return config.leader_latch("l", ttl=HOUR).await_leadership(TIMEOUT)


TAKES = {
    "lock": lambda config: config.lock("l", ttl=HOUR),
    "read_lock": lambda config: config.read_lock("l", ttl=HOUR),
    "write_lock": lambda config: config.write_lock("l", ttl=HOUR),
    "semaphore": lambda config: config.semaphore("l", 2, ttl=HOUR),
    "leader": lead,
}


def release_lost(lock):
    with pytest.raises(cfgstore.LockLost):
        lock.release()


@pytest.mark.parametrize("address", ["socket", "url"])
def test_every_lock_fences_every_write_of_its_login(world, address):
    server = world.store("--listen-client-urls=http://127.0.0.1:0")
    with cfgstore.open(getattr(server, address)) as config, cfgstore.open(server.url, prefix="app/") as other:
        old = config.put("k", {"a": 0})
        for take in TAKES.values():
            lock = take(config)
            revision = config.put("k", {"a": 1})
            revoke(config, lock)
            for write in [
                lambda: config.put("k", 2),
                lambda: config.put("k", 2, if_revision=old),
                lambda: config.put("k", 2, ttl=HOUR),
                lambda: config.put_bytes("k", b"2"),
                lambda: config.set("k.b", 2),
                lambda: config.remove("k.a"),
                lambda: config.delete("k"),
                lambda: config.expire("k", HOUR),
                lambda: config.rollback("k", old),
                lambda: config.transaction().put("k", 2).commit(),
                lambda: config.pinned().put("k", 2),
                lambda: other.put("k", 2),
            ]:
                pytest.raises(cfgstore.LockLost, write)
            config.sync()
            assert (config.entry("k").revision, config.has("app/k")) == (revision, False)
            release_lost(lock)
            config.put("k", 3)


class Threads(StoreTest):
    def lost_lock(self):
        lock = self.config.lock("l", ttl=HOUR)
        revoke(self.config, lock)
        return lock

    def assert_fenced(self, config=None):
        self.assertRaises(cfgstore.LockLost, (config or self.config).put, "k", "late")

    def test_other_threads_processes_and_stores_are_not_fenced(self):
        lock = self.lost_lock()
        in_thread(lambda: self.config.put("thread", 1))
        self.assertEqual(in_child(lambda: self.config.put("child", 1)), "")
        self.open("embedded:" + new_directory(self)).put("elsewhere", 1)
        self.config.put_job("q", 1)
        self.assert_fenced()
        in_thread(contextvars.copy_context().run, self.assert_fenced)
        release_lost(lock)

    def test_a_release_by_another_thread_ends_the_fence(self):
        in_thread(release_lost, self.lost_lock())
        self.config.put("k", 1)

    def test_taking_the_lock_again_ends_the_fence_even_if_its_object_is_gone(self):
        self.lost_lock()
        self.assert_fenced()
        with self.config.lock("l"):
            self.config.put("k", 1)
        self.config.put("k", 2)

    def test_the_end_of_the_request_ends_the_fence(self):
        self.config.begin_request()
        self.lost_lock()
        self.assert_fenced()
        self.config.end_request()
        self.config.put("k", 1)

    def test_a_request_takes_a_lock_again_that_was_lost_before_it(self):
        self.lost_lock()
        self.config.begin_request()
        self.assert_fenced()
        with self.config.lock("l"):
            self.config.put("k", 1)
        self.config.end_request()
        self.config.put("k", 2)

    def test_a_block_is_fenced_by_a_lock_that_another_thread_has_taken(self):
        with self.assertRaises(cfgstore.LockLost), in_thread(self.lost_lock):
            self.assert_fenced()
        self.config.put("k", 1)

    def test_the_request_of_a_pinned_client_is_fenced_on_every_thread(self):
        with self.config.pinned() as mine:
            mine.begin_request()
            revoke(self.config, mine.lock("l", ttl=HOUR))
            in_thread(self.assert_fenced, mine)
            in_thread(mine.end_request)
            mine.put("k", 1)

    def test_jobs_barriers_parts_and_candidates_do_not_fence(self):
        config = self.config
        config.put_job("q", 1)
        job, barrier, share = config.take_job("q"), config.double_barrier("b", 1), config.share("s", 1)
        part = share.rebalance(TIMEOUT)[0]
        candidates = [config.leader_latch("e") for _ in range(2)]
        self.assertIsNone(candidates[1].await_leadership())
        for lease in config.call("lease/leases")["leases"]:
            config.call("lease/revoke", lease)
        config.put("k", 1)
        for lock in job.lock, barrier.lock, part:
            self.assertRaises(cfgstore.LockLost, config.transaction().if_held(lock).put("k", 2).commit)

    def test_a_holder_of_many_locks_can_write(self):
        locks = [self.config.lock(f"l{number}", ttl=HOUR) for number in range(150)]
        self.config.put("k", 1)
        revoke(self.config, locks[0])
        self.assert_fenced()
        release_lost(locks[0])
        self.config.put("k", 2)
        for lock in locks[1:]:
            lock.release()

    def test_a_release_does_not_fail_the_writes_that_a_child_is_making(self):
        for _ in range(20):
            has_written, may_end = threading.Event(), threading.Event()

            def write(has_written=has_written, may_end=may_end):
                while not may_end.is_set():
                    self.config.put("k", 1)
                    has_written.set()

            with ThreadPoolExecutor(1) as pool:
                with self.config.lock("l", ttl=HOUR):
                    writer = pool.submit(contextvars.copy_context().run, write)
                    has_written.wait(TIMEOUT)
                may_end.set()
                writer.result()
        self.assertEqual(self.config["k"], 1)


class Tasks(StoreTest):
    async def assert_fenced(self):
        self.assertRaises(cfgstore.LockLost, self.config.put, "k", "late")
        for write in self.config.aio.put("k", "late"), self.config.transaction().put("k", "late").aio.commit():
            with self.assertRaises(cfgstore.LockLost):
                await write

    def test_the_task_that_asks_is_fenced_however_it_awaits(self):
        async def main():
            aio = self.config.aio
            wraps = lambda call: call, lambda call: asyncio.wait_for(call, HOUR), asyncio.shield, asyncio.create_task
            for wrap in wraps:
                lock = await wrap(aio.lock("l", ttl=HOUR))
                await aio.put("k", 1)
                revoke(self.config, lock)
                await self.assert_fenced()
                release_lost(lock)

            latch = await aio.leader_latch("e", ttl=HOUR)
            revoke(self.config, await latch.aio.await_leadership(TIMEOUT))
            await self.assert_fenced()

        run(main())
        self.assertEqual(self.config["k"], 1)

    def test_children_of_the_block_are_fenced_and_other_tasks_are_not(self):
        async def write_after(event):
            await event.wait()
            await self.config.aio.put("k", 1)

        async def main():
            is_lost, is_released = asyncio.Event(), asyncio.Event()
            (await self.config.aio.lock("earlier")).release()
            older = asyncio.create_task(write_after(is_lost))
            lock = await self.config.aio.lock("l", ttl=HOUR)
            longer_lived = asyncio.create_task(write_after(is_released))
            revoke(self.config, lock)
            is_lost.set()
            await older
            await asyncio.create_task(self.assert_fenced())
            with self.assertRaises(cfgstore.LockLost):
                await asyncio.to_thread(self.config.put, "k", "late")
            release_lost(lock)
            is_released.set()
            await longer_lived

        run(main())

    def test_the_lock_of_a_child_neither_fences_its_parent_nor_lifts_its_fence(self):
        async def lose_another():
            revoke(self.config, await self.config.aio.lock("other", ttl=HOUR))

        async def take_again():
            async with await self.config.aio.lock("l"):
                await self.assert_fenced()

        async def main():
            lock = await self.config.aio.lock("l", ttl=HOUR)
            await asyncio.create_task(lose_another())
            self.config.put("k", 1)
            revoke(self.config, lock)
            await asyncio.create_task(take_again())
            await self.assert_fenced()
            release_lost(lock)

        run(main())

    def test_a_block_is_fenced_by_a_lock_that_another_task_has_taken(self):
        async def take():
            return await self.config.aio.lock("l", ttl=HOUR)

        async def main():
            for taking in asyncio.create_task(take()), asyncio.to_thread(self.config.lock, "m", ttl=HOUR):
                with self.assertRaises(cfgstore.LockLost):
                    async with await taking as lock:
                        revoke(self.config, lock)
                        await self.assert_fenced()

        run(main())
        self.assertFalse(self.config.has("k"))

    def test_writes_that_were_called_under_a_lost_lock_fail_after_its_release_too(self):
        async def main(config):
            lock = await config.aio.lock("l", ttl=HOUR)
            revoke(config, lock)
            # Most of them wait for their turn, which the event loop can only give them after the release.
            puts = [asyncio.create_task(config.aio.put(f"k{number}", 1)) for number in range(100)]
            await asyncio.sleep(0)
            self.assertRaises(cfgstore.LockLost, config.put, "k", 1)
            release_lost(lock)
            return await asyncio.gather(*puts, return_exceptions=True)

        for config in self.config, self.open(start_server(self).url, call_timeout=TIMEOUT):
            self.assertEqual({type(outcome) for outcome in run(main(config))}, {cfgstore.LockLost})

    def test_writes_that_were_called_under_an_intact_lock_outlive_it(self):
        async def main():
            with await self.config.aio.lock("l", ttl=HOUR):
                puts = [asyncio.create_task(self.config.aio.put(f"k{number}", 1)) for number in range(100)]
                await asyncio.sleep(0)
            await asyncio.gather(*puts)

        run(main())
        self.assertEqual(len(self.config.all("k")), 100)
