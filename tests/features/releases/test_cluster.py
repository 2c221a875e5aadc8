"""Releases on a cluster with agents, while leaders are killed, hosts are away and backups are restored."""

import harness
import pytest
from harness import eventually
from features.releases.shop import STABLE, Pool, Release, Traffic, fleet, leader_of, wait_until_shown


class Fleet(harness.SharedCase):
    HOSTS = 10 if harness.LONG else 2

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        started = fleet(cls.world, cls.HOSTS, lambda number: ("--label", f"ring={min(number, 1)}"))
        cls.cluster, cls.agents, cls.pools = started

    def shown(self, change_set):
        """Returns the pages that each host serves once it has the revision of a step."""
        wait_until_shown(self.agents, change_set["revision"])
        return [set(pool.pages(10)) for pool in self.pools]

    def end(self, release):
        self.assertEqual(self.shown(release.call("withdraw")), [{STABLE}] * self.HOSTS)

    def test_a_failing_change_is_withdrawn_also_if_the_leader_is_killed(self):
        for mode, is_killed in ("throw", False), ("crash", True):
            release = Release(self.agents[0], mode).start("10%")
            if is_killed:
                (leader := leader_of(self.cluster)).kill()
            with Traffic(self.pools):
                ended = release.wait_for("WITHDRAWN")
            self.assertEqual(self.shown(ended), [{STABLE}] * self.HOSTS)
        leader.start()

    def test_a_label_and_a_share_of_hosts_select_whole_hosts(self):
        release = Release(self.agents[0], "better").start("label:ring=0", "hosts:10%", "hosts:100%", manual=True)
        stable, canary = [{STABLE}], [{release.candidates}]
        self.assertEqual(self.shown(release.call("status")), canary + stable * (self.HOSTS - 1))
        self.assertCountEqual(self.shown(release.call("advance")), canary + stable * (self.HOSTS - 1))
        self.assertEqual(self.shown(release.call("advance")), canary * self.HOSTS)
        self.end(release)

    def test_a_host_that_was_away_returns_to_the_right_values(self):
        away, release = self.agents[-1], Release(self.agents[0], "better")
        for change, expected in [
            (lambda: release.start("label:ring=1", "label:ring=0", "100%", manual=True), release.candidates),
            (lambda: release.call("advance"), STABLE),
            (lambda: release.call("advance"), release.candidates),
            (lambda: release.call("withdraw"), STABLE),
        ]:
            away.kill()
            change()
            away.start()
            eventually(lambda expected=expected: self.assertEqual(self.pools[-1].pages(10), {expected: 10}))
        self.assertEqual(self.cluster[0].ctl("get", "/shop/mode"), '"good"\n')

    def test_a_backup_from_any_step_is_restored_without_the_release(self):
        release = Release(self.agents[0], "better").start("hosts:50%", "100%", manual=True)
        for step, next_call in enumerate(["pause", "advance", "withdraw"]):
            backup, restored = self.world.dir / f"backup{step}", self.world.host(f"restored{step}")
            self.agents[0].ctl("snapshot", "save", backup)
            harness.run(harness.BUILD / "cfgctl", "snapshot", "restore", backup, "--data-dir", restored.dir)
            self.assertEqual(Pool(self.world, restored.start()).pages(10), {STABLE: 10})
            original, release.host = release.host, restored
            self.assertIn("restored from a backup", release.wait_for("WITHDRAWN")["release"]["reason"])
            restored.ctl("put", "/shop/mode", '"free"')
            release.host = original
            release.call(next_call)

    @pytest.mark.long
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
