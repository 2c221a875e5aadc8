"""A lock lasts through restarts and changes of role while its holder uses it, and no longer."""

import fcntl
import json
import shutil
from pathlib import Path

import pytest

from harness import BUILD, eventually, run
from harness.fpm import Fpm, receive, send
from harness.jobs import Job, leases, locks_held
from operations.join.joining import add_host, add_member, create, token


def keeps(host, count=1):
    eventually(lambda: locks_held(host) == count, f"{host.name} to keep {count} locks")


def contained_job(world, host):
    """Starts a job of another user in the server's group, with its own process ids and network."""
    world.dir.chmod(0o755)
    shutil.copy(BUILD / "cfgstore.so", world.dir)
    host.build = world.dir
    wrapper = "unshare", "-pnf", "setpriv", "--reuid=65534", "--clear-groups"
    job = Job(world, host, f"cfgstore.endpoints={host.socket}", wrapper=wrapper)
    host.build = BUILD
    return job


@pytest.fixture(params=["store", "agent"])
def host(request, world):
    return world.store() if request.param == "store" else world.agent(world.cluster(1))


def test_locks_and_recipes_last_through_restarts_and_a_crash_of_the_successor(world, host):
    job = Job(world, host).lock()
    job("$all = [$job, $c->readLock('r', 3600), $c->semaphore('s', 2, 3600)]")
    job("$all[] = ($latch = $c->leaderLatch('l', 'me', 3600))->awaitLeadership(60)")
    keeps(host.restart(), 4)
    keeps(host.restart().restart(), 4)
    host.kill()
    keeps(host.start(), 4)
    # Another call lets the job begin to resume its locks.
    job("$c->put('a', 1)")
    keeps(host.restart(), 4)
    assert job("array_map(fn ($lock) => $lock->isHeld(), $all)") == [True] * 4
    keeps(host, 4)
    job("$job->release()")
    assert leases(host) == 3


@pytest.mark.parametrize("is_down", [True, False])
def test_a_lock_ends_with_its_use(world, host, is_down):
    killed, replaced, parent, staying = (Job(world, host).lock(name) for name in "axde")
    # Unlike a lock, a latch ends with its object.
    dropped = Job(world, host)
    dropped("$b = $c->leaderLatch('/shop/b', ttl: 3600)")
    # A child neither keeps its parent's lock nor ends it. This one lives until the test closes its input.
    parent("pcntl_fork() ?: exit(fgets(STDIN))")
    world.callback(parent.process.stdin.close)
    staying("pcntl_waitpid(pcntl_fork() ?: exit(), $status)")
    host.stop() if is_down else keeps(host.restart(), 5)
    killed.process.kill()
    parent.process.kill()
    dropped("$b = null")
    replaced.send("pcntl_exec('/bin/cat')")
    if is_down:
        host.start()
    dropped.lock("b")("$b->release()")
    eventually(lambda: leases(host) == 1)
    assert staying("$e->isHeld()")


def test_a_lock_ends_with_its_request_although_the_worker_lives_on(world):
    host, script = world.store(), world.dir / "job.php"
    script.write_text("""<?php
        $lock = (new Cfgstore\\Client())->lock('job', 3600);
        touch('held');
        while (!@unlink('go')) usleep(1000);
        unlink('held');
        if (isset($_GET['fatal'])) str_repeat('x', 1 << 30);""")
    fpm = Fpm(world, f"cfgstore.endpoints={host.socket}", "cfgstore.timeout=60", workers=1)
    for query, is_down in ("", True), ("fatal", True), ("", False), ("fatal", False):
        request = send(fpm.address, script, query)
        eventually((world.dir / "held").exists)
        host.stop() if is_down else keeps(host.restart())
        (world.dir / "go").touch()
        receive(request)
        if is_down:
            host.start()
        eventually(lambda: leases(host) == 0)


