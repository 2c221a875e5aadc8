"""Releases that follow users, on two hosts under php-fpm."""

import harness
from harness import eventually
from features.releases.shop import STABLE, Release, fleet, leader_of, wait_until_shown


class Sticky(harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster, cls.agents, cls.pools = fleet(cls.world, 2)

    def start(self, mode, *options):
        release = Release(self.agents[0], mode)
        self.agents[0].ctl("release", "start", release.id, "--sticky", "--manual", *options)
        wait_until_shown(self.agents, release.call("status")["revision"])
        self.addCleanup(release.call, "withdraw")
        return release

    def pages(self, user):
        return {pool.get(HTTP_COOKIE=f"xvisitor=1; visitor={user}; other=2") for pool in self.pools}

    def counted(self, release, group, **expected):
        counts = {name: str(count) for name, count in expected.items()}
        eventually(lambda: self.assertEqual(release.call("status")["release"]["steps"][-1][group], counts))

    def test_a_user_keeps_the_candidates_on_every_host_as_the_share_grows(self):
        release, chosen = self.start("better", "--steps", "20%,60%,100%", "--slow", "1h"), set()
        self.assertIn("cfgstore.subject_cookie", release.call("status")["release"]["reason"])
        for share in 20, 60, 100:
            self.assertEqual(self.pools[0].pages(10), {STABLE: 10})
            pages = {user: self.pages(user) for user in range(100)}
            before, chosen = chosen, {user for user in pages if pages[user] != {STABLE}}
            self.assertTrue(before < chosen and all(pages[user] == {release.candidates} for user in chosen))
            self.assertAlmostEqual(len(chosen), share, delta=20)
            self.counted(release, "canary", requests=2 * len(chosen))
            # The application's subject replaces the cookie, and only for its request.
            named = [self.pools[0].get(f"as={user}", HTTP_COOKIE="visitor=x") for user in range(20)]
            self.assertEqual(named, [min(pages[user]) for user in range(20)])
            if share < 100:
                wait_until_shown(self.agents, release.call("advance")["revision"])

    def test_a_user_who_reloads_counts_once_also_after_a_restart_and_an_election(self):
        release = self.start("status", "--steps", "10%", "--slow", "1h")
        users = (user for user in range(1000) if self.pages(user) == {None})
        first = next(users)
        for fault in lambda: None, self.agents[1].restart, leader_of(self.cluster).restart:
            fault()
            eventually(lambda: self.pages(first) == {None})
            for _ in range(15):
                self.pages(first)

        def counts_one_user():
            status = release.call("status")["release"]
            self.assertGreaterEqual(int(status["steps"][0]["canary"].get("failed", 0)), 90)
            self.assertIn("The number of users with failures is 1,", status["reason"])
            self.assertAlmostEqual(status["evidence_of_failures"], 4.3, delta=0.1)

        eventually(counts_one_user)
        for _ in range(5):
            next(users, None)
        reason = release.wait_for("WITHDRAWN")["release"]["reason"]
        self.assertRegex(reason, r"^Requests failed for [3-6] users among the 10% with the change, and for 0 without")

    def test_a_change_that_fails_for_all_of_few_users_is_withdrawn(self):
        release = self.start("status", "--steps", "100%", "--slow", "1h", "--every", "1ms")
        for user in "abc" * 4:
            self.pages(user)
        self.assertIn("Requests failed for 3 users", release.wait_for("WITHDRAWN")["release"]["reason"])

    def test_only_several_users_who_hang_are_a_stall(self):
        release = self.start("hang", "--steps", "100%", "--slow", "100ms")

        def hang(user, pool):
            page = harness.ROOT / "tests/features/releases/page.php"
            self.enterContext(harness.fpm.send(pool.address, page, f"as={user}"))

        pools = [type(self.pools[0])(self.world, agent) for agent in self.agents]
        for pool in pools * 2:
            hang("a", pool)
        self.counted(release, "canary", slow=4)
        for user, pool in zip("bc", pools, strict=True):
            hang(user, pool)
        self.assertIn("3 requests with the change hang", release.wait_for("WITHDRAWN")["release"]["reason"])
