"""A sale with a start and an end in each situation. `author` proposes and schedules it, and `lead` approves."""

import json
import time

import harness
import pytest
from compat.workspace import Receiver

from features.situations import situations
from features.situations.test_change_sets_and_protection import login
from features.situations.test_set_times import at, show

KEY, USUAL, SALE = "/shop/prices", {"fee": 5, "tax": 19}, {"fee": 0, "tax": 19}
AUTHOR, LEAD = login("author"), login("lead")


class TooSlow(Exception):
    """Nobody can stop the members' clock, so a machine that is too slow gets a new site with later times."""


def by(secs, action):
    try:
        action()
    except AssertionError:
        if time.time() < secs:
            raise
    if time.time() >= secs:
        raise TooSlow


def wait_until(secs):
    time.sleep(max(0, secs - time.time()))


def steps(site, number=1):
    return [step["kind"] for step in show(site.members[0], number)["reviews"]]


def reached(site, kind, number=1):
    """Waits for a step, and returns it."""
    harness.eventually(lambda: kind in steps(site, number), f"the step {kind}")
    return next(step for step in show(site.members[0], number)["reviews"] if step["kind"] == kind)


def value(site, key=KEY):
    return json.loads(site.ctl("get", key))


def notified(site, kind):
    def comments():
        events = (json.loads(body).get("event") or {} for _, body in site.receiver.requests)
        return [event["comment"] for event in events if event.get("kind") == kind]

    return harness.eventually(comments, f"the notification {kind}")[0]


