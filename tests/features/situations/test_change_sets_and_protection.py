"""Change sets and protection in each situation. `author` proposes, and `lead` approves changes below /shop/."""

import http.server
import json
import threading

import harness
import pytest
from features.situations import situations

KEY = "/shop/mode"
PROTECTED, CONFLICT = 9, 4


def login(user):
    return "--user", f"{user}:{user}-password"


class ChangeSetsAndProtection(situations.Row):
    def team(self, **options):
        site = self.site(**options)
        site.ctl("put", KEY, "0")
        site.enable_users({"author": {"/shop/": "readwrite"}, "lead": {"/shop/": "read"}})
        site.ctl("protect", "set", "/shop/", "--approvals", 1, "--role", "lead")
        return site

    def propose(self, host, value=1, key=KEY):
        output = host.ctl(*login("author"), "--json", "put", key, value, "--propose", "--comment", "why")
        return json.loads(output)["change_set"]

    def approved(self, site, value=1):
        number = self.propose(site.host, value)
        site.ctl(*login("lead"), "change", "approve", number)
        return number

    def publish(self, host, number, *options):
        return host.try_ctl(*login("author"), "change", "publish", number, *options)

    def recreate_lead(self, site):
        site.ctl("user", "delete", "lead")
        site.ctl("user", "add", "lead", stdin="lead-password\n")
        site.ctl("user", "grant-role", "lead", "lead")

    def state(self, site, number):
        return json.loads(site.ctl("--json", "change", "show", number))["state"]

    def assert_protected(self, host, value):
        self.assertEqual(host.try_ctl("put", KEY, 7).returncode, PROTECTED)
        self.assertEqual(host.ctl("get", KEY), f"{value}\n")

    def assert_publishes(self, host, number, value=1):
        done = self.publish(host, number)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assert_protected(host, value)

    def test_restart(self):
        """Protection rules, open change sets and approvals are kept, and no id is reused."""
        site = self.team()
        number = self.approved(site)
        site.leader.kill()
        site.members.start()
        self.assert_protected(site.host, 0)
        self.assertEqual(self.propose(site.host, 2), number + 1)
        self.assertEqual(self.publish(site.host, number + 1).returncode, PROTECTED)
        self.assert_publishes(site.host, number)

    def test_new_leader(self):
        """Nothing is lost. Retrying an action after a lost response changes the keys only once."""
        site = self.team(members=3)
        number = self.approved(site)
        site.new_leader()
        again = site.host.try_ctl(*login("author"), "put", KEY, 1, "--propose", "--comment", "why")
        self.assertIn(f"change set {number} is open", again.stderr)
        for member in site.members:
            self.assert_publishes(member, number)
        self.assertEqual(self.publish(site.host, number + 1).returncode, CONFLICT)
        self.assertEqual(json.loads(site.ctl("--json", "get", KEY))["version"], 2)

    @pytest.mark.long
    def test_outage(self):
        """Every action fails, and hosts read the old value. Nothing expires, so you can publish afterwards."""
        site = self.team(members=3, agents=1)
        number = self.approved(site)
        site.begin_outage()
        command = harness.BUILD / "cfgctl", f"--endpoints={site.host.socket}", "--timeout=3", "change", "publish"
        self.assertNotEqual(harness.run(*command, number, check=False).returncode, 0)
        self.assertEqual(site.host.php(f'echo cfgstore_get("{KEY}");'), "0")
        site.end_outage()
        self.assert_publishes(site.host, number)

    def test_full_store(self):
        """Protection still applies. You can close and erase change sets, and replace users. Other actions need free
        space.
        """
        site = self.team()
        number, rejected, discarded = self.approved(site), self.propose(site.host, 2), self.propose(site.host, 3)
        site.fill()
        self.assertIn("space", self.publish(site.host, number).stderr)
        self.assertEqual(site.host.try_ctl("del", KEY).returncode, PROTECTED)
        site.ctl(*login("lead"), "change", "reject", rejected)
        site.ctl(*login("author"), "change", "discard", discarded)
        site.ctl("change", "erase", discarded)
        self.assertEqual([self.state(site, number), self.state(site, rejected)], ["open", "rejected"])
        self.recreate_lead(site)
        site.free()
        self.assertEqual(self.publish(site.host, number).returncode, PROTECTED)
        site.ctl(*login("lead"), "change", "approve", number)
        self.assert_publishes(site.host, number)

    def test_restore(self):
        """Keys, rules, change sets and approvals return to their state in the backup. Later approvals are lost."""
        site = self.team()
        number, other = self.approved(site), self.propose(site.host, key="/shop/other")
        backup = site.backup()
        site.ctl(*login("lead"), "change", "approve", other)
        self.assert_publishes(site.host, number)
        site.ctl("protect", "remove", "/shop/")
        site.restore(backup)
        self.assert_protected(site.host, 0)
        self.assertEqual(self.publish(site.host, other).returncode, PROTECTED)
        self.assert_publishes(site.host, number)

    def test_cloned_host(self):
        """The rules apply to the clone too. It counts as the same person, so it cannot approve the original's proposal.
        """
        site = self.team(members=1, agents=1)
        site.ctl("user", "grant-role", "author", "lead")
        site.host.ctl("put", KEY, 1, "--propose", "--comment", "why")
        copy = site.clone(site.host)
        self.assert_protected(copy, 0)
        self.assertIn("the author", copy.try_ctl("change", "approve", 1).stderr)

    def test_lost_host(self):
        """Its open change sets block nothing, and any other host can publish or discard them."""
        site = self.team(members=1, agents=1)
        first, second = self.approved(site), self.propose(site.host, 2)
        site.lose(site.host)
        self.assert_publishes(site.leader, first)
        site.ctl(*login("author"), "change", "discard", second)

    def test_changed_permission(self):
        """The rules and permissions at the time of publishing apply. A new user does not inherit the approvals of a
        deleted user with the same name.
        """
        site, events = self.team(), []

        class Receiver(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                events.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_):
                pass

        receiver = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Receiver))
        threading.Thread(target=receiver.serve_forever).start()
        self.addCleanup(receiver.shutdown)
        url = f"http://127.0.0.1:{receiver.server_port}/"
        site.ctl("notify", "set", "steps", "--prefix", "/shop/", "--kinds", "approved,published", "--webhook", url)

        number = self.approved(site)
        site.ctl("protect", "set", "/shop/", "--approvals", 2, "--role", "lead")
        self.assertIn("1 of 2 approvals", self.publish(site.host, number).stderr)
        site.ctl("protect", "set", "/shop/", "--approvals", 1, "--role", "lead")
        self.recreate_lead(site)
        self.assertIn("0 of 1 approvals", self.publish(site.host, number).stderr)
        site.ctl(*login("lead"), "change", "approve", number)
        site.grant("author", "/shop/", "read")
        self.assertIn("permission to write", self.publish(site.host, number).stderr)
        site.grant("author", "/shop/")
        self.assert_publishes(site.host, number)

        def steps():
            return {message["revision"]: message["event"]["kind"] for message in events}

        harness.eventually(lambda: "published" in steps().values())
        self.assertEqual([kind for kind in steps().values() if kind != "protection"], ["approved"] * 2 + ["published"])
