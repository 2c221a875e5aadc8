"""`cfgctl env status` in each situation. A daemon runs under a link on the last host."""

import base64
import os

import pytest
from features.environments.keys import PROD
from features.environments.status import DAEMON, until_current, until_found, until_held
from harness import BUILD, eventually
from features.situations import situations


class StatusOfAnEnvironment(situations.Row):
    def shop(self, agents=0, **options):
        links, script, ini = (self.world.dir / it for it in ("links", "daemon.php", "cfgstore.ini"))
        links.write_text(f"{self.world.dir} = {PROD}\n")
        script.write_text(DAEMON)
        ini.write_text(f"extension={BUILD}/cfgstore.so\ncfgstore.timeout=60\n")
        self.world.variables = {"CFGSTORE_LINKS": str(links), "PHP_INI_SCAN_DIR": str(self.world.dir)}
        site = self.site(**options)
        site.ctl("env", "create", PROD)
        if agents:
            # An agent needs a login to get an environment.
            site.enable_users({"web": {"/shop/": "readwrite"}})
        for _ in range(agents):
            site.add_agent()
        site.host.ctl("env", "set", PROD, "DB_HOST=db1")
        daemon = self.world.spawn("php", script, env=site.host.env())
        eventually(lambda: "ready" in daemon.log())
        return site

    def test_restart(self):
        """A host still knows its processes."""
        site = self.shop()
        site.ctl("env", "set", PROD, "DB_HOST=db2")
        site.restart(site.host)
        until_found(site.host, "old_values")

    @pytest.mark.long
    def test_new_leader(self):
        """Every member has the reports."""
        (key := self.world.dir / "master").touch(0o600)
        key.write_bytes(base64.b64encode(os.urandom(32)))
        site = self.shop(members=3, agents=1, flags=("--master-key-file", key))
        site.ctl("env", "set", PROD, "DB_HOST=db2")
        site.new_leader()
        until_found(site.host, "old_values")

    @pytest.mark.long
    def test_outage(self):
        """It fails, and `env links` shows the processes of one host."""
        site = self.shop(members=1, agents=1)
        site.host.ctl("env", "set", PROD, "DB_HOST=db2")
        site.begin_outage()
        self.assertIn("env links", site.host.try_ctl("env", "status", PROD, "--timeout=1").stderr)
        self.assertIn("has old values", site.host.ctl("env", "links"))

    def test_full_store(self):
        """It works, because the reports are not stored."""
        site = self.shop()
        site.fill()
        until_current(site.host)

    @pytest.mark.long
    def test_restore(self):
        """A host with newer values is outdated. Once you accept the backup's, a process that has those is current."""
        site = self.shop(members=1, agents=1)
        backup = site.backup()
        site.ctl("env", "set", PROD, "DB_HOST=db2")
        until_found(site.host, "old_values")
        site.restore(backup)
        until_held(site.host, "DB_HOST")
        site.ctl("env", "set", PROD, "--variables=backup")
        until_current(site.host)

    @pytest.mark.long
    def test_cloned_host(self):
        """The clone does not hide the outdated process of its original."""
        site = self.shop(members=1, agents=1)
        original = site.host
        site.clone(original)
        site.ctl("env", "set", PROD, "DB_HOST=db2")
        eventually(lambda: "has old values" in original.try_ctl("env", "status", PROD).stdout)

    @pytest.mark.long
    def test_lost_host(self):
        """It is unknown."""
        site = self.shop(members=1, agents=1)
        until_current(site.host)
        site.lose(site.host)
        eventually(lambda: "has been silent" in site.members[0].try_ctl("env", "status", PROD).stdout)

    @pytest.mark.long
    def test_changed_permission(self):
        """A host that may no longer read the environment is unknown while it uses it."""
        site = self.shop(members=1, agents=1)
        site.revoke("web", "/shop/")
        eventually(lambda: "cannot read it" in site.members[0].try_ctl("env", "status", PROD).stdout)
