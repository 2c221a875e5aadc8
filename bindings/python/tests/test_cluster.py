"""A cluster of three members, one of which is killed, and an etcd. Both are used directly and through an agent of this host."""

import cfgstore
import harness
from .support import TIMEOUT, new_directory


class ClusterTest(harness.Case):
    def open(self, address, **options):
        return self.enterContext(cfgstore.open(address, data_dir=new_directory(self), call_timeout=TIMEOUT, **options))

    def use(self, client, between):
        """Runs the usual operations, and calls `between` halfway through."""
        key = f"k{client.revision()}"
        self.assertEqual(client.get(key, None), None)
        first = client.put(key, {"a": 1}, if_revision=0)
        watch = client.watch(key, from_revision=first, timeout=TIMEOUT)
        lock = client.lock("deploy", ttl=60.0)
        between()
        self.assertEqual(client.get(key), {"a": 1})
        with self.assertRaises(cfgstore.Conflict):
            client.put(key, 2, if_revision=0)
        second = client.put(key, 2, if_revision=first)
        self.assertTrue(client.delete(key, if_revision=second))
        changes = [next(watch) for _ in range(3)]
        self.assertEqual([change.revision for change in changes][:2], [first, second])
        self.assertTrue(lock.is_held())
        with self.assertRaises(cfgstore.Timeout):
            client.lock("deploy")
        lock.release()
        with client.lock("deploy", wait=TIMEOUT) as again:
            self.assertGreater(again.token, lock.token)

    def test_a_cluster_that_loses_a_member(self):
        for prefix in ["", "agent:"]:
            with self.subTest(address=prefix):
                cluster = self.world.cluster(3)
                for member in cluster:
                    self.open(member.url).has("x")
                client = self.open(prefix + cluster.endpoints)
                self.use(client, between=cluster[0].kill)

    def test_an_etcd(self):
        url = self.world.etcd()
        self.open(url).has("x")
        for prefix in ["", "agent:"]:
            with self.subTest(address=prefix):
                self.use(self.open(prefix + url), between=lambda: None)
        for method in ["history/listretention", "kv/put"]:
            with self.assertRaisesRegex(cfgstore.Unsupported, "lacks this JSON path") as raised:
                self.open(url).call(method)
            self.assertFalse(raised.exception.maybe_committed)
