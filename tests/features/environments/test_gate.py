"""`cfgctl env status --wait` as the gate of a rotation, through seeded outages, restores and stopped workers."""

import os
import random
import signal

import harness
import pytest
from features.environments.keys import PROD, declare, switch_off
from features.environments.status import WORKER, hosts, until_current, until_found
from features.environments.unix_users import Users
from harness import eventually
from operations.join.joining import add_host, create, restore_after_loss, token

pytestmark = pytest.mark.root
FIRST_SEED = int(os.environ.get("SEED", "0"))
SEEDS, ROUNDS = (6, 10) if harness.LONG else (1, 3)


class Web:
    """An application host with a pool, and a worker that prints its password."""

    def __init__(self, users, member):
        self.users, self.host = users, add_host(member, users.store(), "--env", PROD)
        users.link(self.host, PROD)
        self.script = users.directory(PROD) / "artisan"
        self.script.write_text(WORKER.replace("'ready'", "getenv('DB_PASSWORD')"))
        settings = f"cfgstore.data_dir={self.host.dir}", "cfgstore.timeout=60"
        self.pool = harness.Fpm(users.world, *settings, workers=1, env=self.host.env())
        self.start_worker()

    def start_worker(self):
        command = self.users.php_command("root", self.script, "queue:work")
        self.worker = self.users.world.spawn(*command, env=self.host.env())
        eventually(self.worker.log, "the worker's start")

    def passwords_in_use(self):
        of_worker = [self.worker.log()] if self.worker.poll() is None else []
        return {self.pool.respond(self.users.directory(PROD) / "index.php")[1], *of_worker}


class Fleet:
    """Each fault returns the function that ends it."""

    def __init__(self, world):
        self.users = Users(world)
        self.member = declare(create(self.users.store()))
        self.backup = self.member.ctl("backup", "create").strip()
        self.webs = [Web(self.users, self.member) for _ in range(2)]

    def freeze_server(self, web):
        web.host.pause()
        return web.host.resume

    def stop_server(self, web):
        web.host.stop()
        return web.host.start

    def crash_server(self, web):
        switch_off(web.host)
        return web.host.start

    def freeze_worker(self, web):
        web.worker.send_signal(signal.SIGSTOP)
        return lambda: web.worker.send_signal(signal.SIGCONT)

    def restart_member_while_host_is_down(self, web):
        web.host.stop()
        self.member.kill()
        self.member.start()
        return web.host.start

    def restore_while_host_is_down(self, web):
        backup = self.member.ctl("backup", "create").strip()
        web.host.stop()
        self.member.ctl("backup", "restore", backup, "--yes")
        return web.host.start

    def restore_from_before_the_hosts(self, _web):
        restore_after_loss(self.member, self.backup)

        def join_again():
            for web in self.webs:
                web.host.ctl("join", token(self.member, "host", "--env", PROD), f"--name={web.host.name}")

        return join_again

    def passes_gate(self, password, timeout_secs):
        done = self.member.try_ctl("env", "status", PROD, "--wait", f"--wait-timeout={timeout_secs}")
        assert done.returncode in (0, 8), done.stderr
        if done.returncode == 0:
            assert [web.passwords_in_use() for web in self.webs] == [{password}] * len(self.webs), done.stdout
        return done.returncode == 0


FAULTS = [
    Fleet.freeze_server,
    Fleet.stop_server,
    Fleet.crash_server,
    Fleet.freeze_worker,
    Fleet.restart_member_while_host_is_down,
    Fleet.restore_while_host_is_down,
    Fleet.restore_from_before_the_hosts,
]


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_the_gate_opens_only_once_nothing_has_the_old_password(world, seed):
    chance, fleet = random.Random(seed), Fleet(world)
    faults = chance.sample(FAULTS * 2, ROUNDS)
    for number, fault in enumerate(faults):
        print(number, fault.__name__)
        password = f"password-{number}"
        end_fault = fault(fleet, chance.choice(fleet.webs))
        fleet.member.ctl("env", "set", PROD, f"DB_PASSWORD={password}")
        # A new leader listens to the hosts for ten seconds before it trusts its list.
        fleet.passes_gate(password, chance.choice([2, 15]))

        end_fault()
        assert fleet.passes_gate(password, harness.PATIENCE_SECS)
        for web in fleet.webs:
            web.worker.wait(harness.PATIENCE_SECS)
            web.start_worker()


def test_a_restored_cluster_waits_only_for_the_hosts_of_the_environment(world):
    users = Users(world)
    member = declare(create(users.store()), PROD, "blog/prod")
    earlier = add_host(member, users.store(), "--env", PROD)
    backup = member.ctl("backup", "create").strip()
    later, of_blog = (add_host(member, users.store(), "--env", name) for name in (PROD, "blog/prod"))
    users.link(earlier, PROD)
    for host in earlier, later, of_blog:
        host.kill()

    said = member.try_ctl("backup", "restore", backup, "--yes").stderr
    assert all(host.name in said.partition("`env status` waits")[2] for host in (earlier, later))
    assert "since the restore" in until_found(member.restart(), "silent", "silent")
    eventually(lambda: {host["state"] for host in hosts(member, "--lost-after=10s").values()} == {"lost"})

    member.ctl("cluster", "remove", later.name)
    earlier.start()
    until_current(member)
    assert list(hosts(member)) == [earlier.name]
