"""The coroutines of the attribute aio."""

import asyncio
import sys
import threading
import time

import cfgstore
from .support import TIMEOUT, StoreTest, run, run_program, start_server


def join_calls():
    """Blocks the event loop until the threads of all calls have ended."""
    for thread in threading.enumerate():
        if thread.name == "cfgstore-call":
            thread.join(TIMEOUT)
            assert not thread.is_alive()


class Asyncio(StoreTest):
    def wait_for_participants(self, count):
        deadline = time.monotonic() + TIMEOUT
        while len(self.config.all("/_cfgstore/lock/")) != count:
            self.assertLess(time.monotonic(), deadline)

    def test_calls_return_results_and_raise_errors(self):
        async def main():
            revision = await self.config.aio.put("db", {"port": 1}, comment="first")
            await self.config.aio.set("db.port", 2, if_revision=revision)
            await self.config.transaction().put("n", 3).aio.commit()
            self.assertEqual([await self.config.aio.get_int("db.port"), self.config["n"]], [2, 3])
            with self.assertRaises(cfgstore.Conflict):
                await self.config.aio.delete("db", if_revision=revision)
            with self.assertRaises(TypeError):
                await self.config.aio.put("db")
            async with await self.config.aio.view() as view:
                self.assertEqual(await view.aio.tree(), {"db": {"port": 2}, "n": 3})
            self.assertRaises(cfgstore.InvalidArgument, view.get, "n")
            self.assertRaises(AttributeError, getattr, self.config.aio, "missing")

        run(main())

    def test_more_waiters_than_a_thread_pool_has_take_turns(self):
        inside = []

        async def work():
            async with await self.config.aio.lock("x", ttl=60, wait=3 * TIMEOUT) as lock:
                inside.append(lock.token)
                await self.config.aio.put("count", self.config.get("count", 0) + 1)
                self.assertEqual(inside.pop(), lock.token)

        async def main():
            await asyncio.gather(*(work() for _ in range(40)))

        run(main())
        self.assertEqual(self.config["count"], 40)

    def test_calls_that_wait_for_no_other_client_are_limited(self):
        server = start_server(self)
        config = self.open(server.socket, call_timeout=3 * TIMEOUT)

        async def main():
            join_calls()
            server.pause()
            puts = [asyncio.ensure_future(config.aio.put(f"k{number}", number)) for number in range(100)]
            await asyncio.sleep(0)
            self.assertEqual(sum(thread.name == "cfgstore-call" for thread in threading.enumerate()), 32)
            async with await self.config.aio.lock("x", ttl=60):
                puts.pop().cancel()
            server.resume()
            await asyncio.gather(*puts)

        run(main())
        self.assertEqual(len(config.all()), 99)

    def test_a_cancelled_waiter_leaves_the_queue(self):
        async def main():
            with self.config.lock("x", ttl=60):
                waiter = asyncio.ensure_future(self.config.aio.lock("x", ttl=600, wait=3600))
                await asyncio.sleep(0)
                self.wait_for_participants(2)
                waiter.cancel()
                with self.assertRaises(asyncio.CancelledError):
                    await waiter
                join_calls()
                self.wait_for_participants(1)

        run(main())

    def test_a_lock_that_arrives_together_with_the_cancellation_is_released(self):
        async def main(take):
            waiter = asyncio.ensure_future(take())
            await asyncio.sleep(0)
            join_calls()
            waiter.cancel()
            # The exception keeps the frames of the call, so no garbage collection releases the lock.
            with self.assertRaises(asyncio.CancelledError):
                try:
                    await waiter
                finally:
                    join_calls()

        config = self.config
        config.put_job("x", 1)
        for take in ["lock", "write_lock", "take_job"]:
            run(main(lambda take=take: getattr(config.aio, take)("x", ttl=600)))
            getattr(config, take)("x").release()
        run(main(lambda: config.aio.leader_latch("x", "me", ttl=600)))
        self.assertIsNone(config.leader("x"))

    def test_a_cancelled_upgrade_keeps_the_read_lock_until_the_block_ends(self):
        async def main():
            with self.config.read_lock("r", ttl=60):
                async with await self.config.aio.read_lock("r", ttl=600) as lock:
                    # The second upgrade is refused unless the first has ended.
                    for _ in range(2):
                        with self.assertRaises(asyncio.TimeoutError):
                            await asyncio.wait_for(lock.aio.upgrade(3600), 0.25)
                    self.assertTrue(lock.is_held())
            (await self.config.aio.write_lock("r", wait=TIMEOUT)).release()

        run(main())

    def test_a_share_accepts_a_call_after_a_cancelled_one(self):
        async def main():
            async with await self.config.aio.share("s", 1, ttl=600) as share:
                token = (await share.aio.rebalance(TIMEOUT))[0].token
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(share.aio.rebalance(3600), 0.05)
                self.assertEqual((await share.aio.rebalance())[0].token, token)

        run(main())

    def test_a_watch_loses_nothing_to_a_cancellation(self):
        async def main():
            async with await self.config.aio.watch(timeout=TIMEOUT) as watch:
                self.assertIsNone(await watch.aio.next(0.01))
                with self.assertRaises(cfgstore.InvalidArgument):
                    await watch.aio.next(-1)
                cancelled, *waiters = (asyncio.ensure_future(watch.aio.next()) for _ in range(3))
                await asyncio.sleep(0)
                self.config.transaction().put("a", 1).put("b", 2).put("c", 3).commit()
                cancelled.cancel()
                self.assertEqual({change.key for change in await asyncio.gather(*waiters)}, {"a", "b"})
                async for change in watch:
                    return change.key

        self.assertEqual(run(main()), "c")

    def test_a_loop_over_a_watch_ends_at_its_timeout(self):
        async def main():
            with self.config.watch(timeout=0.01) as watch:
                return [change async for change in watch]

        self.assertEqual(run(main()), [])

    def test_only_its_users_import_asyncio(self):
        program = "import sys, cfgstore; sys.exit('asyncio' in sys.modules)"
        self.assertEqual(run_program(sys.executable, program), (0, ""))
