"""The record of reveals in each situation."""

import base64
import json
import os

import pytest
from features.environments.keys import PASSWORD, PROD, STAGING, declare, refusal, reveal
from harness import eventually
from features.situations import situations


def record(host, *options):
    return json.loads(host.ctl("env", "access", "--reveals", "--json", *options))


def counts(host):
    return [it["count"] for it in record(host)["reveals"]]


class Reveals(situations.Row):
    def revealed(self, **options):
        (key := self.world.dir / "master.key").write_bytes(base64.b64encode(os.urandom(32)))
        site = self.site(flags=("--master-key-file", key), **options)
        declare(site.leader, PROD, STAGING).call("readers/enablesites")
        reveal(site.leader)
        eventually(lambda: counts(site.leader) == [1])
        return site

    def test_restart(self):
        """The record stays, even after a crash."""
        site = self.revealed()
        names = [f"SERVICE_{it}_API_TOKEN" for it in range(100, 200)]
        revision = json.loads(site.ctl("env", "set", STAGING, *(f"{it}=x" for it in names), "--json"))["revision"]
        for _ in range(3):
            site.ctl("env", "export", STAGING)
        self.assertEqual(site.leader.call("maintenance/status")["header"]["revision"], str(revision))
        self.assertRegex(site.leader.log(), f"Reveal.*{names[-1]}")
        site.leader.kill()
        site.members.start()
        (found,) = record(site.leader, STAGING)["reveals"]
        self.assertEqual((found["names"], found["revision"], found["count"]), (["DB_PASSWORD", *names], revision, 3))

    def test_new_leader(self):
        """Every member has the reveals of all members."""
        site = self.revealed(members=3)
        site.new_leader()
        self.assertEqual({reveal(it) for it in site.members}, {PASSWORD})
        eventually(lambda: {sum(counts(it)) for it in site.members} == {4})

    @pytest.mark.long
    def test_outage(self):
        """Nothing is revealed, and the record cannot be read."""
        site = self.revealed(members=3)
        survivor = site.leader
        site.begin_outage()
        self.assertNotEqual(survivor.request("POST", "/v3/environments/reveal", {"environment": PROD}).status, 200)
        site.end_outage()
        self.assertEqual(counts(survivor), [1])

    def test_full_store(self):
        """Reveals work, and are recorded. If the store refuses every write, the record later shows a gap."""
        site = self.revealed()
        site.fill()
        self.assertEqual((reveal(site.leader), counts(site.leader)), (PASSWORD, [2]))
        alarm = {"alarm": "CORRUPT", "memberID": "1"}
        key = base64.b64encode(b"/shop/prod/env/DB_PASSWORD").decode()
        (stored,) = site.leader.call("kv/range", {"key": key})["kvs"]
        site.leader.call("maintenance/alarm", alarm | {"action": "ACTIVATE"})
        asked = {"environment": PROD, "variables": [{"name": "DB_PASSWORD", "stored": stored["value"]}]}
        self.assertEqual(site.leader.call("environments/reveal", asked)["templates"], [PASSWORD])
        site.restart()
        site.leader.call("maintenance/alarm", alarm | {"action": "DEACTIVATE"})
        eventually(lambda: "unwritten" in [it["cause"] for it in record(site.leader)["gaps"]])

    def test_restore(self):
        """The record is that of the backup, and shows a gap from then on."""
        site = self.revealed()
        backup = site.backup()
        reveal(site.leader)
        site.restore(backup)
        self.assertEqual((counts(site.leader), record(site.leader)["gaps"][-1]["cause"]), ([1], "restored"))

    test_cloned_host = situations.does_not_apply("Only the cluster's members keep the record.")
    test_lost_host = situations.does_not_apply("Only the cluster's members keep the record.")

    def test_changed_permission(self):
        """A user's entries outlast the user. Only administrators can list them."""
        site = self.revealed()
        site.leader.enable_auth({"dev": {"/shop/": "read"}})
        site.ctl("env", "grant", STAGING, "--reveal=dev")
        site.ctl("--user=dev:dev-password", "env", "list", STAGING, "--reveal")
        for command in ("get", PROD, "DB_PASSWORD"), ("access", "--reveals"):
            refusal(site.leader, "--user=dev:dev-password", "env", *command)
        self.assertIn(STAGING, site.leader.try_ctl("user", "delete", "dev").stderr)
        self.assertEqual([it["environment"] for it in record(site.leader, "--person=dev")["reveals"]], [STAGING])
