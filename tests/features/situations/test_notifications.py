"""Rules with a webhook, and the commands of --on-change."""

import http.server
import json
import threading
import time

import pytest
from harness import eventually
from features.situations import situations


class Webhook(http.server.ThreadingHTTPServer):
    """Accepts messages while `is_up`, and responds with 503 otherwise."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            message, is_up = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.server.is_up
            (self.server.accepted if is_up else self.server.refused).append(message)
            self.send_response(204 if is_up else 503)
            self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self, site, is_up=True):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.accepted, self.refused, self.is_up = [], [], is_up
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        site.world.enter_context(self)
        site.world.callback(self.shutdown)
        site.ctl("notify", "set", "ops", "--prefix", "/shop/", "--webhook", f"http://127.0.0.1:{self.server_port}/")

    def changes(self):
        """Returns what a receiver has that drops repeated ids."""
        messages = {message["delivery"]: message for message in list(self.accepted)}.values()
        return [f"{change['kind']} {change['key']}" for message in messages for change in message["changes"]]


class Notifications(situations.Row):
    def setUp(self):
        # The command runs for the agent whose flags it is in. Each run appends its input to a file of that agent.
        script = self.world.dir / "hook.sh"
        script.write_text('{ cat; echo; } >> "$0.$PPID"\n')
        self.on_change, self.pids = ("--on-change", f"/shop/=sh {script}"), {}

    def runs(self, host):
        """Returns the keys for which the host's command ran, and "missed" for each run of that kind."""
        pids = self.pids.setdefault(host, [])
        pids += {host.process.pid} - set(pids)
        files = (self.world.dir / f"hook.sh.{pid}" for pid in pids)
        lines = (line for file in files if file.exists() for line in file.read_text().split("\n")[:-1] if line)
        inputs = map(json.loads, lines)
        return [key for run in inputs for key in ["missed"] * run["missed"] + [c["key"] for c in run["changes"]]]

    def site_with_command(self, **options):
        site = self.site(agents=1, agent_flags=self.on_change, **options)
        eventually(lambda: list(site.host.dir.glob("hooks/*.json")) or False, "the position of the command")
        return site

    def expect_runs(self, host, *keys):
        eventually(lambda: self.assertEqual(list(dict.fromkeys(self.runs(host))), list(keys)))

    def expect(self, site, webhook, *changes):
        eventually(lambda: self.assertEqual(webhook.changes(), list(changes)))
        self.assertEqual(site.ctl("--json", "notify", "dead-letters"), "")

    def pending(self, site):
        """Returns a webhook that has accepted /shop/a, and has refused /shop/b."""
        webhook = Webhook(site)
        site.ctl("put", "/shop/a", "1")
        self.expect(site, webhook, "put /shop/a")
        webhook.is_up = False
        site.ctl("put", "/shop/b", "1")
        eventually(lambda: any(message["changes"][0]["key"] == "/shop/b" for message in webhook.refused))
        return webhook

    def expect_the_rest(self, site, webhook):
        site.ctl("put", "/shop/c", "1")
        webhook.is_up = True
        self.expect(site, webhook, "put /shop/a", "put /shop/b", "put /shop/c")

    def test_restart(self):
        """Pending messages arrive in order. A host's on-change command runs for the changes that it missed while down.
        """
        site = self.site_with_command(members=1)
        webhook = self.pending(site)
        self.expect_runs(site.host, "/shop/a", "/shop/b")
        site.host.stop()
        site.restart(*site.members)
        self.expect_the_rest(site, webhook)
        site.host.start()
        self.expect_runs(site.host, "/shop/a", "/shop/b", "/shop/c")

    @pytest.mark.long
    def test_new_leader(self):
        """The new leader sends the pending messages in order. A message that is sent twice keeps its id."""
        site = self.site_with_command(members=3)
        webhook = self.pending(site)
        site.new_leader()
        self.expect_the_rest(site, webhook)
        self.assertLessEqual({m["delivery"] for m in webhook.refused}, {m["delivery"] for m in webhook.accepted})
        self.expect_runs(site.host, "/shop/a", "/shop/b", "/shop/c")

    @pytest.mark.long
    def test_outage(self):
        """Nothing is lost, and the outage does not count towards a message's retry period."""
        give_up_secs = 10
        site = self.site_with_command(members=3, flags=("--notify-give-up-after", f"{give_up_secs}s"))
        webhook = self.pending(site)
        site.begin_outage()
        time.sleep(give_up_secs + 1)
        webhook.is_up = True
        site.end_outage()
        self.expect_the_rest(site, webhook)
        self.expect_runs(site.host, "/shop/a", "/shop/b", "/shop/c")

    def test_full_store(self):
        """Pending messages are still sent, and deletions are reported. Compacting the store to free space loses no
        messages.
        """
        site = self.site()
        webhook = self.pending(site)
        site.fill()
        site.ctl("del", "/shop/a")
        webhook.is_up = True
        self.expect(site, webhook, "put /shop/a", "put /shop/b", "delete /shop/a")
        webhook.is_up = False
        site.ctl("del", "/shop/b")
        site.free()
        webhook.is_up = True
        self.expect(site, webhook, "put /shop/a", "put /shop/b", "delete /shop/a", "delete /shop/b")

    @pytest.mark.long
    def test_restore(self):
        """Messages that were pending in the backup are sent again, with new ids. Changes that the restore undid are not
        reported. On-change commands run with `missed`.
        """
        site = self.site_with_command(members=1)
        webhook = self.pending(site)
        backup = site.backup()
        site.ctl("put", "/shop/undone", "1")
        webhook.is_up = True
        self.expect(site, webhook, "put /shop/a", "put /shop/b", "put /shop/undone")
        self.expect_runs(site.host, "/shop/a", "/shop/b", "/shop/undone")
        before = len(webhook.changes())
        site.restore(backup)
        self.expect_runs(site.host, "/shop/a", "/shop/b", "/shop/undone", "missed")
        site.ctl("put", "/shop/c", "1")
        self.expect_runs(site.host, "/shop/a", "/shop/b", "/shop/undone", "missed", "/shop/c")
        eventually(lambda: webhook.changes()[-1] == "put /shop/c")
        # The position in the backup may be from before the first message.
        repeated = [change for change in webhook.changes()[before:] if change != "put /shop/a"]
        self.assertEqual(repeated, ["put /shop/b", "put /shop/c"])
        self.expect(site, webhook, *webhook.changes())

    def test_cloned_host(self):
        """Each message is still sent once. On-change commands run on both hosts."""
        site = self.site_with_command(members=1)
        webhook, clone = Webhook(site), site.clone(site.host)
        clone.ctl("put", "/shop/a", "1")
        site.host.ctl("put", "/shop/b", "1")
        for host in site.agents:
            self.expect_runs(host, "/shop/a", "/shop/b")
        self.expect(site, webhook, "put /shop/a", "put /shop/b")
        self.assertEqual(len(webhook.accepted), 2)

    @pytest.mark.long
    def test_lost_host(self):
        """If it was the leader, the next leader sends the pending messages. Notifications never wait for other hosts.
        """
        site = self.site(members=3, agents=1)
        webhook = self.pending(site)
        site.lose(site.host)
        site.lose(site.leader)
        self.expect_the_rest(site, webhook)

    @pytest.mark.long
    def test_changed_permission(self):
        """If you replace a rule, the new one gets its pending messages. An on-change command pauses while its host
        lacks read access, and then catches up.
        """
        site = self.site_with_command(members=1)
        self.pending(site)
        self.expect_runs(site.host, "/shop/a", "/shop/b")
        site.enable_users({"web": {"/shop/": "read"}})
        site.revoke("web", "/shop/")
        eventually(lambda: "on-change: cannot watch" in site.host.log(), "the warning")
        replaced = Webhook(site)
        site.ctl("put", "/shop/c", "1")
        eventually(lambda: replaced.changes()[-2:] == ["put /shop/b", "put /shop/c"])
        self.assertNotIn("/shop/c", self.runs(site.host))
        site.grant("web", "/shop/", "read")
        self.expect_runs(site.host, "/shop/a", "/shop/b", "/shop/c")
