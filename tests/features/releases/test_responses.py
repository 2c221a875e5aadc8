"""--compare-responses under php-fpm, with applications that send their errors with 200 or 302."""

import datetime
import itertools
from pathlib import Path

import harness
from harness import eventually
from features.releases.shop import Pool, Release, leader_of, wait_until_shown

PAGE = Path(__file__).resolve().parent / "responses.php"
PLAN = "--steps", "50%,100%", "--every", "0s", "--slow", "10m"
VISITORS = itertools.count()


def visit_until(pool, release, condition, queries=("", "about"), **fields):
    """Sends requests until the change set meets a condition, and returns the reason of its release."""

    def reached():
        for query in queries * 20:
            pool.respond(PAGE, query, HTTP_COOKIE=f"visitor={next(VISITORS)}", **fields)
        found = release.call("status")
        assert condition(found), found
        return found["release"]["reason"]

    return eventually(reached)


def state_is(state):
    return lambda found: found["state"] == state


class Responses(harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.world.store()
        cls.pool = Pool(cls.world, cls.host, workers=2)

    def propose(self, before, after):
        self.host.ctl("put", "/shop/mode", f'"{before}"')
        return Release(self.host, after)

    def run_to(self, state, release, *flags, **traffic):
        self.host.ctl("release", "start", release.id, *PLAN, *flags)
        return visit_until(self.pool, release, state_is(state), **traffic)

    def php(self, code):
        self.host.php(f"$c = new Cfgstore\\Client(); {code}")

    def test_error_pages_are_withdrawn(self):
        for before, after, expected, *flags in [
            ("200:5409", "200:634", "requests with the change got a body of 512 bytes to 768 bytes, and 0 of"),
            ("200:141607", "200:13260", "got a body of 12 KiB to 16 KiB"),
            ("200:9961", "200:608", "users with the change got a body of 512 bytes to 768 bytes", "--sticky"),
            ("200:50000", "302:0", "got a redirect"),
        ]:
            release = self.propose(before, after)
            self.assertIn(expected, self.run_to("WITHDRAWN", release, "--compare-responses", *flags))

    def test_the_size_is_that_before_compression(self):
        release, gzip = self.propose("200:141607", "200:40000"), {"HTTP_ACCEPT_ENCODING": "gzip"}
        self.assertIn("Content-Encoding: gzip", self.pool.respond(PAGE, "gzip", **gzip)[0])
        reason = self.run_to("WITHDRAWN", release, "--compare-responses", queries=("gzip",), **gzip)
        self.assertIn("32 KiB to 48 KiB", reason)

    def test_head_requests_have_a_status(self):
        reason = self.run_to("WITHDRAWN", self.propose("200:9", "403:9"), "--compare-responses", REQUEST_METHOD="HEAD")
        self.assertIn("the status 4xx", reason)

    def test_a_few_bytes_and_a_repair_are_published(self):
        for before in "200:16383", "500:0":
            release = self.propose(before, "200:16385")
            reason = self.run_to("PUBLISHED", release, "--compare-responses", queries=("",))
            self.assertNotIn("differ", reason)

    def test_without_the_option_the_status_warns_to_the_end(self):
        release = self.propose("200:5409", "200:634")
        self.run_to("PUBLISHED", release, queries=("",))
        self.assertIn("Warning: the responses differ", self.host.ctl("release", "status", release.id))

    def test_jobs_do_not_pass_for_responses(self):
        release = self.propose("200:1", "200:2")
        self.addCleanup(release.call, "withdraw")
        self.php(f"""$change = $c->changeSet({release.id});
            $change->release(['50%'], 0, minRequests: 5, slow: 600, compareResponses: true);
            for ($i = 0; $i < 200; $i++) {{ $c->beginRequest(); echo $c->get('/shop/mode'); $c->endRequest(); }}""")
        eventually(lambda: self.assertIn("responses to compare: 0 of", release.call("status")["release"]["reason"]))

    def test_a_rule_requires_the_comparison_or_a_reason(self):
        release = self.propose("200:634", "200:5409")
        self.php("$c->protect('/shop/', 0, compareResponses: true);")
        self.addCleanup(self.host.ctl, "protect", "remove", "/shop/")
        self.assertIn("needs a release that compares responses", self.host.ctl("protect", "list"))
        tomorrow = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
        start = "release", "start", release.id
        schedule = "change", "schedule", release.id, "--at", tomorrow.isoformat(timespec="seconds"), "--release"
        for command, expected in [
            (("change", "publish", release.id), "only through a release"),
            (start, "start it with --compare-responses"),
            (schedule, "start it with --compare-responses"),
            ((*start, "--expect-difference", " "), "start it with --compare-responses"),
            ((*start, "--compare-responses", "--steps", "hosts:50%,100%"), "needs a baseline"),
        ]:
            self.assertIn(expected, self.host.try_ctl(*command).stderr)
        self.assertIn('"compare_responses":true', self.host.ctl(*schedule, "--compare-responses", "--json"))
        flags = "--compare-responses", "--expect-difference", "Repairs the login"
        self.assertIn("as expected", self.run_to("PUBLISHED", release, *flags, queries=("",)))
        self.assertIn("Repairs the login", self.host.ctl("change", "show", release.id))


def test_a_new_leader_compares_too(world):
    cluster = world.cluster(3)
    cluster[0].ctl("put", "/shop/mode", '"200:5409"')
    pool = Pool(world, agent := world.agent(cluster), workers=1)
    release = Release(agent, "200:634").start("50%", compare_responses=True, slow_ms=600_000)
    wait_until_shown([agent], release.call("status")["revision"])
    leader_of(cluster).kill()
    assert "The responses differ" in visit_until(pool, release, state_is("WITHDRAWN"))
