"""`oncall` may only read /shop/, and has its kill switch. `author` proposes, and `lead` approves."""

import base64
import json
import time

import harness
import pytest
from features.situations import situations
from features.situations.test_notifications import Webhook

FLAG = "/shop/flags/checkout"
ON = '{"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on", "metadata": {"n": 1.10}}'
DISABLED = ON.replace("ENABLED", "DISABLED")
OFF = (
    '{"state": "ENABLED", "variants": {"off":false,"on":false,"cfgstore-off":false}, "defaultVariant": "cfgstore-off", '
    r'"metadata": {"n": 1.10}, "source": "cfgstore-when-on:{\"variants\":{\"on\": true, \"off\": false},'
    r'\"defaultVariant\":\"on\"}"}'
)
REVIEWED = "--approvals", 1, "--role", "lead"
CONFLICT, DENIED, PROTECTED = 4, 5, 9


def login(user):
    return "--user", f"{user}:{user}-password"


def try_kill(site, user="oncall", key=FLAG):
    return site.host.try_ctl(*login(user), "--json", "flag", "kill", key, "--comment", "Payments fail")


def kill(site, **options):
    done = try_kill(site, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def is_on(site):
    code = 'echo json_encode((new Cfgstore\\Client())->withPrefix("/shop/")->flag("checkout", true));'
    return json.loads(site.host.php(code, "cfgstore.release=canary"))


def approved(site, value, key=FLAG, hours=None):
    proposal = site.ctl(*login("author"), "--json", "put", key, value, "--propose", "--comment", "why")
    number = json.loads(proposal)["change_set"]
    if hours:
        start, end = (int(time.time() + 3600 * hour) * 1000 for hour in hours)
        site.leader.call("changesets/setperiod", {"id": number, "period": {"start_unix_ms": start, "end_unix_ms": end}})
    site.ctl(*login("lead"), "change", "approve", number, "--yes")
    return number


def start_now(site, number):
    return site.host.try_ctl("change", "publish", number, "--emergency", "Ahead of its time").returncode


def shown(site, number):
    return site.leader.call("changesets/get", {"id": number})["change_set"]


class KillSwitches(situations.Row):
    def team(self, values=None, **options):
        site = self.site(**options)
        for key, value in (values or {FLAG: ON}).items():
            site.ctl("put", key, value)
        site.enable_users({"author": {"/shop/": "readwrite"}, "lead": {"/shop/": "read"}, "oncall": {"/shop/": "read"}})
        site.ctl("protect", "set", "/shop/", *REVIEWED, "--kill-switch", "oncall")
        return site

    def test_restart(self):
        """The flag stays off, and a change that was scheduled earlier still cannot turn it on."""
        site = self.team({FLAG: OFF})
        first, second = approved(site, ON), approved(site, ON, hours=(3, 4))
        self.assertEqual(start_now(site, first), 0)
        self.assertEqual(kill(site)["effects"], [f"Change set {second} can no longer turn it on."])
        site.restart()
        self.assertEqual(shown(site, second)["timelines"][0]["steps"][0]["outcome"], "CONFLICT")
        self.assertEqual((start_now(site, second), is_on(site)), (CONFLICT, False))
        self.assertEqual((start_now(site, approved(site, ON, hours=(1, 2))), is_on(site)), (0, True))
        self.assertNotIn("conflicts", shown(site, second))

    @pytest.mark.long
    def test_new_leader(self):
        """It works while a minority is down. Repeating it after a lost response changes nothing."""
        site = self.team(members=3, agents=1)
        site.leader.kill()
        site.wait_until_served()
        self.assertEqual([kill(site)["change_set"], is_on(site), kill(site)["change_set"]], [1, False, None])

    @pytest.mark.long
    def test_outage(self):
        """It fails like every write, and hosts keep the flag as it was."""
        site = self.team(members=3, agents=1)
        site.begin_outage()
        command = harness.BUILD / "cfgctl", f"--endpoints={site.host.socket}", "--timeout=3", *login("oncall")
        self.assertNotEqual(harness.run(*command, "flag", "kill", FLAG, check=False).returncode, 0)
        self.assertTrue(is_on(site))
        site.end_outage()
        kill(site)
        # A write does not wait for long for an agent that is still reconnecting.
        harness.eventually(lambda: not is_on(site))

    def test_full_store(self):
        """It still works, and is recorded and announced."""
        site = self.team()
        hook = Webhook(site)
        approved(site, ON.replace("1.10", "2"), hours=(1, 2))
        site.fill()
        self.assertEqual([kill(site)["change_set"], is_on(site), kill(site)["change_set"]], [2, False, None])
        self.assertRegex(site.ctl("history", FLAG), r"(?s)oncall.*change set 2, kill switch: Payments fail")
        self.assertRegex(site.host.log(), f'event="admin" user="oncall".*KillFlag.*{FLAG}')
        harness.eventually(lambda: f"Kill switch: turn off {FLAG}" in json.dumps(hook.accepted))

    def test_restore(self):
        """Flags and rules return to their state in the backup, so turn a flag off again if the backup is older."""
        site = self.team()
        backup = site.backup()
        kill(site)
        site.restore(backup)
        self.assertTrue(is_on(site))
        kill(site)
        self.assertFalse(is_on(site))

    test_cloned_host = situations.does_not_apply("A kill switch keeps nothing on a host.")
    test_lost_host = situations.does_not_apply("A kill switch waits for no other host.")

    def test_changed_permission(self):
        """The roles, rules and schemas at that moment apply. Replacing a rule keeps its kill switch."""
        site = self.team()
        self.assertIn("oncall", site.ctl("protect", "set", "/shop/", "--approvals", 2, "--role", "lead"))
        odd = "on call%20 role=x"
        site.ctl("role", "add", odd)
        for prefix in "/", FLAG:
            for option in ("--no-kill-switch",), ("--kill-switch", odd):
                self.assertIn("not enough", site.host.try_ctl("protect", "set", prefix, *REVIEWED, *option).stderr)
                self.assertEqual(try_kill(site).returncode, DENIED)
            site.ctl("protect", "set", prefix, "--approvals", 0, "--no-kill-switch")
        site.ctl("protect", "set", "/shop/flags/", *REVIEWED, "--kill-switch", odd)
        site.ctl("user", "grant-role", "oncall", odd)
        site.revoke("oncall", "/shop/")
        self.assertEqual(try_kill(site).returncode, DENIED)
        site.grant("oncall", "/shop/", "read")
        site.ctl("schema", "bind", FLAG, "-", stdin='{"properties": {"defaultVariant": {"const": "on"}}}')
        refused = try_kill(site)
        self.assertIn("schema", refused.stdout + refused.stderr)
        site.ctl("schema", "unbind", FLAG)
        self.assertTrue(is_on(site))
        kill(site)
        self.assertFalse(is_on(site))

    def test_only_the_state_of_a_flag_changes(self):
        others = {"/shop/noflags/a": ON, "/shop/flags/plain": '{"state": "ENABLED"}'}
        repeated = '{"state": "DISABLED", ' + ON[1:]
        site = self.team({FLAG: repeated, "/blog/flags/a": ON, **others})
        for key in *others, "/shop/flags/missing", "/_cfgstore/protect//shop/", "/blog/flags/a", "":
            body = {"key": base64.b64encode(key.encode()).decode()}
            self.assertIn(site.host.request("POST", "/v3/changesets/killflag", body).status, (400, 404, 412), key)
        self.assertEqual([try_kill(site, user).returncode for user in ("author", "lead")], [DENIED, DENIED])
        self.assertIn("cfgctl flag kill", site.host.try_ctl(*login("oncall"), "flag", "disable", FLAG).stderr)
        self.assertTrue(is_on(site))
        earlier, number = approved(site, ON), kill(site)["change_set"]
        self.assertEqual(site.ctl("get", FLAG).strip(), '{"state": "DISABLED", ' + OFF[1:])
        self.assertEqual(start_now(site, earlier), CONFLICT)
        site.grant("oncall", "/shop/")
        self.assertEqual(site.host.try_ctl(*login("oncall"), "flag", "enable", FLAG).returncode, PROTECTED)
        site.ctl(*login("oncall"), "change", "revert", number)
        self.assertFalse(is_on(site))
        kill(site, user="root", key="/blog/flags/a")
        self.assertEqual(site.ctl("get", "/blog/flags/a").strip(), OFF)

    def test_a_release_is_withdrawn_unless_it_leaves_the_flag_off(self):
        site = self.team()
        site.ctl("protect", "set", "/shop/", *REVIEWED, "--require-release")
        hook = Webhook(site)
        url = f"http://127.0.0.1:{hook.server_port}/"
        site.ctl("notify", "set", "ops", "--prefix", "/shop/", "--kinds", "withdrawn", "--webhook", url)
        cases = [(FLAG, ON, "WITHDRAWN")] * 2 + [("/shop/flags/new", ON, "WITHDRAWN"), (FLAG, OFF, "RELEASING")]
        for key, value, state in cases:
            number = approved(site, value.replace("1.10", "2"), key)
            site.host.call("releases/start", {"id": number, "plan": {"manual": True}})
            self.assertEqual(is_on(site), (key, value) == (FLAG, ON))
            kill(site, key=key)
            self.assertEqual((shown(site, number)["state"], is_on(site)), (state, False))
            self.assertEqual(site.ctl("get", FLAG).strip(), OFF)
        harness.eventually(lambda: hook.accepted)
        self.assertEqual(hook.accepted[0]["event"]["kind"], "emergency")

    def test_the_next_sale_leaves_the_flag_off(self):
        site = self.team({FLAG: OFF})
        running, following = approved(site, ON, hours=(1, 2)), approved(site, ON, hours=(3, 4))
        self.assertEqual(start_now(site, running), 0)
        kill(site)
        steps = shown(site, following)["timelines"][0]["steps"]
        self.assertEqual({base64.b64decode(step["value"]).decode() for step in steps}, {OFF})

    def test_it_stops_more_change_sets_than_it_names(self):
        site = self.team({FLAG: OFF})
        propose = *login("author"), "--json", "put", FLAG, ON, "--propose", "--comment", "why"
        oldest = approved(site, ON, hours=(1, 2))
        newer = [json.loads(site.ctl(*propose))["change_set"] for _ in range(11)]
        named = [f"Change set {number} can no longer turn it on." for number in reversed(newer[1:])]
        self.assertEqual(kill(site)["effects"], named)
        self.assertIsNone(kill(site)["change_set"])
        self.assertEqual((start_now(site, oldest), is_on(site)), (CONFLICT, False))

    def test_the_end_of_a_pause_leaves_the_flag_off(self):
        site = self.team()
        pause = approved(site, OFF, hours=(1, 2))
        self.assertEqual(start_now(site, pause), 0)
        kill(site)
        self.assertEqual(shown(site, pause)["timelines"][0]["steps"][0]["outcome"], "STAYS_OFF")

    def test_a_disabled_flag_becomes_false_and_no_end_turns_it_on(self):
        site = self.team()
        pause = approved(site, DISABLED, hours=(1, 2))
        self.assertEqual((start_now(site, pause), is_on(site)), (0, True))
        self.assertEqual((kill(site)["gives_default"], is_on(site)), (False, False))
        (end,) = shown(site, pause)["timelines"][0]["steps"]
        self.assertEqual((end["outcome"], base64.b64decode(end["value"]).decode()), ("STAYS_OFF", OFF))

    def test_a_stored_boolean_and_a_text(self):
        label = "/shop/flags/label"
        site = self.team({FLAG: "true", label: ON.replace("true", '"Buy"').replace("false", '"Order"')})
        self.assertEqual((kill(site)["gives_default"], is_on(site)), (False, False))
        self.assertEqual(site.ctl("get", FLAG).strip(), "false")
        self.assertIn("callers get their default", site.ctl(*login("oncall"), "flag", "kill", label))
