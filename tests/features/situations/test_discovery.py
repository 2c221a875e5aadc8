"""Services, their checks and their hosts' leases."""

import json
import shutil
import time

import harness
import pytest
from harness import eventually
from features.situations import situations

PASSING = {"ttl": "1h", "status": "passing"}


def register(host, name, **fields):
    return json.loads(host.ctl("--json", "service", "register", "-", stdin=json.dumps({"name": name} | fields)))


def healthy(host, *names):
    """Returns NAME@HOST for each healthy instance."""
    found = [json.loads(host.try_ctl("--json", "service", "find", name).stdout or "{}") for name in names]
    return sorted(f"{one['service']}@{one['host']}" for each in found for one in each.get("instances", []))


def stored(host, name="pay", of="web1"):
    return json.loads(host.ctl("--json", "get", f"/services/{name}/{name}@{of}"))


class Discovery(situations.Row):
    def site(self, ttl="1h", **options):
        """With the usual TTL, no lease ends because the machine is busy, or hides a fault by its end."""
        options = {"members": 1, "agents": 1, "agent_flags": ()} | options
        return super().site(**options | {"agent_flags": ("--service-host-ttl", ttl, *options["agent_flags"])})

    def expect(self, host, names, expected):
        eventually(lambda: self.assertEqual(healthy(host, *names.split()), expected.split()))

    def test_restart(self):
        """Registrations, health states and maintenance mode are kept, and nothing is written."""
        site = self.site()
        for name in "pay", "mail":
            register(site.host, name, check=PASSING)
        site.host.ctl("service", "maintain", "mail")
        before = stored(site.leader)
        site.restart()
        register(site.host, "new")
        self.expect(site.leader, "pay mail new", "new@web1 pay@web1")
        self.assertEqual(stored(site.leader), before)

    @pytest.mark.long
    def test_new_leader(self):
        """Instances stay registered, and failed health checks are still published."""
        site = self.site(members=3)
        for name in "pay", "mail":
            register(site.host, name, check=PASSING)
        before = stored(site.leader)
        site.new_leader()
        site.host.ctl("service", "maintain", "mail")
        self.expect(site.leader, "pay mail", "pay@web1")
        self.assertEqual(stored(site.leader), before)

    @pytest.mark.long
    def test_outage(self):
        """Look-ups return the last known instances. Changes stay pending, and are published afterwards."""
        site = self.site(ttl="3s", members=3)
        for name in "pay", "mail", "gone":
            register(site.host, name, check=PASSING)
        self.expect(site.host, "gone pay mail", "gone@web1 mail@web1 pay@web1")
        site.begin_outage()
        self.assertTrue(register(site.host, "new")["pending"])
        site.host.ctl("service", "maintain", "mail")
        site.host.ctl("service", "deregister", "gone")
        time.sleep(4)
        find = f"--endpoints={site.host.socket}", "--timeout=2", "service", "find", "pay", "--one"
        self.assertIn("last known answer", eventually(lambda: harness.run(harness.BUILD / "cfgctl", *find)).stderr)
        site.end_outage()
        self.expect(site.leader, "gone pay mail new", "new@web1 pay@web1")

    def test_full_store(self):
        """Instances that fail, move or deregister are removed, and healthy ones stay. New ones wait for free space."""
        site, names = self.site(), "fails leaves moves new off works"
        for name in "fails", "leaves", "moves", "off", "works":
            register(site.host, name, check=PASSING)
        site.fill()
        self.assertTrue(register(site.host, "new")["pending"])
        register(site.host, "works", check=PASSING, meta={"version": "2"})
        register(site.host, "moves", check=PASSING, port=2)
        site.host.ctl("service", "heartbeat", "fails", "--status", "critical")
        site.host.ctl("service", "maintain", "off")
        site.host.ctl("service", "deregister", "leaves")
        self.expect(site.leader, names, "works@web1")
        site.free()
        self.expect(site.leader, names, "moves@web1 new@web1 works@web1")

    def test_restore(self):
        """Each host immediately publishes its current instances, whether or not its lease is in the backup."""
        site, names = self.site(agents=2), "added failing pay retired"
        kept, renewed = site.agents
        for name in "retired", "failing":
            register(kept, name)
        register(renewed, "pay")
        backup = site.backup()
        kept.ctl("service", "deregister", "retired")
        kept.ctl("service", "maintain", "failing")
        register(kept, "added")
        renewed.ctl("service", "deregister", "pay")
        register(renewed, "pay", check={"ttl": "1h"})
        site.restore(backup)
        self.expect(site.leader, names, "added@web1")

    def test_cloned_host(self):
        """The clone gets its own lease, instances, health checks, local copy, hooks and entry in the host list. The
        original is not affected.
        """
        hook = self.world.dir / "hook"
        hook.write_text('echo "$CFGSTORE_REVISION" >>"$1"')
        site = self.site(agents=0)
        original = site.add_agent("--service-address", "127.0.0.11", "--on-change", f"/app/=sh {hook} {hook}.runs")
        register(original, "pay")
        register(original, "job", check=PASSING)
        register(original, "bound", address="127.0.0.11")
        eventually(lambda: list(original.dir.glob("hooks/*.json")))
        original.restart()
        before = stored(site.leader)
        # This copy also has the link to the original's mirror.
        clone = self.world.host("clone", *original.flags, "--service-host", "web2", "--service-address", "127.0.0.12")
        shutil.copytree(original.dir, clone.dir, symlinks=True, ignore=shutil.ignore_patterns("*.sock", "*.new"))
        site.leader.ctl("put", "/app/a", "1")
        clone.start()
        eventually(lambda: "address of another host" in clone.log())
        self.expect(site.leader, "bound job pay", "bound@web1 job@web1 pay@web1 pay@web2")
        self.assertNotEqual((clone.dir / "mirror").resolve(), (original.dir / "mirror").resolve())
        eventually(lambda: len(hook.with_suffix(".runs").read_text().split()) == 2, "one run on each host")
        eventually(lambda: all(str(host.dir) in site.ctl("hosts") for host in (original, clone)))
        for name in "pay", "job":
            clone.ctl("service", "deregister", name)
        self.expect(original, "bound job pay", "bound@web1 job@web1 pay@web1")
        self.assertEqual(stored(site.leader), before)

    @pytest.mark.long
    def test_lost_host(self):
        """Its instances disappear after the host's TTL. A replacement can reuse the name, and publishes its own
        instances.
        """
        site = self.site(ttl="2s")
        for name in "pay", "mail":
            register(site.host, name)
        site.lose(site.host)
        register(site.add_agent("--service-host", "web1", "--service-address", "127.0.0.12"), "pay")
        self.expect(site.leader, "mail pay", "pay@web1")
        eventually(lambda: "127.0.0.12" in site.ctl("service", "find", "pay"))

    @pytest.mark.long
    def test_changed_permission(self):
        """If a host may no longer write an instance, that instance expires after the TTL, and returns once access is
        granted again. The host's other instances stay up to date.
        """
        site = self.site(agents=2)
        site.agents[1].flags += ["--service-host-ttl", "2s"]
        site.enable_users({"host": {"/services/pay/": "readwrite", "/services/mail/": "readwrite"}})
        for host in site.agents:
            register(host, "pay")
            register(host, "mail")
        site.revoke("host", "/services/mail/")
        site.host.ctl("service", "maintain", "pay")
        self.expect(site.leader, "mail pay", "mail@web1 pay@web2")
        site.grant("host", "/services/mail/")
        self.expect(site.leader, "mail pay", "mail@web1 mail@web2 pay@web2")
