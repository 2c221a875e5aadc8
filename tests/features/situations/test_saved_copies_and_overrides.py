"""Saved copies and overrides in each situation. A linked site reads DB_PASSWORD, and its host overrides DB_HOST."""

import base64
import os

import pytest
from features.environments.keys import PROD, switch_off
from harness import eventually, run
from features.situations import situations


class SavedCopiesAndOverrides(situations.Row):
    def shop(self, **options):
        key, links, self.page = (self.world.dir / it for it in ("master", "links", "index.php"))
        key.touch(0o600)
        key.write_bytes(base64.b64encode(os.urandom(32)))
        links.write_text(f"{self.world.dir} = {PROD}\n")
        self.page.write_text('<?php echo getenv("DB_PASSWORD"), "@", getenv("DB_HOST");')
        self.world.variables = {"CFGSTORE_LINKS": str(links)}
        site = self.site(flags=("--master-key-file", key), **options)
        site.ctl("env", "create", PROD)
        site.ctl("env", "set", PROD, "DB_PASSWORD=one", "DB_HOST=db1")
        if site.agents:
            site.enable_users({"web": {"/shop/": "readwrite"}})
            site.ctl("env", "grant", PROD, "--agent", "web")
        self.expect(site.host, "one@db1")
        site.host.ctl("env", "override", PROD, "DB_HOST=db2")
        return site

    def seen(self, host):
        done = run(*host.php_command("")[:-2], self.page, env=host.env(), check=False)
        return None if done.returncode else done.stdout

    def expect(self, host, text):
        eventually(lambda: self.assertEqual(self.seen(host), text))

    def expect_saved(self, host, text):
        """The site shows this with the host's server, and then without it and its mirror."""
        self.expect(host, text)
        host.stop()
        self.assertEqual(self.seen(switch_off(host)), text)

    def test_restart(self):
        """Both survive a reboot. A linked site uses the copy until its host's server is back."""
        site = self.shop()
        self.expect_saved(site.host, "one@db2")
        site.host.start().ctl("env", "set", PROD, "DB_PASSWORD=two")
        self.expect(site.host, "two@db2")

    test_new_leader = situations.does_not_apply("Each host writes its own files.")

    @pytest.mark.long
    def test_outage(self):
        """Linked sites keep their values. You can set overrides, and remove them with `--force`."""
        site = self.shop(members=1, agents=1)
        site.begin_outage()
        site.host.ctl("env", "override", PROD, "DB_HOST=db3")
        self.expect_saved(site.host, "one@db3")
        site.host.ctl("env", "override", PROD, "--remove", "--force")
        self.expect(site.host, "one@db1")

    def test_full_store(self):
        """Neither counts towards the quota, so an override still changes a variable."""
        site = self.shop()
        site.fill()
        site.host.ctl("env", "override", PROD, "DB_PASSWORD=two")
        self.expect_saved(site.host, "two@db2")

    def test_restore(self):
        """The copy of a running host keeps its newer values until you choose. Its overrides stay."""
        site = self.shop(members=1, agents=1)
        backup = site.backup()
        site.ctl("env", "set", PROD, "DB_PASSWORD=two")
        self.expect_saved(site.host, "two@db2")
        site.host.start()
        site.restore(backup)
        self.expect_saved(site.host, "two@db2")
        site.host.start()
        site.ctl("env", "set", PROD, "--variables=backup")
        self.expect_saved(site.host, "one@db2")

    @pytest.mark.long
    def test_cloned_host(self):
        """The clone has the original's overrides. Remove them on each of the two."""
        site = self.shop(members=1, agents=1)
        clone = site.clone(site.host)
        site.host.ctl("env", "override", PROD, "--remove", "--force")
        self.expect(site.host, "one@db1")
        self.expect_saved(clone, "one@db2")

    @pytest.mark.long
    def test_lost_host(self):
        """Its overrides are lost, so a new host has the stored values."""
        site = self.shop(members=1, agents=1)
        site.lose(site.host)
        self.expect_saved(site.add_agent(), "one@db1")

    def test_changed_permission(self):
        """A host that loses its grant can use neither. With a new grant, its overrides apply again."""
        site = self.shop(members=1, agents=1)
        site.ctl("env", "revoke", PROD, "--agent", "web")
        self.expect_saved(site.host, None)
        site.ctl("env", "grant", PROD, "--agent", "web")
        self.expect_saved(site.host.start(), "one@db2")
