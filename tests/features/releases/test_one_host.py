"""Releases on the embedded store, under php-fpm."""

import json

import harness
from harness import eventually
from features.releases.shop import STABLE, Pool, Release, Traffic


class OneHost(harness.Case):
    def setUp(self):
        self.host = self.world.store()
        self.host.ctl("put", "/shop/mode", '"good"')
        self.pool = Pool(self.world, self.host, workers=8)

    def withdrawn(self, mode, **plan):
        # The ceiling must not come first on a machine where the judge is slow.
        release = Release(self.host, mode).start("10%", "100%", max_errors=1, **plan)
        with Traffic([self.pool]):
            ended = release.wait_for("WITHDRAWN")
        self.assertEqual(self.host.ctl("get", "/shop/mode"), '"good"\n')
        return ended["release"]["reason"]

    def test_a_change_that_fails_or_crashes_is_withdrawn(self):
        for mode in "throw", "status", "crash":
            with self.subTest(mode):
                reason = self.withdrawn(mode, slow_ms=600_000)
                self.assertRegex(reason, r"^(\d+) of \1 requests with the change failed, and 0 of \d+ without it")
                self.assertEqual(self.pool.pages(100), {STABLE: 100})

    def test_a_change_that_hangs_is_withdrawn_while_its_requests_still_run(self):
        self.assertRegex(self.withdrawn("hang", slow_ms=2_000), "with the change (took longer than 2s|hang)")

    def test_a_change_that_fills_a_small_pool_is_withdrawn_without_enough_evidence(self):
        release = Release(self.host, "hang").start("100%", slow_ms=200)
        with Traffic([self.pool]):
            self.assertIn("requests with the change hang", release.wait_for("WITHDRAWN")["release"]["reason"])

    def test_the_share_is_the_ordered_one_and_every_request_is_counted_and_whole(self):
        release = Release(self.host, "better").start("10%", "100%", manual=True, slow_ms=600_000)
        pages = self.pool.pages(2_000)
        self.assertEqual(set(pages), {STABLE, release.candidates})
        # These are seven standard deviations.
        self.assertAlmostEqual(pages[release.candidates], 200, delta=94)
        for _ in range(20):
            self.pool.get("other")

        def counted():
            (step,) = release.call("status")["release"]["steps"]
            expected = [{"requests": str(pages[page])} for page in (STABLE, release.candidates)]
            self.assertEqual([step["stable"], step["canary"]], expected)

        eventually(counted)
        release.call("advance", step=1)
        self.assertEqual(self.pool.pages(50), {release.candidates: 50})
        release.call("withdraw")
        self.assertEqual(self.pool.pages(50), {STABLE: 50})

    def test_a_harmless_change_waits_for_traffic_and_is_then_published_as_one_change(self):
        cfgctl = [harness.BUILD / "cfgctl", f"--endpoints={self.host.socket}", "--timeout=60"]
        watch = self.world.spawn(*cfgctl, "--json", "watch", "--prefix", "/shop/", "--from-revision", "1")
        Release(self.host, "throw").start("50%").call("withdraw")
        release = Release(self.host, "better")
        limits = "--steps", "50%,100%", "--every", "0", "--min-requests", "20", "--slow", "10m"
        pipeline = self.world.spawn(*cfgctl, "release", "start", release.id, *limits, "--follow")
        eventually(lambda: "Waiting for traffic: 0 of the 20" in pipeline.log())
        with Traffic([self.pool]) as traffic:
            self.assertEqual(pipeline.wait(harness.PATIENCE_SECS), 0, pipeline.log())
        self.assertEqual(set(traffic.pages), {STABLE, release.candidates})
        published = int(release.wait_for("PUBLISHED")["revision"])
        eventually(lambda: watch.log().count("\n") == 3)
        changes = [(change["key"], change["revision"]) for change in map(json.loads, watch.log().splitlines())]
        self.assertEqual(changes[1:], [("/shop/mode", published), ("/shop/partner", published)])

    def test_the_requests_that_failed_while_the_store_was_down_count(self):
        release = Release(self.host, "throw").start("100%")
        self.host.kill()
        self.assertEqual(self.pool.pages(20), {None: 20})
        self.host.start()
        self.assertIn("20 of 20 requests", release.wait_for("WITHDRAWN")["release"]["reason"])
