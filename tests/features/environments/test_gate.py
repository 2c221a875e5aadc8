"""The `--wait` of writes and of `env status`, through seeded outages, restores and stopped workers."""

import json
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
LIMIT = f"/{PROD}/settings/limit"


class Web:
    """An application host with a pool, and a worker that prints its password."""

    def __init__(self, users, member):
        self.users, self.host = users, add_host(member, users.store(), "--env", PROD)
        users.link(self.host, PROD)
        self.script = users.directory(PROD) / "artisan"
        # While this file exists, the worker's shutdown fails, so that it does not come back.
        self.obstacle = users.world.dir / f"{self.host.name}.obstacle"
        worker = WORKER.replace("=> exit", "=> exit(file_exists(getenv('OBSTACLE')) ? 3 : 0)")
        self.script.write_text(worker.replace("'ready'", "getenv('DB_PASSWORD'), PHP_EOL"))
        self.limit_page = users.directory(PROD) / "limit.php"
        self.limit_page.write_text(f"<?php echo (new Cfgstore\\Client())->get('{LIMIT}');")
        settings = f"cfgstore.data_dir={self.host.dir}", "cfgstore.timeout=60"
        self.pool = harness.Fpm(users.world, *settings, workers=1, env=self.host.env())

    def start_worker(self):
        command = self.users.php_command("root", self.script, "queue:work")
        self.worker = self.users.world.spawn(*command, env=self.host.env() | {"OBSTACLE": str(self.obstacle)})
        eventually(self.worker.log, "the worker's start")

    def worker_passwords(self):
        return [line for line in self.worker.log().splitlines() if " " not in line]

    def passwords_in_use(self):
        of_worker = self.worker_passwords()[-1:] if self.worker.poll() is None else []
        return {self.pool.respond(self.users.directory(PROD) / "index.php")[1], *of_worker}


class Fleet:
    """Each fault returns the function that ends it."""

    def __init__(self, world):
        self.users = Users(world)
        self.member = declare(create(self.users.store()))
        self.copy, self.files = world.dir / "shop.copy", world.dir / "settings"
        self.files.mkdir()
        self.export()
        self.backup = self.member.ctl("backup", "create").strip()
        # The hosts that have signed off, and those that the cluster has never heard of.
        self.stopped, self.unknown = set(), set()
        self.webs = [Web(self.users, self.member) for _ in range(2)]
        # The hosts share their processes, so a link would take another host's worker for one of its own.
        for web in self.webs:
            web.start_worker()

    def freeze_server(self, web):
        web.host.pause()
        return web.host.resume

    def stop_server(self, web):
        web.host.stop()
        self.stopped = {web.host.name}
        return web.host.start

    def crash_server(self, web):
        switch_off(web.host)
        return web.host.start

    def freeze_worker(self, web):
        web.worker.send_signal(signal.SIGSTOP)
        return lambda: web.worker.send_signal(signal.SIGCONT)

    def lose_worker(self, web):
        web.obstacle.touch()

        def replace_worker():
            web.worker.wait(harness.PATIENCE_SECS)
            web.obstacle.unlink()
            web.start_worker()

        return replace_worker

    def restart_member_while_host_is_down(self, web):
        start = self.stop_server(web)
        self.member.kill()
        self.member.start()
        return start

    def restore_while_host_is_down(self, web):
        return self.restore_during(self.stop_server, web)

    def restore_while_host_is_frozen(self, web):
        return self.restore_during(self.freeze_server, web)

    def restore_during(self, fault, web):
        backup = self.member.ctl("backup", "create").strip()
        end_fault = fault(web)
        self.member.ctl("backup", "restore", backup, "--yes")
        return end_fault

    def restore_from_before_the_hosts(self, _web):
        restore_after_loss(self.member, self.backup)
        self.unknown = {web.host.name for web in self.webs}

        def join_again():
            for web in self.webs:
                web.host.ctl("join", token(self.member, "host", "--env", PROD), f"--name={web.host.name}")

        return join_again

    def export(self):
        # After a restore, the export is refused until the hosts have given up their earlier values.
        export = "env", "export", PROD, "--outage-copy", "--force", "-o", self.copy
        eventually(lambda: self.member.ctl(*export), pause=0.5)

    def hosts_confirmed_by(self, timeout_secs, *write):
        """Makes a write with --wait, and returns the hosts for which its success stands."""
        done = self.member.try_ctl(*write, "--json", "--wait", f"--wait-timeout={timeout_secs}")
        assert done.returncode in (0, 8), done.stderr
        result = json.loads(done.stdout.splitlines()[-1])
        assert result["confirmed"] == (done.returncode == 0)
        if not result["confirmed"]:
            return []
        skipped = {host["name"] for host in result["not_awaited"]}
        assert skipped <= self.stopped, result
        return [web for web in self.webs if web.host.name not in skipped | self.unknown]

    def put(self, value, timeout_secs):
        return self.write_limit(value, timeout_secs, "put", LIMIT, value, "--type=string")

    def apply(self, value, timeout_secs):
        (self.files / "limit.json").write_text(json.dumps(value))
        prefix = LIMIT.removesuffix("limit")
        return self.write_limit(value, timeout_secs, "apply", "-f", self.files, "--prefix", prefix, "--overwrite")

    def write_limit(self, value, timeout_secs, *write):
        confirmed = self.hosts_confirmed_by(timeout_secs, *write)
        assert [web.pool.respond(web.limit_page)[1] for web in confirmed] == [value] * len(confirmed)
        return confirmed

    def set_password(self, password, timeout_secs):
        confirmed = self.hosts_confirmed_by(timeout_secs, "env", "set", PROD, f"DB_PASSWORD={password}")
        assert [web.passwords_in_use() for web in confirmed] == [{password}] * len(confirmed)
        return confirmed

    def repeat_until_all_confirm(self, write, value):
        # A host that has signed off is skipped until its next report. A wrong value must not lead to another try.
        self.unknown = set()
        assert any(write(self, value, 15) == self.webs for _ in range(8))
        self.stopped = set()

    def passes_gate(self, password, timeout_secs):
        done = self.member.try_ctl("env", "status", PROD, "--wait", f"--wait-timeout={timeout_secs}")
        print(done.stdout, done.stderr)
        assert done.returncode in (0, 8), done.stderr
        if done.returncode == 0:
            assert [web.passwords_in_use() for web in self.webs] == [{password}] * len(self.webs), done.stdout
            assert [web.worker.poll() for web in self.webs] == [None] * len(self.webs), done.stdout
            assert password in self.copy.read_text(), done.stdout
        return done.returncode == 0


