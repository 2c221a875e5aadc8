"""Invitations in each situation. The user `dev` is invited to edit /shop/."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from operations.secure.inviting import accept, invite, login
from features.situations import situations


class Invitations(situations.Row):
    def invited(self, **options):
        site = self.site(**options)
        site.ctl("put", "/shop/fee", 1)
        site.leader.enable_auth()
        return site, invite(site.leader, "dev")

    def assert_works(self, host, secret):
        self.assertEqual(accept(host, secret), "accepted")
        self.assertEqual(host.ctl(*login("dev"), "get", "/shop/fee"), "1\n")

    def test_restart(self):
        """An open invitation stays valid, and a used one stays used, even after a crash."""
        site, secret = self.invited()
        site.restart()
        self.assert_works(site.host, secret)
        site.leader.kill()
        site.members.start()
        self.assertIn("already been used", accept(site.host, secret))
        site.ctl(*login("dev"), "put", "/shop/fee", 2)

    def test_new_leader(self):
        """The link works at every member. Of several simultaneous uses, exactly one sets the password."""
        site, secret = self.invited(members=3)
        site.new_leader()
        with ThreadPoolExecutor(6) as pool:
            results = list(pool.map(lambda at: accept(site.members[at % 3], secret, str(at)), range(6)))
        self.assertEqual(sum("already been used" in it for it in results), 5, results)
        site.ctl(f"--user=dev:{results.index('accepted')}-password", "put", "/shop/fee", 2)

    @pytest.mark.long
    def test_outage(self):
        """Accepting fails, and the link works afterwards unless it has expired."""
        site, secret = self.invited(members=3)
        survivor = site.leader
        site.begin_outage()
        self.assertNotEqual(accept(survivor, secret), "accepted")
        site.end_outage()
        self.assert_works(survivor, secret)

    def test_full_store(self):
        """You can still create, accept and revoke invitations."""
        site, revoked = self.invited()
        site.fill()
        site.ctl("invite", "revoke", "dev")
        self.assertIn("revoked", accept(site.host, revoked))
        self.assert_works(site.host, invite(site.host, "dev"))

    def test_restore(self):
        """All open invitations in the backup are revoked, because they may have been used since. Invite those
        people again."""
        site, secret = self.invited()
        for _ in range(2):
            backup = site.backup()
            self.assert_works(site.host, secret)
            site.restore(backup)
            self.assertIn("restored", accept(site.host, secret))
            secret = invite(site.host, "dev")

    test_cloned_host = situations.does_not_apply("Only the cluster's members store invitations.")

    test_lost_host = situations.does_not_apply("Invitations are not tied to a host.")

    def test_changed_permission(self):
        """The link is refused if its role was deleted, or if a user has taken its name. That user stays unchanged."""
        site, secret = self.invited()
        site.ctl("role", "delete", "cfgstore:editor:shop")
        invite(site.host, "other")
        self.assertIn("revoked", accept(site.host, secret))
        secret = invite(site.host, "dev")
        site.ctl("user", "add", "dev:own")
        self.assertIn("exists", accept(site.host, secret))
        self.assertNotIn("editor", site.ctl("--user=dev:own", "user", "get", "dev"))
        site.ctl("user", "delete", "dev")
        self.assertIn("revoked", accept(site.host, secret))