def test_a_copy_of_the_disk_neither_keeps_nor_releases_the_lock(world):
    cluster = world.cluster(1)
    host = world.agent(cluster)
    job = Job(world, host).lock()
    host.stop()
    shutil.copytree(host.dir, world.dir / "copy", ignore=shutil.ignore_patterns("mirror*"))
    copy = world.agent(cluster, name="copy")
    assert json.loads((copy.dir / "held-locks").read_text())["locks"] == {}
    keeps(host.start())
    assert job("$job->isHeld()")


@pytest.mark.parametrize("case", ["in use", "rebooted", "other cluster"])
def test_the_first_format_is_read(world, case):
    host = world.store()
    header = host.call("lease/grant", {"ID": 4711, "TTL": 3600})["header"]
    host.call("lock/lock", {"name": "am9i", "lease": 4711})
    host.stop()
    saved = json.loads(Path(__file__).with_name("held-locks-1.json").read_text())
    if case != "other cluster":
        saved["locks"]["4711"]["cluster_id"] = int(header["cluster_id"])
    (host.dir / "held-locks").write_text(json.dumps(saved))
    with open(host.dir / "lock-holders") as holders:
        if case != "rebooted":
            fcntl.lockf(holders, fcntl.LOCK_SH, 1, 4711)
        host.start()
        if case == "in use":
            keeps(host)
        else:
            eventually(lambda: not json.loads((host.restart().dir / "held-locks").read_text())["locks"])
        assert leases(host) == (case != "rebooted")


@pytest.mark.long
@pytest.mark.root
def test_a_holder_in_a_container_keeps_its_lock_while_its_rule_applies(world, host):
    host.ctl("role", "add", "shop")
    host.ctl("role", "grant-permission", "shop", "readwrite", "--prefix", "/")
    (host.dir / "local-access").write_text("user:65534=shop")
    job = contained_job(world, host.restart()).lock()
    keeps(host.restart())
    assert job("$job->isHeld()")
    (host.dir / "local-access").write_text("user:65533=shop")
    host.restart()
    eventually(lambda: "cannot take over a lock" in host.log())
    assert locks_held(host) == 0


@pytest.mark.root
@pytest.mark.isolated
class TestFullDisk:
    def test_an_agent_whose_socket_is_elsewhere_hands_its_locks_over(self, world):
        disk, socket = world.dir / "agent", world.dir / "agent.sock"
        disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=1m,mode=700", "tmpfs", disk)
        world.callback(run, "umount", "-l", disk)
        (member,) = cluster = world.cluster(1)
        host = world.agent(cluster, "--socket", socket, name="agent")
        job = Job(world, host, f"cfgstore.endpoints=unix://{socket}").lock()
        with pytest.raises(OSError, match="No space"):
            (disk / "filler").write_bytes(bytes(2 << 20))
        host.restart()
        assert leases(member) == 1
        job.process.kill()
        eventually(lambda: leases(member) == 0)


@pytest.mark.root
def test_a_lock_lasts_through_the_creation_of_a_cluster(world):
    host = world.store()
    host.dir.chmod(0o750)
    job = contained_job(world, host.restart()).lock()
    keeps(create(host))
    assert job("$job->isHeld()")


@pytest.mark.long
def test_a_lock_outlasts_its_ttl_in_each_role(world):
    first = create(world.store())
    host = add_host(first, world.store())
    job = Job(world, host).lock(ttl=15)
    for change in (
        lambda: host.ctl("join", token(first, "host", "--prefix=/shop/")),
        lambda: add_member(first, host),
        lambda: host.ctl("join", token(first, "host")),
        lambda: host.ctl("join", token(first, "host"), "--name=other"),
    ):
        change()
        keeps(host)
    witness = {"ID": first.call("lease/grant", {"TTL": 17})["ID"]}
    eventually(lambda: witness not in first.call("lease/leases").get("leases", []))
    assert job("$job->isHeld()")
