"""Consul's locks and blocking queries in the cases that take time."""

import contextlib
import time

import harness
import test_kv
from harness import CONSUL

WAITERS = 500


class Slow(harness.Case):
    def test_a_session_lasts_twice_its_ttl(self):
        api, start = test_kv.Api(self.world.store(*CONSUL)), time.monotonic()
        api.put(f"lock?acquire={api.session(TTL='10s')}")
        with api.blocked("kv/lock") as key:
            self.assertNotIn("Session", key().json()[0])
        self.assertGreater(time.monotonic() - start, 19)

    def test_a_lock_and_its_monitor_outlast_each_frozen_member(self):
        cluster = self.world.cluster(3)
        api = test_kv.Api(self.world.agent(cluster, *CONSUL))
        session = api.session()
        api.put(f"lock?acquire={session}")
        with api.blocked("kv/lock") as monitor:
            for member in cluster:
                member.pause()
                # Nobody renews this session, and it has more time than the host.
                witness = harness.eventually(lambda: api.session(TTL="10s"))
                harness.eventually(lambda id=witness: api.send("GET", f"session/info/{id}").json() == [])
                member.resume()
            self.assertEqual(api.entry("lock")["Session"], session)
            self.assertTrue(monitor.is_waiting())

    def test_one_change_wakes_many_queries(self):
        api = test_kv.Api(self.world.agent(self.world.cluster(1), *CONSUL))
        api.await_watch()
        api.put("many/a")
        with contextlib.ExitStack() as stack:
            queries = [stack.enter_context(api.blocked("kv/many/?keys")) for _ in range(WAITERS)]
            api.put("many/b")
            self.assertEqual([query().json() for query in queries], [["many/a", "many/b"]] * WAITERS)
