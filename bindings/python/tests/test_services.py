"""What service discovery has only in Python. The conformance table has its behaviour."""

import asyncio
import collections
import select

import cfgstore
from .support import TIMEOUT, StoreTest, in_child, start_server


def register(services, *arguments, **fields):
    """Registers until the store has the instance."""
    while services.register(*arguments, **fields) and services.pending():
        pass


class Services(StoreTest):
    def test_instances_are_copies_and_are_picked_by_weight(self):
        services = self.config.services()
        register(services, "pay", 1, id="light", tags=("a",), meta={"zone": "b"})
        register(services, "pay", 2, id="heavy", weights={"passing": 3}, check=[{"ttl": 600, "status": "passing"}])
        services.find("pay")[1]["meta"].clear()
        self.assertEqual([one["meta"] for one in services.find("pay")], [{}, {"zone": "b"}])
        # 4,000 draws have a standard deviation of 27.
        counts = collections.Counter(services.pick("pay")["id"] for _ in range(4000))
        self.assertAlmostEqual(counts["light"], 1000, delta=300)
        services.heartbeat("heavy", "warning", note="slow disk", check_id="service:heavy")
        self.assertEqual([check["output"] for one in services.local() for check in one["checks"]], ["slow disk"])

    def test_arguments_and_lifetimes_are_checked(self):
        services = self.config.services()
        self.assertRaises(TypeError, services.find, "pay", tags="v2")
        self.assertRaises(cfgstore.InvalidArgument, services.register, "pay", meta={"a": object()})
        with services.watch("pay", timeout=0) as watch:
            self.assertEqual(list(watch), [[]])
        self.assertRaisesRegex(cfgstore.InvalidArgument, "closed", watch.next)
        self.config.close()
        self.assertRaisesRegex(cfgstore.InvalidArgument, "closed", services.find, "pay")

    def test_a_watch_works_with_select_and_asyncio(self):
        services = self.config.services()

        async def follow():
            async with await services.aio.watch("pay", timeout=TIMEOUT) as watch:
                async for instances in watch:
                    if not instances:
                        return True
                    await services.aio.deregister(instances[0]["id"])

        with services.watch("pay") as watch:
            self.assertEqual(watch.next(0), [])
            register(services, "pay", 1)
            while (instances := watch.next(0)) is None:
                self.assertTrue(select.select([watch], [], [], TIMEOUT)[0])
        self.assertEqual(instances, services.find("pay"))
        self.assertTrue(asyncio.run(follow()))

    def test_every_kind_of_client_finds_the_same_instances(self):
        server = start_server(self)
        services = self.open(server.socket, layers=["/a/", "/b/"]).services()
        direct = self.open(server.url, prefix="/c/")
        pinned = direct.pinned()
        self.addCleanup(pinned.close)
        with services.watch("pay") as near, direct.services().watch("pay") as far:
            register(services, "pay", 1)
            found = services.find("pay")
            self.assertEqual([watch.next(TIMEOUT) for watch in (near, near, far, far)], [[], found] * 2)
        self.assertEqual([direct.services().find("pay"), pinned.services().find("pay")], [found, []])
        self.assertEqual(in_child(lambda: self.assertEqual(services.pick("pay"), found[0])), "")
