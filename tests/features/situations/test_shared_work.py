"""The recipe of docs/code/locks.md."""

import cfgstore
import pytest
from harness import PATIENCE_SECS, eventually
from features.situations import situations
from features.situations.clients import Php, PhpError, python

# A worker with the long time outlasts every wait of a test, so it never ends by expiry.
LONG, SHORT = 10 * PATIENCE_SECS, 6
PARTS = 4


class PythonWorker:
    def __init__(self, world, host, ttl=LONG):
        self.share = python(world, host).share("jobs", PARTS, ttl=ttl)

    def tokens(self):
        self.locks = self.share.rebalance()
        return {part: lock.token for part, lock in self.locks.items()}


class PhpWorker(Php):
    def __init__(self, world, host, ttl=LONG, settings=()):
        super().__init__(world, host, *settings)
        self(f"!($share = $config->share('jobs', parts: {PARTS}, ttl: {ttl}))")

    def tokens(self):
        found = self("(object) array_map(fn ($lock) => $lock->token, $share->rebalance())")
        return {int(part): token for part, token in found.items()}


class SharedWork(situations.Row):
    def balance(self, *workers):
        """Lets the workers rebalance until each has its share, and returns the token of each part."""

        def shares():
            found = [worker.tokens() for worker in workers]
            parts = [part for tokens in found for part in tokens]
            if len(parts) != len(set(parts)):
                raise RuntimeError(f"a part has two owners: {found}")
            is_balanced = all(len(tokens) == PARTS // len(workers) for tokens in found)
            return is_balanced and {part: token for tokens in found for part, token in tokens.items()}

        return eventually(shares, "a balance")

    def assert_greater(self, tokens, earlier):
        self.assertEqual([part for part in earlier if tokens[part] <= earlier[part]], [], (tokens, earlier))

    def test_restart(self):
        """Workers keep their parts and fencing tokens."""
        site = self.site()
        workers = PythonWorker(self.world, site.host), PhpWorker(self.world, site.host)
        tokens = self.balance(*workers)
        site.restart()
        self.assertEqual(self.balance(*workers), tokens)

    @pytest.mark.long
    def test_new_leader(self):
        """Workers keep their parts and fencing tokens."""
        site = self.site(members=3, agents=1)
        workers = PythonWorker(self.world, site.members.endpoints), PhpWorker(self.world, site.host)
        tokens = self.balance(*workers)
        site.new_leader()
        self.assertEqual(self.balance(*workers), tokens)

    @pytest.mark.long
    def test_outage(self):
        """Workers get `LockLost` during the outage. Those that join afterwards get all parts, with higher tokens."""
        site = self.site(members=3, agents=1)
        first, second = PythonWorker(self.world, site.host, SHORT), PhpWorker(self.world, site.host, SHORT)
        tokens = self.balance(first, second)
        site.begin_outage()
        self.assertRaises(cfgstore.LockLost, first.share.rebalance, PATIENCE_SECS)
        self.assertFalse(any(lock.is_held() for lock in first.locks.values()))
        self.assertRaisesRegex(PhpError, "LockLost", second, f"$share->rebalance({PATIENCE_SECS})")
        site.end_outage()
        self.assert_greater(self.balance(PhpWorker(self.world, site.host)), tokens)

    def test_full_store(self):
        """Workers keep their parts, and can leave. No worker can join, and unowned parts wait for free space."""
        site = self.site()
        leaving, staying = PythonWorker(self.world, site.host), PhpWorker(self.world, site.host)
        self.balance(leaving, staying)
        own = staying.tokens()
        site.fill()
        self.assertRaises(cfgstore.Exhausted, PythonWorker, self.world, site.host)
        leaving.share.close()
        self.assertEqual(staying.tokens(), own)
        site.free()
        self.assertLess(own.items(), self.balance(staying).items())

    def test_restore(self):
        """Workers get `LockLost`. Those that join afterwards get higher tokens, and never one from the backup."""
        site = self.site(members=1, agents=1)
        first = PhpWorker(self.world, site.host)
        self.balance(first)
        backup = site.backup()
        second = PythonWorker(self.world, site.host)
        tokens = self.balance(first, second)
        site.restore(backup)
        self.assertRaisesRegex(PhpError, "LockLost", first.tokens)
        self.assertRaises(cfgstore.LockLost, second.tokens)
        self.assert_greater(self.balance(PythonWorker(self.world, site.host)), tokens)

    def test_cloned_host(self):
        """Workers on the clone count as additional workers. They get their share, and no part has two owners."""
        site = self.site(members=1, agents=1)
        original = PhpWorker(self.world, site.host)
        tokens = self.balance(original)
        clone = PhpWorker(self.world, site.clone(site.host))
        self.balance(original, clone)
        self.assertLess(original.tokens().items(), tokens.items())
        self.assert_greater(clone.tokens(), {part: tokens[part] for part in clone.tokens()})

    @pytest.mark.long
    def test_lost_host(self):
        """After `ttl`, the other workers take over its parts with higher tokens, and keep their own."""
        site = self.site(members=1, agents=2)
        lost, other = PhpWorker(self.world, site.host, SHORT), PythonWorker(self.world, site.agents[1])
        self.balance(lost, other)
        of_lost, of_other = lost.tokens(), other.tokens()
        site.lose(site.host, lost.process)
        tokens = self.balance(other)
        self.assert_greater(tokens, of_lost)
        self.assertLess(of_other.items(), tokens.items())

    @pytest.mark.long
    def test_changed_permission(self):
        """A worker that loses access drops out, and the others take over its parts."""
        site = self.site(members=1, agents=1)
        site.enable_users({"web": {"/shop/": "readwrite"}})
        denied, other = PythonWorker(self.world, site.host, SHORT), PhpWorker(self.world, site.leader)
        self.balance(denied, other)
        tokens = denied.tokens()
        site.revoke("web", "/shop/")
        self.assertRaises((cfgstore.Denied, cfgstore.LockLost), denied.share.rebalance)
        self.assert_greater(self.balance(other), tokens)
        self.assertFalse(any(lock.is_held() for lock in denied.locks.values()))
        self.assertRaises(cfgstore.LockLost, denied.share.rebalance)
