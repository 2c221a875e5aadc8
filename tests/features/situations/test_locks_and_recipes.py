"""Locks, and the recipes of docs/code/locks.md."""

import cfgstore
import pytest
from harness import BUILD, PATIENCE_SECS, eventually
from features.situations import situations
from features.situations.clients import Php, PhpError, python

# A lock with the long time outlasts every wait of a test, so it never ends by expiry.
LONG, SHORT = 10 * PATIENCE_SECS, 6


class LocksAndRecipes(situations.Row):
    def hold_all(self, client, ttl):
        """Returns the locks of one holder of each kind, and the objects that keep them."""
        client.put_job("mail", "welcome")
        latch, job = client.leader_latch("cron", "first", ttl=ttl), client.take_job("mail", ttl=ttl)
        self.kept = latch, job
        locks = client.lock("l", ttl=ttl), client.write_lock("a", ttl=ttl), client.semaphore("s", 1, ttl=ttl)
        return [*locks, latch.await_leadership(), job.lock]

    def assert_all_taken(self, client):
        self.assertRaises(cfgstore.LockBusyError, client.lock, "l")
        self.assertRaises(cfgstore.LockBusyError, client.read_lock, "a")
        self.assertRaises(cfgstore.LockBusyError, client.semaphore, "s", 1)
        self.assertEqual(client.leader("cron"), "first")
        self.assertIsNone(client.take_job("mail"))

    def assert_all_pass_on(self, client, old_tokens):
        wait = {"wait": PATIENCE_SECS}
        latch, job = client.leader_latch("cron", "second"), client.take_job("mail", **wait)
        locks = client.lock("l", **wait), client.write_lock("a", **wait), client.semaphore("s", 1, **wait)
        for lock, old in zip([*locks, latch.await_leadership(**wait), job.lock], old_tokens):
            self.assertGreater(lock.token, old)
        self.assertEqual((job.value(), job.attempts), ("welcome", 2))
        job.complete()
        for lock in locks:
            lock.release()

    def assert_all_end(self, client, locks):
        eventually(lambda: not any(lock.is_held() for lock in locks), "the loss of all locks")
        for lock in locks:
            with self.assertRaises((cfgstore.LockLost, cfgstore.Conflict)):
                client.transaction().if_held(lock).put("late", 1).commit()

    def test_restart(self):
        """Holders keep their locks and jobs if the
        [agent is back within `ttl`](../operate/hosts.md#locks-when-the-agent-restarts-or-fails).

        Nobody else gets them, and a release passes them on.
        """
        site = self.site()
        client, php = python(self.world, site.host), Php(self.world, site.host)
        locks = self.hold_all(client, LONG)
        php(f"($lock = $config->lock('php', ttl: {LONG}))->token")
        site.restart()
        self.assertTrue(php("$lock->isHeld()") and all(lock.is_held() for lock in locks))
        self.assert_all_taken(client)
        self.assertNotEqual(site.host.try_ctl("lock", "/shop/php", "--", "true").returncode, 0)
        php("$lock->release()")
        site.host.ctl("lock", "/shop/php", "--", "true")
        tokens = [lock.token for lock in locks]
        for lock in locks:
            lock.release()
        self.assert_all_pass_on(client, tokens)

    @pytest.mark.long
    def test_new_leader(self):
        """Holders keep their locks and jobs, and waiting callers still get their turn."""
        site = self.site(members=3, agents=1)
        client, waiter = python(self.world, site.host), Php(self.world, site.host)
        locks = self.hold_all(client, LONG)
        waiter.send(f"$config->writeLock('a', ttl: {LONG}, wait: {LONG})->token")
        participants = ("get", "--prefix", "/_cfgstore/lock//shop/a##rwlock/participants/")
        eventually(lambda: site.ctl(*participants).count("participants/") == 2, "the waiter")
        site.new_leader()
        self.assertTrue(all(lock.is_held() for lock in locks))
        self.assert_all_taken(client)
        token = locks[1].token
        locks[1].release()
        self.assertGreater(waiter.result(), token)

    @pytest.mark.long
    def test_outage(self):
        """Holders find out during the outage that they have lost their locks. Afterwards, others get the locks and
        jobs.
        """
        site = self.site(members=3, agents=1)
        client = python(self.world, site.host)
        locks = self.hold_all(client, SHORT)
        tokens = [lock.token for lock in locks]
        command = BUILD / "cfgctl", "lock", "/shop/program", "--ttl", SHORT, "--", "sh", "-c", "echo held; sleep 999"
        program = self.world.spawn(*command, env=site.host.env())
        eventually(lambda: "held" in program.log())
        site.begin_outage()
        eventually(lambda: not any(lock.is_held() for lock in locks), "the loss of all locks")
        self.assertNotEqual(program.wait(PATIENCE_SECS), 0)
        site.end_outage()
        self.assert_all_pass_on(client, tokens)
        self.assert_all_end(client, locks)

    def test_full_store(self):
        """Holders can keep, downgrade and release their locks, and complete their jobs. New callers get `Exhausted`."""
        site = self.site(members=1, agents=1)
        client, php = python(self.world, site.host), Php(self.world, site.host)
        locks = self.hold_all(client, LONG)
        site.fill()
        self.assertTrue(all(lock.is_held() for lock in locks))
        for call in "lock('b')", "readLock('b')", "semaphore('b', 1)", "leaderLatch('b')", "putJob('b', 1)":
            self.assertRaisesRegex(PhpError, "ExhaustedException", php, f"$config->{call}")
        locks[1].downgrade()
        self.kept[1].complete()
        self.assertEqual(client.count_jobs("mail"), 0)
        for lock in locks:
            lock.release()
        self.assertIsNone(client.leader("cron"))
        site.free()
        php("[$config->lock('l'), $config->writeLock('a'), $config->semaphore('s', 1)]")

    @pytest.mark.long
    def test_restore(self):
        """Holders lose all locks, but a lock in the backup may block others until its `ttl` has run out. Fencing tokens
        keep increasing after a restore. The jobs in the backup run again.
        """
        site = self.site(members=1, agents=1)
        client, ttl = python(self.world, site.host), 15
        locks = self.hold_all(client, ttl)
        # The backup knows this writer as a reader, so the restored store would admit other readers.
        upgraded = python(self.world, site.members.endpoints).read_lock("b", ttl=ttl)
        backup = site.backup()
        upgraded.upgrade()
        later = client.lock("later", ttl=LONG)
        self.kept[1].complete()
        tokens = [later.token] * len(locks)
        site.restore(backup)
        eventually(lambda: not any(lock.is_held() for lock in [*locks, upgraded, later]), "the loss of all locks")
        self.assert_all_pass_on(client, tokens)
        self.assert_all_end(client, [*locks, later])

    @pytest.mark.long
    def test_restore_of_the_embedded_store(self):
        """A holder does not take its lock over into the restored store."""
        site = self.site()
        php = Php(self.world, site.host)
        php(f"($lock = $config->readLock('a', ttl: {LONG}))->token")
        backup = site.backup()
        php("$lock->upgrade()")
        site.host.stop()
        site.restore(backup)
        self.assertFalse(php("$lock->isHeld()"))
        python(self.world, site.host).write_lock("a", wait=PATIENCE_SECS)

    @pytest.mark.long
    def test_restore_before_the_next_renewal(self):
        """A holder cannot write to the restored store, although that has the key and the token of its lock."""
        site = self.site(members=1, agents=1)
        plain, reader = Php(self.world, site.host), Php(self.world, site.host)
        plain(f"($lock = $config->lock('a', ttl: {LONG}))->token")
        reader(f"($lock = $config->readLock('b', ttl: {LONG}))->token")
        site.restore(site.backup())
        for php in plain, reader:
            self.assertRaisesRegex(PhpError, "LockLostException.*restored", php, "$config->put('n', 1)")

    def test_cloned_host(self):
        """The clone holds none of the original's locks, and starting or stopping it does not release them."""
        site = self.site(members=1, agents=1)
        client = python(self.world, site.host)
        locks = self.hold_all(client, LONG)
        clone = site.clone(site.host)
        self.assert_all_taken(python(self.world, clone))
        clone.stop()
        for lock in locks:
            client.transaction().if_held(lock).put("still", 1).commit()

    @pytest.mark.long
    def test_lost_host(self):
        """After `ttl`, other hosts get its jobs and locks, with higher fencing tokens. Barriers stop waiting for it."""
        site = self.site(members=1, agents=2)
        lost, other = (python(self.world, agent) for agent in site.agents)
        locks = self.hold_all(lost, SHORT)
        tokens, party = [lock.token for lock in locks], Php(self.world, site.host)
        party.send(f"!($barrier = $config->doubleBarrier('round', 2, ttl: {SHORT}))")
        barrier = other.double_barrier("round", 2)
        party.result()
        site.lose(site.host, party.process)
        self.assert_all_pass_on(other, tokens)
        barrier.leave()

    @pytest.mark.long
    def test_changed_permission(self):
        """A holder that loses access loses its locks to others, and cannot take new ones."""
        site = self.site(members=1, agents=1)
        site.enable_users({"web": {"/shop/": "readwrite"}})
        client = python(self.world, site.host)
        locks = self.hold_all(client, SHORT)
        tokens = [lock.token for lock in locks]
        site.revoke("web", "/shop/")
        eventually(lambda: not any(lock.is_held() for lock in locks), "the loss of all locks")
        self.assertRaises(cfgstore.Denied, client.lock, "b")
        self.assert_all_pass_on(python(self.world, site.leader), tokens)
        site.grant("web", "/shop/")
        client.lock("b").release()