class ScheduledEnds(situations.Row):
    def team(self, protects=True, **options):
        site = self.site(**options)
        site.ctl("put", KEY, json.dumps(USUAL))
        site.enable_users({"author": {"/shop/": "readwrite"}, "lead": {"/shop/": "read"}})
        if protects:
            site.ctl("protect", "set", "/shop/", "--approvals", 1, "--role", "lead")
        site.protects, site.receiver = protects, Receiver(self.world, 204)
        site.ctl("notify", "set", "keys", "--prefix", "/shop/", "--webhook", site.receiver.url)
        site.host.ctl(*AUTHOR, "set", f"{KEY}.fee", 0, "--propose", "--comment", "Sale")
        return site

    def patiently(self, prepare, **options):
        """Returns a site on which `prepare` was quick enough. It gets the site, and the seconds for each phase."""
        for secs in (1.5, 5, 20, 60):
            site = self.team(**options)
            try:
                prepare(site, secs)
                return site
            except TooSlow:
                site.members.kill()
        raise AssertionError("the time always came first")

    def sale(self, before=lambda site: None, during=None, length=1, **options):
        def prepare(site, secs):
            site.start = time.time() + secs
            site.end = site.start + length * secs

            def schedule():
                site.host.ctl(*AUTHOR, "change", "schedule", 1, "--at", at(site.start), "--until", at(site.end))
                if site.protects:
                    site.host.ctl(*LEAD, "change", "approve", 1, "--yes")
                before(site)

            def run():
                wait_until(site.start)
                if getattr(site, "down", None):
                    wait_until(site.start + 1)
                    site.end_outage()
                harness.eventually(lambda: time.time() > site.end or "published" in steps(site))
                self.assertEqual(value(site), SALE)
                during(site)

            by(site.start, schedule)
            if during:
                by(site.end, run)

        return self.patiently(prepare, **options)

    def assert_ran_once(self, site):
        self.assertGreaterEqual(reached(site, "ended")["time_unix_ms"], int(site.end * 1000))
        self.assertGreaterEqual(reached(site, "published")["time_unix_ms"], int(site.start * 1000))
        self.assertEqual([kind for kind in steps(site) if kind != "missed"][-3:], ["approved", "published", "ended"])
        self.assertEqual((value(site), json.loads(site.ctl("--json", "get", KEY))["version"]), (USUAL, 3))

    def test_approvals_cover_the_start_and_the_end(self):
        site, later = self.team(), int(time.time()) + 3600
        host, times = site.host, ("--at", at(later), "--until", at(later + 60))

        def refusal(*arguments):
            done = host.try_ctl(*arguments)
            self.assertNotEqual(done.returncode, 0, done.stdout)
            return done.stderr

        host.ctl(*LEAD, "change", "approve", 1)
        no_duration = "--at", at(later), "--until", at(later)
        self.assertIn("after the start", refusal("change", "schedule", 1, "--yes", *no_duration))
        self.assertIn("cannot be used with", refusal("change", "schedule", 1, *times, "--release"))
        done = host.try_ctl(*AUTHOR, "change", "schedule", 1, *times, "--yes")
        self.assertIn("needs new ones", done.stderr)
        self.assertIn("needs approval", done.stdout)
        site.grant("lead", "/shop/")
        self.assertIn("only its author", refusal(*LEAD, "change", "schedule", 1, "--at", at(later), "--merge"))
        token = host.call("auth/authenticate", {"name": "lead", "password": "lead-password"})["token"]
        approval = {"id": 1, "verdict": "APPROVE"}
        unseen = host.request("POST", "/v3/changesets/review", approval, {"Authorization": token})
        self.assertIn("not the one that you saw", unseen.text)
        for mode in (), ("--json",):
            done = host.try_ctl(*LEAD, *mode, "change", "approve", 1)
            self.assertEqual(done.returncode, 2)
            self.assertRegex(done.stdout + done.stderr, "(?s)and restores them at .* add --yes")
        self.assertIn("not the one that you saw", refusal(*LEAD, "change", "approve", 1, "--at", at(later)))
        host.ctl(*LEAD, "change", "approve", 1, *times)
        self.assertIn("hold from", refusal(*AUTHOR, "change", "publish", 1))
        self.assertIn("a release would lose", refusal(*AUTHOR, "release", "start", 1))
        self.assertIn("would lose", refusal(*AUTHOR, "change", "schedule", 1, "--at", at(later)))
        self.assertIn("approved, until", host.ctl(*AUTHOR, "change", "unschedule", 1))
        self.assertIn("approved, to be", host.ctl(*AUTHOR, "change", "schedule", 1, *times))

        site.ctl("change", "publish", 1, "--emergency", "Start now")
        self.assertIn(", until", site.ctl("change", "list"))
        self.assertIn("only root", refusal(*AUTHOR, "change", "unschedule", 1, "--end"))
        self.assertIn("was published", refusal("change", "unschedule", 1))
        self.assertIn("for its end", refusal("change", "erase", 1))
        self.assertIn("change set 2: open, needs approval", host.ctl(*AUTHOR, "change", "revert", 1))
        self.assertEqual(value(site), SALE)
        host.ctl(*LEAD, "change", "approve", 2)
        host.ctl(*AUTHOR, "change", "publish", 2)
        self.assertIn("without its end", refusal("change", "revert", 2))
        self.assertEqual(reached(site, "ended")["comment"], "Change set 2 reverted it.")
        self.assertEqual(value(site), USUAL)

    def test_later_edits_survive_the_start_the_end_and_a_revert(self):
        folder = self.world.dir / "files"
        folder.mkdir()
        for name, content in {"prices": {"fee": 0, "tax": 0}, "banner": "Sale"}.items():
            (folder / f"{name}.json").write_text(json.dumps(content))

        def prepare(site, secs):
            site.ctl("put", "/shop/old", "plain text")
            site.ctl("apply", "-f", folder, "--prefix=/shop/", "--prune", "--overwrite", "--propose", "--comment=All")
            end = time.time() + 2 * secs

            def run():
                site.ctl("change", "schedule", 2, "--at", at(end - secs), "--until", at(end))
                self.assertIn("the same field", site.leader.try_ctl("set", f"{KEY}.before", 1).stderr)
                site.ctl("change", "publish", 2)
                self.assertEqual(value(site), {"fee": 0, "tax": 0, "before": 1})
                site.ctl("set", f"{KEY}.tax", 7)

            by(end, run)

        site = self.patiently(prepare, protects=False)
        self.assertIn("/shop/prices.tax", notified(site, "conflict"))
        self.assertEqual(value(site), {"fee": 5, "tax": 7, "before": 1})
        self.assertEqual(site.ctl("get", "--prefix", "--keys-only", "/shop/").split(), ["/shop/old", KEY])
        self.assertEqual(site.ctl("get", "/shop/old").strip(), "plain text")
        self.assertIn("nothing of change set 2 is left", site.leader.try_ctl("change", "revert", 2).stderr)

        site.ctl("put", KEY, '{"fee": 6, "tax": 8, "before": 1}', "--propose", "--comment", "Dearer")
        site.ctl("change", "publish", 3)
        site.ctl("put", KEY, '{"fee": 6, "tax": 9, "before": 2}')
        self.assertIn("fee: 6 → 5", site.ctl("change", "revert", 3, "--dry-run"))
        done = site.leader.try_ctl("change", "revert", 3)
        self.assertIn("change set 4: published", done.stdout)
        self.assertIn("/shop/prices.tax", done.stderr)
        self.assertEqual(value(site), {"fee": 5, "tax": 9, "before": 2})

    def test_steps_run_in_order_and_respect_the_kill_switch(self):
        flag = "/shop/flags/checkout"

        def prepare(site, secs):
            site.ctl("flag", "init", flag, "--share", "10%")
            for share in "25%", "50%", "100%":
                site.ctl("flag", "set", flag, "--share", share, "--propose", "--comment", share)
            start = time.time() + secs

            def schedule():
                for number, ahead_secs in (2, 0), (3, 0.1), (4, 3600):
                    site.ctl("change", "schedule", number, "--at", at(start + ahead_secs), "--merge")
                site.ctl("flag", "set", flag, "--off")

            by(start, schedule)

        site = self.patiently(prepare, protects=False)
        reached(site, "published", 3)
        self.assertRegex(site.ctl("flag", "list", "/shop/"), "off.*50%")
        self.assertEqual(show(site.host, 4)["conflicts"], 0)
        site.ctl("flag", "set", flag, "--share", "5%")
        self.assertIn("in conflict", site.ctl("change", "list").splitlines()[0])

    def test_collisions_are_announced(self):
        site, later = self.team(protects=False), int(time.time()) + 3600
        host = site.host

        def said(*arguments):
            return host.try_ctl(*arguments, "--yes").stderr

        host.ctl("set", f"{KEY}.fee", 1, "--propose", "--comment", "Second")
        self.assertEqual(said("change", "schedule", 1, "--at", at(later)), "")
        self.assertIn("the later one will fail", said("change", "schedule", 2, "--at", at(later + 60)))
        host.ctl("change", "unschedule", 2)
        host.ctl("change", "schedule", 1, "--at", at(later), "--until", at(later + 600))
        self.assertIn("during that time", said("change", "schedule", 2, "--at", at(later + 60), "--merge"))
        self.assertEqual(said("change", "schedule", 2, "--at", at(later + 600), "--until", at(later + 900)), "")
        host.ctl("change", "publish", 1)
        self.assertEqual(show(host, 2)["conflicts"], 0)
        self.assertIn("during that time", said("change", "publish", 2))
        host.ctl("change", "unschedule", 1, "--end")
        self.assertEqual([show(host, 1)["awaits_end"], value(site)], [False, SALE])

        for tax in 7, 8:
            host.ctl("set", f"{KEY}.tax", tax, "--propose", "--comment", "Tax")
        host.ctl("change", "schedule", 3, "--at", at(later))
        self.assertIn("Change set 3 is scheduled", said("change", "publish", 4))
        self.assertIn("change set 3 is scheduled to change /shop/prices", said("set", f"{KEY}.other", 1))

    def test_a_running_sale_hides_no_field_and_keeps_its_end(self):
        site, later = self.team(), int(time.time()) + 3600
        site.ctl("put", KEY, json.dumps(SALE | {"banner": 1}), "--propose", "--comment", "For good")
        site.ctl("change", "schedule", 1, "--at", at(later), "--until", at(later + 600))
        site.host.ctl(*LEAD, "change", "approve", 1, "--yes")
        site.ctl("change", "publish", 1, "--emergency", "Start now")
        done = site.leader.try_ctl("change", "schedule", 2, "--at", at(later + 60), "--merge")
        self.assertIn("during that time", done.stderr)
        site.ctl("change", "schedule", 2, "--at", at(later + 600), "--merge")
        self.assertIn("fee: 5 → 0", site.ctl("change", "show", 2))

        site.ctl("set", f"{KEY}.tax", 7, "--propose", "--comment", "Tax")
        done = site.leader.try_ctl("release", "start", 3, "--manual")
        self.assertIn("would block the end of change set 1", done.stderr)

        revision = show(site.host, 1)["revision"]
        site.ctl("user", "delete", "lead")
        site.ctl("user", "add", "lead", "--no-password")
        self.assertEqual(show(site.host, 1)["revision"], revision)

    def begin(self, site, number):
        later = int(time.time()) + 3600
        site.ctl("change", "schedule", number, "--at", at(later), "--until", at(later + 600))
        site.ctl("change", "publish", number, "--emergency", "Start now")
        return later + 600

    def test_a_start_that_no_reviewer_saw_waits_for_another_approval(self):
        def emergency(site):
            site.ctl("set", f"{KEY}.tax", 7, "--propose", "--comment", "Tax")
            self.assertIn("held back", site.leader.try_ctl("change", "publish", 2, "--emergency", "Now").stderr)

        site = self.sale(emergency, length=1000)
        self.assertIn("reviewers have not seen", notified(site, "missed"))
        self.assertIn("held back", site.ctl("change", "list"))
        self.assertEqual(site.host.try_ctl(*AUTHOR, "change", "publish", 1).returncode, 9)
        seen = show(site.host, 1)["timelines_digest"]
        site.ctl("set", f"{KEY}.tax", 8, "--propose", "--comment", "Tax")
        site.ctl("change", "publish", 3, "--emergency", "Now")
        approve = (*LEAD, "change", "approve", 1, "--yes")
        self.assertIn("not those that you saw", site.host.try_ctl(*approve, "--values", seen).stderr)
        self.assertIn('{"fee":0,"tax":8}', site.host.try_ctl(*approve).stderr)
        reached(site, "published")
        self.assertEqual(value(site), {"fee": 0, "tax": 8})
        self.assertEqual(show(site.host, 1)["as_proposed"][0]["after"], SALE)

    def test_an_approval_without_its_values_covers_merged_fields_but_no_other_audience(self):
        site, flag, start = self.team(), "/shop/flags/prices", ("--at", at(int(time.time()) + 3600))
        site.ctl("set", f"{KEY}.tax", 7, "--propose", "--comment", "Tax")
        site.ctl("flag", "init", flag, "--add-user", "staff", "--off", "--propose", "--comment", "New")
        site.ctl("change", "publish", 3, "--emergency", "Now")
        site.ctl("flag", "set", flag, "--percentage", "100%", "--propose", "--comment", "Stays off")
        site.ctl("flag", "enable", flag, "--propose", "--comment", "For staff")
        for number, state in (1, "approved"), (2, "approved"), (4, "approved"), (5, "held back"):
            site.ctl("change", "schedule", number, *start, "--merge")
            self.assertIn(state, site.host.ctl(*LEAD, "change", "approve", number, *start))
        values = ("--values", show(site.host, 5)["timelines_digest"])
        self.assertIn("approved", site.host.ctl(*LEAD, "change", "approve", 5, *start, *values))

    def test_two_amendments_cannot_reorder_their_ends_unseen(self):
        site = self.team()
        end = self.begin(site, 1)
        site.ctl("set", f"{KEY}.tax", 7, "--propose", "--comment", "Tax")
        self.begin(site, 2)
        for running, amendment, later in (1, 3, 200), (2, 4, 100):
            site.ctl("change", "extend", running, "--until", at(end + later))
            site.host.ctl(*LEAD, "change", "approve", amendment, "--yes")
        site.ctl("change", "publish", 4)
        self.assertEqual(site.leader.try_ctl("change", "publish", 3).returncode, 9)
        site.host.ctl(*LEAD, "change", "approve", 3, "--yes")
        site.ctl("change", "publish", 3)

    def test_a_copy_or_revert_names_the_sale_whose_price_it_keeps(self):
        site = self.team(protects=False)
        site.ctl("put", KEY, '{"fee":0,"tax":0}', "--propose", "--comment", "Free")
        self.begin(site, 2)
        self.assertIn("change set 2 has set it", site.leader.try_ctl("cp", KEY, "/copy").stderr)
        site.ctl("set", f"{KEY}.fee", 6, "--propose", "--comment", "Dearer")
        site.ctl("change", "publish", 3)
        site.ctl("change", "revert", 2)
        self.assertIn("change set 2 has set it", site.leader.try_ctl("change", "revert", 3).stderr)

    def test_a_repeated_edit_of_a_flag_is_no_kill_switch(self):
        site, flag = self.team(protects=False), "/shop/flags/f"
        site.ctl("flag", "init", flag, "--percentage", "50%")
        site.ctl("flag", "disable", flag, "--propose", "--comment", "Maintenance")
        self.begin(site, 2)
        site.ctl("flag", "set", flag, "--percentage", "50%")
        site.ctl("change", "revert", 2)
        self.assertIn("ENABLED", site.ctl("get", flag))

    def test_a_running_sale_is_amended_and_extended(self):
        site = self.team()
        host, end = site.host, self.begin(site, 1)
        done = host.try_ctl(*AUTHOR, "set", f"{KEY}.fee", 1, "--propose", "--comment", "Not free")
        self.assertRegex(done.stderr, 'change set 1 ends .*"fee":1')
        self.assertRegex(host.try_ctl(*AUTHOR, "change", "amend", 1, "--with", 2).stderr, 'set 3 ends.*"fee":5')
        self.assertEqual(host.try_ctl(*AUTHOR, "change", "publish", 3).returncode, 9)
        host.ctl(*LEAD, "change", "approve", 3, "--yes")
        host.ctl(*AUTHOR, "change", "publish", 3)
        self.assertEqual([value(site)["fee"], steps(site)[-1], steps(site, 2)], [1, "ended", ["discarded"]])

        site.ctl("protect", "remove", "/shop/")
        site.ctl("set", f"{KEY}.fee", 1, "--propose", "--comment", "The same again")
        times = ("--at", at(end + 60), "--until", at(end + 90))
        self.assertRegex(site.ctl("change", "schedule", 4, *times, "--from-permanent"), 'set 4 starts.*"fee":1')
        self.assertIn("during that time", host.try_ctl("change", "extend", 3, "--until", at(end + 61)).stderr)
        self.assertIn("change set 5: published", site.ctl("change", "extend", 3, "--until", at(end + 60)))
        site.ctl("change", "revert", 5)
        self.assertEqual(value(site), USUAL)

    def test_only_a_kill_switch_keeps_a_flag_off_after_its_end(self):
        site, flag = self.team(protects=False), "/shop/flags/payments"
        site.ctl("flag", "init", flag, "--percentage", "50%")
        site.ctl("flag", "disable", flag, "--propose", "--comment", "Maintenance")
        self.begin(site, 2)
        for command, outcome in [
            (("flag", "set", flag, "--add-user", "one"), "ends: on"),
            (("set", f"{flag}.metadata", "{}"), "ends: on"),
            (("flag", "disable", flag), "stays off"),
            (("flag", "set", flag, "--add-user", "two"), "stays off"),
        ]:
            self.assertIn(outcome, site.leader.try_ctl(*command).stderr)
        self.assertEqual([line.split()[0] for line in site.ctl("change", "list", flag).splitlines()], ["2"])

    def test_a_promotion_and_a_rollback_name_the_sale_that_they_copy(self):
        site = self.team(protects=False)
        self.begin(site, 1)
        self.assertIn("change set 1", site.leader.try_ctl("promote", "/shop/", "/other/", "--dry-run").stderr)
        site.ctl("change", "revert", 1)
        reached(site, "ended")
        revision = show(site.host, 1)["revision"]
        self.assertIn("change set 1", site.leader.try_ctl("rollback", KEY, "--to", revision).stderr)
        self.assertEqual(site.leader.try_ctl("rollback", KEY, "--to", revision - 1).stderr, "")

    def test_a_revert_names_the_sale_that_holds_its_field(self):
        site, later = self.team(protects=False), int(time.time()) + 3600
        site.ctl("change", "publish", 1)
        site.ctl("set", f"{KEY}.fee", 1, "--propose", "--comment", "Sale")
        site.ctl("change", "schedule", 2, "--at", at(later), "--until", at(later + 600))
        site.ctl("change", "publish", 2)
        self.assertIn("Change set 2 is only temporary", site.leader.try_ctl("change", "revert", 1).stderr)

    def test_the_end_restores_a_field_that_was_set_ahead_of_the_start(self):
        site = self.sale(lambda site: site.ctl("set", f"{KEY}.fee", 0), protects=False)
        reached(site, "ended")
        self.assertEqual(value(site), USUAL)

    def test_a_step_replaces_only_a_simple_value_of_the_same_author(self):
        site, later = self.team(protects=False), int(time.time()) + 3600
        host, keyring = site.host, ("--keyring", self.world.dir / "keyring.json")
        site.ctl(*keyring, "keys", "new", "--pattern", "/shop/secret")
        site.ctl(*keyring, "put", "/shop/secret", '{"a": 1, "b": 1}')
        site.ctl("put", "/shop/countries", '{"list": ["DE"]}')
        site.ctl("flag", "init", "/shop/flags/new", "--share", "10%")
        flag, number = ("flag", "set", "/shop/flags/new"), 1
        for first, second, fails in [
            ((*AUTHOR, "set", f"{KEY}.tax", 7), ("set", f"{KEY}.tax", 8), True),
            (("set", f"{KEY}.fee", 1), ("set", f"{KEY}.fee", 2), False),
            (("set", "/shop/countries.list", '["DE","FR"]'), ("set", "/shop/countries.list", '["DE","IT"]'), True),
            ((*flag, "--add-user", "one"), (*flag, "--share", "50%"), True),
            ((*keyring, "set", "/shop/secret.a", 2), (*keyring, "set", "/shop/secret.b", 2), True),
        ]:
            for change in first, second:
                number += 1
                host.ctl(*change, "--propose", "--comment", "Step")
                done = host.try_ctl("change", "schedule", number, "--at", at(later + number), "--merge", "--yes")
            self.assertIn("will fail" if fails else "will replace", done.stderr)
            host.ctl("change", "publish", number - 1, "--yes")
            self.assertEqual(show(host, number)["conflicts"], int(fails), second)

    def test_other_keys_do_not_displace_an_earlier_step(self):
        site, later = self.site(), int(time.time()) + 3600
        site.ctl("put", KEY, 1)
        # Their keys begin with that of the steps, which makes them neighbours.
        changes = [(KEY, 3), (KEY, 2), *((f"{KEY}{number}", 1) for number in range(16))]
        for number, change in enumerate(changes, 1):
            site.ctl("put", *change, "--propose", "--comment", "Step")
            site.ctl("change", "schedule", number, "--at", at(later + (number == 1)), "--merge", "--yes")
            if number > 1:
                site.ctl("change", "publish", number)
        site.ctl("change", "publish", 1)
        self.assertEqual(value(site), 3)

    def test_a_pending_end_keeps_its_key_in_the_keyring(self):
        site, later = self.team(protects=False), time.time() + 3600
        keyring = ("--keyring", self.world.dir / "keyring.json")
        site.ctl(*keyring, "keys", "new", "--pattern", "/secret/*")
        site.ctl(*keyring, "put", "/secret/code", '"usual"')
        old = json.loads(site.ctl("get", "/secret/code"))["$sealed"].split(".")[1]
        site.ctl(*keyring, "keys", "add", "--id", "new")
        site.ctl(*keyring, "keys", "rotate", "--id", "new")
        site.ctl(*keyring, "put", "/secret/code", '"sale"', "--propose", "--comment", "Code")
        site.ctl("change", "schedule", 2, "--at", at(later), "--until", at(later + 60))
        site.ctl("change", "publish", 2)
        self.assertIn("wait for its end", site.leader.try_ctl(*keyring, "keys", "drop", old).stderr)
        self.assertIn(f"sealed with the key {old}", site.leader.try_ctl("change", "revert", 2).stderr)
        self.assertEqual(json.loads(site.ctl(*keyring, "get", "/secret/code")), "usual")
        site.ctl("put", KEY, '{"$sealed":"v1.one.AA.AA"}', "--propose", "--comment", "Encrypt it")
        site.ctl("change", "publish", 4)
        self.assertIn("with plaintext", site.leader.try_ctl("change", "revert", 4, "--dry-run").stderr)

    @pytest.mark.long
    def test_a_schema_and_a_new_rule_delay_the_end(self):
        schema = self.world.dir / "schema.json"
        schema.write_text('{"properties": {"fee": {"maximum": 1}}}')

        for reason, block, unblock in [
            ("A schema", lambda site: site.ctl("schema", "bind", KEY, schema), ("schema", "unbind", KEY)),
            (
                "0 of 1 approvals",
                lambda site: site.ctl("protect", "set", "/shop/", "--approvals", 1, "--role", "lead"),
                ("protect", "remove", "/shop/"),
            ),
        ]:
            site = self.sale(during=block, protects=False)
            self.assertIn(reason, notified(site, "missed"))
            self.assertIn("end delayed", site.ctl("change", "list"))
            self.assertEqual(value(site), SALE)
            site.ctl(*unblock)
            reached(site, "ended")
            self.assertEqual((value(site), steps(site).count("missed")), (USUAL, 1))

    def test_a_sale_that_was_missed_entirely_never_starts(self):
        site = self.sale(lambda site: site.members.kill(), length=0.2)
        wait_until(site.end)
        site.members.start()
        self.assertIn("never started", notified(site, "missed"))
        self.assertIn("has passed", site.host.try_ctl(*AUTHOR, "change", "publish", 1).stderr)
        self.assertEqual(json.loads(site.ctl("--json", "get", KEY))["version"], 1)

    def test_restart(self):
        """The start and the end stay scheduled. An end that falls due while the store is down runs on start-up."""
        site = self.sale(lambda site: site.restart(), lambda site: site.members.kill())
        wait_until(site.end)
        site.members.start()
        self.assert_ran_once(site)

    def test_new_leader(self):
        """The change starts once and ends once, even if the leader dies at either time."""

        def replace_leader_at(site, secs):
            leader = site.leader
            wait_until(secs)
            leader.kill()
            leader.start()
            site.wait_until_served()

        def prepare(site, secs):
            site.start = time.time() + secs
            site.end = site.start + 4 * secs

            def schedule():
                site.host.ctl(*AUTHOR, "change", "schedule", 1, "--at", at(site.start), "--until", at(site.end))
                site.host.ctl(*LEAD, "change", "approve", 1, "--yes")

            def start():
                replace_leader_at(site, site.start)
                harness.eventually(lambda: time.time() > site.end or "published" in steps(site))

            by(site.start, schedule)
            by(site.end, start)

        site = self.patiently(prepare, members=3)
        replace_leader_at(site, site.end)
        self.assert_ran_once(site)

    @pytest.mark.long
    def test_outage(self):
        """The change starts after the outage, unless its end has passed too. An overdue end always runs."""
        site = self.sale(lambda site: site.begin_outage(), lambda site: site.begin_outage(), length=6, members=3)
        wait_until(site.end + 2)
        site.end_outage()
        self.assert_ran_once(site)

    @pytest.mark.long
    def test_full_store(self):
        """A notification reports that the end is delayed. It is retried once there is free space."""
        site = self.sale(during=lambda site: site.fill(), quota_bytes=100_000)
        self.assertIn("The store is full", notified(site, "missed"))
        site.free()
        self.assert_ran_once(site)

    @pytest.mark.long
    def test_restore(self):
        """A change that was active in the backup still ends. One that had not started is no longer scheduled."""
        backups = []
        site = self.sale(lambda site: backups.append(site.backup()), lambda site: backups.append(site.backup()))
        self.assert_ran_once(site)
        site.restore(backups[-1])
        self.assert_ran_once(site)
        site.restore(backups[-2])
        self.assertIn("restored from a backup", reached(site, "missed")["comment"])
        self.assertEqual(value(site), USUAL)

    test_cloned_host = situations.does_not_apply("Only the leader runs scheduled changes.")

    @pytest.mark.long
    def test_lost_host(self):
        """The change starts and ends without the host that scheduled it."""
        self.assert_ran_once(self.sale(lambda site: site.lose(site.host), lambda site: None, members=1, agents=1))

    def test_changed_permission(self):
        """A change that has started also ends if its author and its approvers have lost their permissions."""

        def delete_users(site):
            for user in "author", "lead":
                site.ctl("user", "delete", user)

        self.assert_ran_once(self.sale(during=delete_users))
