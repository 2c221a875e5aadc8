"""Change sets with a set time in each situation. `author` proposes and schedules, and `lead` approves."""

import datetime
import json
import time

import harness
import pytest
from compat.workspace import Receiver

from features.situations import situations
from features.situations.test_change_sets_and_protection import KEY, PROTECTED, login

INVALID, CONFLICT = 2, 4


def at(secs):
    return datetime.datetime.fromtimestamp(secs, datetime.timezone(datetime.timedelta(hours=5))).isoformat()


def propose(host, key=KEY, value=1):
    output = host.ctl(*login("author"), "--json", "put", key, value, "--propose", "--comment", "why")
    number = json.loads(output)["change_set"]
    host.ctl(*login("lead"), "change", "approve", number)
    return number


def schedule(host, number, secs, *options):
    return host.try_ctl(*login("author"), "change", "schedule", number, "--at", at(secs), "--yes", *options)


def show(host, number):
    return json.loads(host.ctl("--json", "change", "show", number))


def ended(site, number):
    """Waits until the time is gone, and returns the last step."""
    harness.eventually(lambda: show(site.members[0], number)["schedule"] is None, "the set time")
    return show(site.members[0], number)["reviews"][-1]


class SetTimes(situations.Row):
    def team(self, **options):
        site = self.site(**options)
        site.ctl("put", KEY, "0")
        site.enable_users({"author": {"/shop/": "readwrite"}, "lead": {"/shop/": "read"}})
        site.ctl("protect", "set", "/shop/", "--approvals", 1, "--role", "lead")
        site.receiver = Receiver(self.world, 204)
        site.ctl("notify", "set", "keys", "--prefix", "/shop/", "--webhook", site.receiver.url)
        return site

    def scheduled(self, meanwhile=lambda site: None, options=(), keys=(KEY,), **site_options):
        """Returns a site with a change set for each key, whose time has not come before the end of `meanwhile`.

        Nobody can stop the members' clock, so a machine that is too slow for that gets a new site with a later time.
        """
        for ahead_secs in (2, 6, 20, 60, 180):
            site = self.team(**site_options)
            numbers = [propose(site.host, key) for key in keys]
            site.due = time.time() + ahead_secs
            results = [schedule(site.host, number, site.due, *options) for number in numbers]
            failure = next((done.stderr for done in results if done.returncode), None)
            try:
                self.assertIsNone(failure)
                meanwhile(site)
            except AssertionError:
                if time.time() < site.due:
                    raise
            if time.time() < site.due:
                return site
            site.members.kill()
        raise AssertionError(f"the time always came first: {failure}")

    def assert_written(self, site, times, key=KEY):
        self.assertEqual(json.loads(site.ctl("--json", "get", key))["version"], 1 + times)

    def assert_published(self, site):
        step = ended(site, 1)
        self.assertEqual([step["kind"], step["author"]["name"]], ["published", "author"])
        self.assertGreaterEqual(step["time_unix_ms"], int(site.due * 1000))
        self.assert_written(site, 1)

    def assert_missed(self, site, reason, number=1):
        step = ended(site, number)
        self.assertEqual(step["kind"], "missed")
        self.assertIn(reason, step["comment"])
        self.assertEqual(show(site.host, number)["state"], "open")

        def notified():
            events = (json.loads(body).get("event") or {} for _, body in site.receiver.requests)
            return [(event.get("kind"), event.get("change_set"), event.get("comment")) for event in events]

        harness.eventually(lambda: ("missed", number, step["comment"]) in notified(), "the notification")

    def test_scheduling_makes_the_checks_of_a_publication(self):
        site, later = self.team(), int(time.time()) + 3600
        host = site.host
        host.ctl(*login("author"), "put", KEY, 1, "--propose", "--comment", "why")
        self.assertEqual(schedule(host, 1, later).returncode, PROTECTED)
        host.ctl(*login("lead"), "change", "approve", 1)
        for secs, options, message in [
            (later - 7200, (), "that time has passed"),
            (later + 400 * 86400, (), "check its year"),
            (later, ("--grace", "0s"), "between 1 s and 24 h"),
            (later, ("--steps", "10%"), "--release"),
            (later, ("--release", "--steps", "many"), "many"),
        ]:
            done = schedule(host, 1, secs, *options)
            self.assertEqual(done.returncode, INVALID, done.stderr)
            self.assertIn(message, done.stderr)
        self.assertIn("with its zone", host.try_ctl("change", "schedule", 1, "--at", "2099-01-01T02:00").stderr)
        refused = host.try_ctl(*login("lead"), "change", "schedule", 1, "--at", at(later))
        self.assertIn("permission to write", refused.stderr)
        request = {"id": 1, "schedule": {"at_unix_ms": later * 1000}}
        narrowed = host.request("POST", "/v3/changesets/schedule", request, {"cfgstore-roles": "author"})
        self.assertEqual(narrowed.status, 403)

        for secs in later, later, later + 60:
            self.assertIn("to be published at", schedule(host, 1, secs).stdout)
        self.assertEqual(show(host, 1)["schedule"]["time_unix_ms"], (later + 60) * 1000)
        self.assertNotIn("scheduler", host.call("changesets/get", {"id": 1})["change_set"])
        for _ in range(2):
            host.ctl(*login("lead"), "change", "unschedule", 1, "--comment", "not tonight")
        kinds = [step["kind"] for step in show(host, 1)["reviews"]]
        self.assertEqual(kinds, ["approved", "scheduled", "scheduled", "unscheduled"])

        schedule(host, 1, later)
        other = propose(host, value=2)
        host.ctl(*login("author"), "change", "publish", 1)
        self.assertIsNone(show(host, 1)["schedule"])
        self.assertIn("was published", host.try_ctl("change", "unschedule", 1).stderr)
        host.ctl(*login("author"), "change", "publish", propose(host, value=3))
        self.assertEqual(schedule(host, other, later).returncode, CONFLICT)

    def test_a_release_starts_at_its_time(self):
        site = self.scheduled(options=("--release", "--steps", "10%,100%", "--manual"))
        step = ended(site, 1)
        self.assertEqual([step["kind"], step["author"]["name"], step["comment"]], ["released", "author", "10%, 100%"])
        self.assertTrue(show(site.host, 1)["release"]["plan"]["manual"])
        self.assert_written(site, 0)

    def test_conflicts_schemas_and_cancellations_count_at_the_time(self):
        schema = self.world.dir / "schema.json"
        schema.write_text('{"type": "string"}')

        def meanwhile(site):
            site.ctl("schema", "bind", "/shop/typed", schema)
            site.ctl("change", "unschedule", 4)
            site.host.ctl(*login("author"), "change", "publish", propose(site.host, "/shop/edited", 2), "--yes")

        site = self.scheduled(meanwhile, keys=(KEY, "/shop/edited", "/shop/typed", "/shop/called-off"))
        self.assert_published(site)
        self.assert_missed(site, "changed since revision", 2)
        self.assert_missed(site, "A schema refuses a value", 3)
        self.assertEqual(site.ctl("get", "--prefix", "--keys-only", "/shop/").split(), sorted([KEY, "/shop/edited"]))
        self.assertIn("missed its schedule", site.ctl("change", "list"))

    def test_restart(self):
        """The schedule is kept. A change that falls due while the store is down is published on start-up, within the
        grace period.
        """
        site = self.scheduled(lambda site: site.members.kill())
        harness.eventually(lambda: time.time() > site.due)
        site.members.start()
        self.assert_published(site)

    def test_new_leader(self):
        """The change is published exactly once, even if the leader dies at the scheduled time."""
        site = self.scheduled(members=3)
        leader = site.leader
        time.sleep(max(0, site.due - time.time()))
        leader.kill()
        leader.start()
        site.wait_until_served()
        self.assert_published(site)

    @pytest.mark.long
    def test_outage(self):
        """If the outage outlasts the grace period, the schedule is cancelled, and no key changes."""
        site = self.scheduled(lambda site: site.begin_outage(), options=("--grace", "2s"), members=3)
        harness.eventually(lambda: time.time() > site.due + 3)
        site.end_outage()
        self.assert_missed(site, "within the grace")
        self.assert_written(site, 0)

    def test_full_store(self):
        """The change is not published, and is reported as missed. You can still cancel a schedule."""

        def meanwhile(site):
            site.fill()
            site.ctl(*login("lead"), "change", "unschedule", 2)

        site = self.scheduled(meanwhile, keys=(KEY, "/shop/other"), quota_bytes=100_000)
        self.assert_missed(site, "The store is full")
        self.assert_written(site, 0)
        self.assertEqual(ended(site, 2)["kind"], "unscheduled")

    def test_restore(self):
        """All schedules in the backup are cancelled, so no change is published twice or after you cancelled it."""
        backups = []
        site = self.scheduled(lambda site: backups.append(site.backup()))
        self.assert_published(site)
        site.restore(backups[-1])
        self.assert_missed(site, "restored from a backup")
        self.assert_written(site, 0)

    test_cloned_host = situations.does_not_apply("Only the leader publishes scheduled changes.")

    @pytest.mark.long
    def test_lost_host(self):
        """The change is published even if the host that scheduled it is gone."""
        self.assert_published(self.scheduled(lambda site: site.lose(site.host), members=1, agents=1))

    def test_changed_permission(self):
        """The permissions and approvals at the scheduled time apply. A new user does not inherit the schedules of a
        deleted user with the same name.
        """

        def recreate_author(site):
            site.ctl("user", "delete", "author")
            site.ctl("user", "add", "author", stdin="author-password\n")
            site.ctl("user", "grant-role", "author", "author")

        changes = {
            "permission to write": lambda site: site.grant("author", "/shop/", "read"),
            "0 of 1 approvals": lambda site: site.ctl("user", "revoke-role", "lead", "lead"),
            "has lost the user": recreate_author,
        }
        for reason, site in [(reason, self.scheduled(change)) for reason, change in changes.items()]:
            self.assert_missed(site, reason)
            self.assert_written(site, 0)
