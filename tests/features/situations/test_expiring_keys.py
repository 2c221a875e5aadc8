import json
import struct
import time

import harness
import pytest
from features.situations import situations

WEEK = 7 * 24 * 3600


def left(host, key):
    return int(host.php(f"echo (int) (new Cfgstore\\Client())->ttl('{key}');"))


def is_gone(host, key):
    return host.try_ctl("get", key).returncode == 1


def copied(member):
    """Returns the seconds that the member has saved for the only key."""
    return struct.unpack("<16xqI4x", (member.dir / "deadlines").read_bytes().ljust(32, b"\xff"))[1]


class ExpiringKeys(situations.Row):
    def put_for_a_week(self, site):
        """Writes a key, and waits until each member knows that it has aged."""
        self.began = time.monotonic()
        site.host.ctl("put", "/code", "1", "--ttl", WEEK)
        self.wait_for_copies(site, WEEK - 2)

    def wait_for_copies(self, site, secs):
        harness.eventually(lambda: all(copied(member) <= secs for member in site.members))
        self.at_most = secs

    def assert_time_went_on(self, site):
        found = left(site.host, "/code")
        self.assertLessEqual(found, self.at_most)
        self.assertGreaterEqual(found, WEEK - (time.monotonic() - self.began))

    def test_restart(self):
        """A key keeps its remaining TTL, even after a crash. Downtime does not count."""
        site = self.site()
        self.put_for_a_week(site)
        site.host.kill()
        site.host.start()
        self.assert_time_went_on(site)

    def test_new_leader(self):
        """A key keeps its remaining TTL.

        That also holds under a leader that has saved no remaining time.
        """
        site = self.site(members=3)
        self.put_for_a_week(site)
        followers = [member for member in site.members if member is not site.leader]
        for member in followers:
            member.kill()
            (member.dir / "deadlines").unlink()
            member.start()
        self.wait_for_copies(site, WEEK - 2)
        site.new_leader()
        self.assert_time_went_on(site)

    @pytest.mark.long
    def test_outage(self):
        """Nothing expires, and writes fail because the store is unreachable. Overdue keys expire afterwards."""
        site = self.site(members=3, agents=1)
        self.put_for_a_week(site)
        site.host.ctl("put", "/short", "1", "--ttl", 8)
        site.begin_outage()
        # On a stalled machine, the key may have expired already.
        before = site.host.php(read := "echo (new Cfgstore\\Client())->get('/short');")
        command = harness.BUILD / "cfgctl", "--timeout=9", f"--endpoints={site.host.socket}"
        refused = harness.run(*command, "put", "/late", "1", "--ttl", 60, check=False).stderr
        self.assertRegex(refused, '(?s)the store is unreachable: .*nothing was written to "/late"')
        self.assertNotIn("may have happened", refused)
        self.assertEqual(site.host.php(read), before)
        site.end_outage()
        self.assert_time_went_on(site)
        harness.eventually(lambda: is_gone(site.host, "/short"))
        self.assertTrue(is_gone(site.host, "/late"))

    def test_full_store(self):
        """Keys still expire, but writes fail. Expiring keys
        [cannot fill the store](../troubleshooting/code.md#exhaustedexception-when-you-write-an-expiring-key)
        themselves.

        A write is refused with all steps that end the alarm, which the status shows.
        """
        site = self.site()
        site.host.ctl("put", "/code", "1", "--ttl", 2)
        site.fill()
        refused = site.host.try_ctl("put", "/late", "1", "--ttl", 60).stderr
        self.assertRegex(refused, "delete keys.*cfgctl compaction.*cfgctl alarm disarm")
        self.assertRegex(site.ctl("status"), "alarm +NOSPACE .*cfgctl alarm disarm")
        self.assertEqual(json.loads(site.ctl("--json", "status"))["alarms"], ["NOSPACE"])
        harness.eventually(lambda: is_gone(site.host, "/code"))
        site.free()
        site.host.ctl("put", "/late", "1", "--ttl", 60)

    @pytest.mark.long
    def test_a_busy_cache_leaves_room_for_a_change_and_a_rollback(self):
        site = self.site(members=3, agents=1, flags=("--auto-compaction-retention", "24h"))
        site.host.ctl("put", "/shop/limit", "1")
        revision = json.loads(site.ctl("--json", "status"))["revision"]
        site.host.ctl("put", "/shop/limit", "2")
        follower = next(member for member in site.members if member is not site.leader)
        # Each writes five times the quota.
        for host in follower, site.host:
            host.php("""$cache = new Cfgstore\\Client();
                for ($i = 0; $i < 200; $i++) $cache->put('/shop.state/' . $i % 5, str_repeat('x', 50000), ttl: 60);""")
        self.assertEqual(site.ctl("alarm", "list"), "")
        site.host.ctl("put", "/shop/limit", "3")
        site.host.ctl("rollback", "--prefix", "/shop/", "--to", revision)
        self.assertEqual(site.host.ctl("get", "/shop/limit").strip(), "1")

    @pytest.mark.long
    def test_restore(self):
        """The keys in the backup return, and their TTLs start over."""
        site = self.site(members=1, agents=1)
        self.put_for_a_week(site)
        site.host.ctl("put", "/short", "1", "--ttl", 8)
        backup = site.backup()
        site.host.ctl("del", "/code")
        began = time.monotonic()
        site.restore(backup)
        self.assertLessEqual(left(site.leader, "/short"), 8)
        self.assertGreaterEqual(left(site.leader, "/code"), WEEK - (time.monotonic() - began))
        harness.eventually(lambda: is_gone(site.host, "/short"))
        # The agent also follows a second restore, of the same backup.
        site.host.ctl("del", "/code")
        site.restore(backup)
        harness.eventually(lambda: not is_gone(site.host, "/code"))

    test_cloned_host = situations.does_not_apply("Keys are not tied to a host.")

    @pytest.mark.long
    def test_lost_host(self):
        """The keys that it wrote expire as usual."""
        site = self.site(members=1, agents=2)
        lost, other = site.agents
        began = time.monotonic()
        lost.ctl("put", "/code", "1", "--ttl", 4)
        site.lose(lost)
        harness.eventually(lambda: is_gone(other, "/code"))
        self.assertGreaterEqual(time.monotonic() - began, 4)

    @pytest.mark.long
    def test_changed_permission(self):
        """A key expires even if its writer has lost access. Its prefix cannot be protected until it has expired."""
        site = self.site(members=1, agents=1)
        site.enable_users({"shop": {"/shop/": "readwrite"}})
        site.host.ctl("put", "/shop/code", "1", "--ttl", 6)
        site.host.ctl("put", "/shop/sale", "1", "--ttl", WEEK)
        site.revoke("shop", "/shop/")
        self.assertIn("has a lease", site.leader.try_ctl("protect", "set", "/shop/", "--approvals", 0).stderr)
        harness.eventually(lambda: is_gone(site.leader, "/shop/code"))
