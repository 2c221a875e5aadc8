"""Releases in each situation, under php-fpm."""


import harness
import pytest
from harness import eventually
from features.releases.shop import STABLE, Pool, Release
from features.situations import situations

# No request is slow on a busy machine.
PATIENT = {"slow_ms": 600_000}


def canary(release):
    counts = release.call("status")["release"]["steps"][-1]["canary"]
    return int(counts.get("requests", 0)), int(counts.get("failed", 0))


def wait_for_candidate(hosts, mode):
    """A preview is not counted."""
    code = "echo (new Cfgstore\\Client())->get('/shop/mode');"
    for host in hosts:
        eventually(lambda host=host: host.php(code, "cfgstore.release=canary") == mode)


def reason(release):
    return release.call("status")["release"]["reason"]


class Releases(situations.Row):
    def shop(self, **options):
        site = self.site(**options)
        site.ctl("put", "/shop/mode", '"good"')
        return site, *(Pool(self.world, host, workers=1) for host in site.hosts)

    def start(self, site, mode, *steps, **plan):
        release = Release(site.host, mode).start(*steps or ["100%"], **PATIENT, **plan)
        wait_for_candidate(site.hosts, mode)
        return release

    def assert_withdrawn(self, release, pool, text):
        self.assertIn(text, release.wait_for("WITHDRAWN")["release"]["reason"])
        eventually(lambda: self.assertEqual(pool.pages(3), {STABLE: 3}))

    def test_restart(self):
        """The release continues at the same step, and each request is counted once."""
        site, pool = self.shop(members=1, agents=1)
        release = self.start(site, "throw", manual=True)
        self.assertEqual(pool.pages(10), {None: 10})
        eventually(lambda: canary(release) == (10, 10))
        site.restart()
        self.assertEqual(pool.pages(9), {None: 9})
        eventually(lambda: canary(release) == (19, 19))
        pool.get()
        self.assert_withdrawn(release, pool, "20 of 20 requests")

    @pytest.mark.long
    def test_new_leader(self):
        """The canary analysis continues, and includes the requests from before the election."""
        site, pool = self.shop(members=3, agents=1)
        release = self.start(site, "throw")
        self.assertEqual(pool.pages(19), {None: 19})
        site.new_leader()
        pool.get()
        self.assert_withdrawn(release, pool, "20 of 20 requests")

    @pytest.mark.long
    def test_outage(self):
        """Hosts serve the old values after 30 s. Failures up to then are analysed afterwards, and can trigger a
        rollback.
        """
        site, pool = self.shop(members=3, agents=1)
        release = self.start(site, "throw", wait_ms=1_000, min_requests=1)
        site.begin_outage()
        self.assertEqual(pool.pages(20), {None: 20})
        eventually(lambda: self.assertEqual(pool.pages(3), {STABLE: 3}))
        site.end_outage()
        self.assert_withdrawn(release, pool, "requests with the change failed")

    def test_full_store(self):
        """Automatic and manual rollbacks still work. A step that has passed waits for free space, and the status says
        so.
        """
        site, pool = self.shop()
        harmful = self.start(site, "throw")
        others = []
        for key in "/a", "/b":
            others.append(site.ctl("put", key, "1", "--propose", "--comment", "why").split()[-1])
            site.ctl("release", "start", others[-1], "--steps", "100%", "--every", "0", "--min-requests", "1")
        site.fill()
        pool.pages(20)
        self.assert_withdrawn(harmful, pool, "20 of 20 requests")
        self.assertIn("withdrawn", site.ctl("release", "withdraw", others[0]))
        site.host.php("$c = new Cfgstore\\Client(); $c->beginRequest(); $c->get('/b'); $c->endRequest();")
        eventually(lambda: "the store is full" in site.ctl("release", "status", others[1]))
        site.free()
        eventually(lambda: "published" in site.ctl("release", "status", others[1]))

    @pytest.mark.long
    def test_restore(self):
        """A release in the backup is rolled back, and one that began later disappears. Hosts serve the old values."""
        site, pool = self.shop(members=1, agents=1)
        release = self.start(site, "better", manual=True)
        self.assertEqual(pool.get(), release.candidates)
        site.restore(site.backup())
        self.assert_withdrawn(release, pool, "restored from a backup")
        before, later = site.backup(), self.start(site, "later", manual=True)
        eventually(lambda: pool.get() == later.candidates)
        site.restore(before)
        eventually(lambda: self.assertEqual(pool.pages(3), {STABLE: 3}))
        site.host.ctl("put", "/shop/mode", '"free"')

    def test_cloned_host(self):
        """The clone reports only its own requests, which are added to the original's."""
        site, pool = self.shop(members=1, agents=1)
        release = self.start(site, "throw", manual=True)
        pool.pages(7)
        eventually(lambda: canary(release) == (7, 7))
        clone = Pool(self.world, site.clone(site.host), workers=1)
        wait_for_candidate(site.hosts, "throw")
        self.assertEqual(clone.pages(5), {None: 5})
        eventually(lambda: canary(release) == (12, 12))

    @pytest.mark.long
    def test_lost_host(self):
        """After 300 s, the release
        [continues](../troubleshooting/changes.md#a-canary-release-waits-for-a-lost-host),
        or is rolled back if the host had the new values. The status names the host and says what to do.
        """
        sites = []
        for ring in "ring=kept", "ring=lost":
            site = self.site(members=1)
            site.ctl("put", "/shop/mode", '"good"')
            kept, lost = (site.add_agent("--label", label) for label in ("ring=kept", "ring=lost"))
            pool, _ = (Pool(self.world, host, workers=1) for host in (kept, lost))

            def runs_php(site=site):
                return sum("pools" in host["report"] for host in site.leader.call("hosts/list", {})["hosts"]) == 2

            eventually(runs_php)
            release = self.start(site, "better", f"label:{ring}", wait_ms=0, min_requests=1)
            site.lose(lost)
            pool.get()
            sites.append((release, pool))
        for release, _ in sites:
            eventually(lambda release=release: "run `cfgctl release advance 1`" in reason(release))
        (spared, _), (suspect, pool) = sites
        eventually(lambda: spared.call("status")["state"] == "PUBLISHED", secs=300 + harness.PATIENCE_SECS)
        self.assert_withdrawn(suspect, pool, "possibly because of the change")
        suspect.host.ctl("put", "/shop/mode", '"free"')

    @pytest.mark.long
    def test_changed_permission(self):
        """A host that may no longer read a key loses its new value too, and is no longer counted in the release."""
        site, pool = self.shop(members=1, agents=1)
        site.enable_users({"shop": {"/shop/": "readwrite"}})
        release = self.start(site, "better", manual=True)
        eventually(lambda: pool.get() == release.candidates)
        release.host = site.leader
        eventually(lambda: release.call("status")["release"].get("hosts") == 1)
        site.revoke("shop", "/shop/")
        eventually(lambda: pool.get() != release.candidates)
        self.assertNotIn("hosts", release.call("status")["release"])
        site.grant("shop", "/shop/")
        eventually(lambda: pool.get() == release.candidates)
