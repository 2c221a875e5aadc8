"""Environments in each situation. An application on each host reads DB_PASSWORD from shop/prod."""

import base64
import os

import pytest
from harness import eventually, run
from features.environments.status import until_held
from features.situations import situations

ENV = "shop/prod"


def seen(host):
    command = host.php_command("echo getenv('DB_PASSWORD');", f"cfgstore.environment={ENV}")
    done = run(*command, env=host.env(), check=False)
    return None if done.returncode else done.stdout


def change(host, password):
    return host.try_ctl("env", "set", ENV, "DB_PASSWORD", stdin=password)


class Environments(situations.Row):
    def shop(self, **options):
        key = self.world.dir / "master"
        key.touch(0o600)
        key.write_bytes(base64.b64encode(os.urandom(32)))
        site = self.site(flags=("--master-key-file", key), **options)
        site.ctl("env", "create", ENV)
        site.ctl("env", "set", ENV, "DB_PASSWORD=one", "OLD=1")
        if site.agents:
            site.enable_users({"web": {"/shop/": "readwrite"}})
            site.ctl("env", "grant", ENV, "--agent", "web")
        self.expect(site, "one")
        return site

    def expect(self, site, password):
        eventually(lambda: self.assertEqual({seen(host) for host in site.hosts}, {password}))

    def assert_works(self, site):
        self.assertIn("would delete it", site.host.try_ctl("del", f"/{ENV}/env/DB_PASSWORD").stderr)
        self.assertEqual(change(site.host, "next").returncode, 0)
        self.expect(site, "next")

    def test_restart(self):
        """Applications keep their secrets while the store is down, and writes are checked as soon as it is back."""
        site = self.shop()
        site.leader.kill()
        self.expect(site, "one")
        site.members.start()
        self.assert_works(site)

    def test_new_leader(self):
        """Every member checks, encrypts and decrypts variables."""
        site = self.shop(members=3)
        site.new_leader()
        self.assert_works(site)

    @pytest.mark.long
    def test_outage(self):
        """Hosts keep their variables and secrets, also through a restart."""
        site = self.shop(members=3, agents=1)
        site.begin_outage()
        site.host.restart()
        self.expect(site, "one")
        site.end_outage()
        self.assert_works(site)

    def test_full_store(self):
        """Setting a variable fails, and its old value stays. You can still reveal and delete variables."""
        site = self.shop()
        site.fill()
        self.assertIn("space", change(site.host, "two").stderr)
        self.assertEqual(site.ctl("env", "get", ENV, "DB_PASSWORD"), "one\n")
        site.ctl("env", "unset", ENV, "OLD")
        site.free()
        self.assert_works(site)

    def test_restore(self):
        """Hosts keep their newer secrets until you choose. The members need their master key or the recovery key."""
        site = self.shop(members=1, agents=1)
        backup = site.backup()
        site.ctl("env", "rotate", ENV)
        self.assert_works(site)
        site.restore(backup)
        until_held(site.host, "DB_PASSWORD")
        self.assertEqual(seen(site.host), "next")
        site.ctl("env", "set", ENV, "--variables=backup")
        self.expect(site, "one")
        self.assert_works(site)

    def test_cloned_host(self):
        """The copy has the original's login, so it reads the same secrets."""
        site = self.shop(members=1, agents=1)
        site.clone(site.host)
        self.assert_works(site)

    test_lost_host = situations.does_not_apply("Variables are not tied to a host. If its disk was stolen, change them.")

    def test_changed_permission(self):
        """A host that loses its grant loses the encryption keys, and its requests fail until it has the grant again."""
        site = self.shop(members=1, agents=1)
        site.ctl("env", "revoke", ENV, "--agent", "web")
        self.expect(site, None)
        site.ctl("env", "grant", ENV, "--agent", "web")
        self.expect(site, "one")
