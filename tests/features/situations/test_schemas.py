"""Schemas in each situation. The keys below /shop/ hold numbers up to a maximum."""

import json

import harness
import pytest
from features.situations import situations

KEY = "/shop/limit"


def bind(host, maximum):
    return host.try_ctl("schema", "bind", "/shop/*", "-", stdin=json.dumps({"type": "integer", "maximum": maximum}))


class Schemas(situations.Row):
    def shop(self, **options):
        site = self.site(**options)
        site.ctl("put", KEY, 1)
        self.assertEqual(bind(site.leader, 5).returncode, 0)
        return site

    def assert_maximum(self, host, maximum):
        self.assertIn("schema of /shop/*", host.try_ctl("put", KEY, maximum + 1).stderr)
        host.ctl("put", KEY, maximum)

    def test_restart(self):
        """Validation applies from the very first write, even after a crash."""
        site = self.shop()
        site.leader.kill()
        site.members.start()
        self.assert_maximum(site.host, 5)
        site.restart()
        self.assert_maximum(site.host, 5)

    def test_new_leader(self):
        """Every member enforces the schema, even one that was down when it was bound."""
        site = self.shop(members=3)
        old = site.leader
        old.kill()
        harness.eventually(lambda: bind(site.leader, 3).returncode == 0)
        old.start()
        site.wait_until_served()
        for member in site.members:
            self.assert_maximum(member, 3)

    @pytest.mark.long
    def test_outage(self):
        """No invalid value is queued for later, and hosts keep reading the valid one."""
        site = self.shop(members=3, agents=1)
        harness.eventually(lambda: site.host.php(f'echo cfgstore_get("{KEY}", 0);') == "1")
        site.begin_outage()
        command = harness.BUILD / "cfgctl", f"--endpoints={site.host.socket}", "--timeout=3", "put", KEY, 6
        self.assertNotEqual(harness.run(*command, check=False).returncode, 0)
        self.assertEqual(site.host.php(f'echo cfgstore_get("{KEY}");'), "1")
        site.end_outage()
        self.assertEqual(site.host.ctl("get", KEY), "1\n")
        self.assert_maximum(site.host, 5)

    def test_full_store(self):
        """Binding a schema fails, and the old one stays. You can still validate values and unbind schemas."""
        site = self.shop()
        site.ctl("schema", "bind", "/old/*", "--sealed")
        site.fill()
        self.assertIn("space", bind(site.host, 9).stderr)
        self.assertIn("schema of /shop/*", site.host.try_ctl("schema", "check", KEY, "-", stdin="6").stderr)
        site.ctl("schema", "unbind", "/old/*")
        site.free()
        self.assert_maximum(site.host, 5)

    def test_restore(self):
        """The schemas in the backup apply again, even to writes through an agent that kept running."""
        site = self.shop(members=1, agents=1)
        backup = site.backup()
        bind(site.leader, 9)
        self.assert_maximum(site.host, 9)
        site.restore(backup)
        self.assertEqual(site.host.ctl("get", KEY), "1\n")
        self.assert_maximum(site.host, 5)

    test_cloned_host = situations.does_not_apply("Only the cluster's members store and enforce schemas.")

    test_lost_host = situations.does_not_apply("Schemas are not tied to a host.")

    def test_changed_permission(self):
        """A new schema applies to open change sets and to rollbacks. A key's schema cannot change during a release."""
        site = self.shop()
        revision = json.loads(site.ctl("--json", "put", KEY, 5))["revision"]
        site.ctl("put", KEY, 1)
        for value in 4, 3:
            site.ctl("put", KEY, value, "--propose", "--comment", "why")
        self.assertEqual(bind(site.host, 3).returncode, 0)
        for refused in ("change", "publish", 1), ("release", "start", 1), ("rollback", KEY, "--to", revision):
            self.assertIn("schema of /shop/*", site.host.try_ctl(*refused).stderr, refused)
        site.ctl("release", "start", 2, "--steps", "100%", "--manual")
        self.assertIn("release 2", bind(site.host, 2).stderr)
        site.ctl("release", "advance", 2)
        self.assertEqual(site.ctl("get", KEY), "3\n")
