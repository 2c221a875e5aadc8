"""The tests of test_cluster.py with ten hosts, and a host that is cut off for long."""

import test_cluster
from harness import eventually
from shop import STABLE, Release


class Fleet(test_cluster.Fleet):
    HOSTS = 10

    def test_a_stale_host_serves_the_stable_values_until_it_is_current_again(self):
        release = Release(self.agents[0], "better").start("100%", manual=True)
        self.assertEqual(self.shown(release.call("status")), [{release.candidates}] * self.HOSTS)
        self.cluster.kill()
        for pool in self.pools:
            eventually(lambda pool=pool: self.assertEqual(pool.pages(10), {STABLE: 10}))
        self.cluster.start()
        for pool in self.pools:
            eventually(lambda pool=pool: self.assertEqual(pool.pages(10), {release.candidates: 10}))
        self.end(release)