FAULTS = [
    Fleet.freeze_server,
    Fleet.stop_server,
    Fleet.crash_server,
    Fleet.freeze_worker,
    Fleet.lose_worker,
    Fleet.restart_member_while_host_is_down,
    Fleet.restore_while_host_is_down,
    Fleet.restore_while_host_is_frozen,
    Fleet.restore_from_before_the_hosts,
]
WRITES = [Fleet.put, Fleet.apply, Fleet.set_password]


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_the_gate_opens_only_once_nothing_has_the_old_password(world, seed):
    chance, fleet = random.Random(seed), Fleet(world)
    faults = chance.sample(FAULTS * 2, ROUNDS)
    for number, fault in enumerate(faults):
        write = WRITES[(seed + number) % len(WRITES)]
        print(number, fault.__name__, write.__name__)
        password = f"password-{number}"
        end_fault = fault(fleet, chance.choice(fleet.webs))
        # A new leader listens to the hosts for ten seconds before it trusts its list.
        timeout_secs = chance.choice([2, 15])
        write(fleet, password, timeout_secs)
        if write != Fleet.set_password:
            fleet.member.ctl("env", "set", PROD, f"DB_PASSWORD={password}")
        is_exported = chance.random() < 0.7
        if is_exported:
            fleet.export()
        fleet.passes_gate(password, timeout_secs)

        end_fault()
        fleet.repeat_until_all_confirm(write, password)
        if not is_exported:
            assert not fleet.passes_gate(password, 7)
            fleet.export()
        assert fleet.passes_gate(password, harness.PATIENCE_SECS // 2)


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
    for write in ("put", LIMIT, "1"), ("env", "set", PROD, "DB_PASSWORD=second"):
        waited = member.try_ctl(*write, "--wait", "--wait-timeout=0.1")
        assert waited.returncode == 8 and f"{earlier.name} is silent since the restore" in waited.stderr
        assert of_blog.name not in waited.stderr
    eventually(lambda: {host["state"] for host in hosts(member, "--lost-after=10s").values()} == {"lost"})

    member.ctl("cluster", "remove", later.name)
    earlier.start()
    until_current(member)
    assert list(hosts(member)) == [earlier.name]
