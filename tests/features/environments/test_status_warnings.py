"""What `cfgctl env status` says about served requests, departed workers and ignored edits."""

import json
import re
import shutil
import signal
import struct

import harness
import pytest
from features.environments.frameworks import FETCH, SYMFONY
from features.environments.keys import PROD, STAGING, declare
from features.environments.status import DAEMON, WORKER, start, until_current, until_found, until_warned
from features.environments.test_links import ENV, PASSWORD, Site
from features.environments.unix_users import BLOG, SHOP, Users
from harness import eventually

WAIT_TIMEOUT = f"--wait-timeout={harness.PATIENCE_SECS}"
MESSENGER_WITHOUT_LISTENERS = """<?php
use Symfony\\Component\\Messenger as M;
require 'vendor/autoload.php';
echo 'ready';
$queue = new M\\Transport\\InMemory\\InMemoryTransport();
(new M\\Worker(['jobs' => $queue], new M\\MessageBus()))->run(['sleep' => 1e5]);"""


@pytest.fixture
def site(world):
    site = Site(world).linked()
    site.write("artisan", WORKER)
    return site


def test_it_names_the_server_that_has_answered_a_request(site):
    pool = site.pool()
    site.sh(f"php {site.page}")
    assert "no request seen" in until_found(site.host, "unserved", among="requests")
    pool.respond(site.page)
    pool.stop()
    site.host.restart()
    assert "pool shop of php-fpm" in until_found(site.host, "served", among="requests")


def test_a_worker_is_listed_until_one_with_its_arguments_runs(site):
    lines = [f"php artisan queue:work --queue={queue}" for queue in ("mail", "video")]
    # A worker whose shutdown fails does not come back.
    site.write("artisan", WORKER.replace("=> exit", "=> exit(3)"))
    workers = [start(site, line) for line in lines]
    site.set("DB_PASSWORD=second")
    assert [worker.wait(harness.PATIENCE_SECS) for worker in workers] == [3, 3]
    eventually(lambda: "queue:work (and 1 more) stopped for a change" in until_found(site.host, "worker_left"))
    assert site.host.try_ctl("env", "status", ENV, "--wait", "--wait-timeout=1").returncode == 8

    start(site, lines[0])
    start(site, lines[0])
    eventually(lambda: "queue:work stopped for a change" in until_found(site.host, "worker_left"))
    last = start(site, lines[1])
    until_warned(site.host)

    # A write names the workers that need a person, and those can be forgotten.
    waited = site.host.try_ctl("env", "set", ENV, "DB_PASSWORD=third", "--wait", WAIT_TIMEOUT)
    assert waited.returncode == 0 and last.wait(harness.PATIENCE_SECS) == 3, waited.stderr
    forget = re.search(r"no successor is running.*`cfgctl (env forget .*)`", waited.stderr)[1].split()
    site.host.ctl(*forget)
    until_current(site.host.restart())
    assert site.host.try_ctl(*forget).returncode == 1

    start(site, "php artisan queue:work --queue=other")
    site.set("DB_PASSWORD=fourth")
    until_found(site.host, "worker_left")


def test_a_write_waits_for_workers_and_only_names_what_needs_a_person(site):
    site.write("daemon.php", DAEMON)
    worker, daemon = start(site, "php artisan queue:work"), start(site, "php daemon.php")
    worker.send_signal(signal.SIGSTOP)
    write = "env", "set", ENV, "DB_PASSWORD=second", "--wait"
    site.host.ctl(*write[:-1])
    until_found(site.host, "old_values", "old_values")
    waited = site.host.try_ctl(*write, "--wait-timeout=1")
    assert waited.returncode == 8 and f"(process {worker.pid}) has old values" in waited.stderr
    # Another key concerns no process.
    site.host.ctl("put", f"/{ENV}/limit", "1", "--wait", WAIT_TIMEOUT)

    worker.send_signal(signal.SIGCONT)
    waited = site.host.try_ctl(*write, WAIT_TIMEOUT)
    assert waited.returncode == 0 and "current" not in waited.stdout + waited.stderr, waited.stderr
    assert f"(process {daemon.pid}) has old values" in waited.stderr and f"(process {worker.pid})" not in waited.stderr
    assert site.host.try_ctl("env", "status", ENV, "--wait", "--wait-timeout=1").returncode == 8


def test_the_writer_of_one_variable_waits_for_workers_without_seeing_them(site):
    key, user = f"/{ENV}/env/HOST", "--user=clerk:clerk-password"
    site.host.flags.append("--bcrypt-cost=4")
    site.host.restart().enable_auth({"clerk": {key: "readwrite"}})
    worker = start(site, "php artisan queue:work")
    worker.send_signal(signal.SIGSTOP)

    def names_only_the_cause():
        waited = site.host.try_ctl(user, "put", key, '"db2"', "--wait", "--wait-timeout=1")
        assert waited.returncode == 8 and "queue:work" not in waited.stderr, waited.stderr
        return "with the cause old_values" in waited.stderr

    eventually(names_only_the_cause)
    worker.send_signal(signal.SIGCONT)
    site.host.ctl(user, "put", key, '"db2"', "--wait", WAIT_TIMEOUT)
    eventually(lambda: worker.log().count("ready") == 2)
    assert site.host.try_ctl(user, "env", "status", ENV).returncode == 5


def test_a_worker_that_a_deployment_stops_is_not_missed(site):
    worker = start(site, "php artisan queue:work")
    worker.terminate()
    worker.wait(harness.PATIENCE_SECS)
    site.set("DB_PASSWORD=second")
    until_warned(site.host)


@pytest.mark.fetches(*FETCH)
def test_a_messenger_without_signal_listeners_restarts(site):
    shutil.rmtree(site.dir)
    SYMFONY.install(site.dir)
    site.write("bin/console", MESSENGER_WITHOUT_LISTENERS)
    worker = start(site, "php bin/console messenger:consume")
    site.set("DB_PASSWORD=second")
    eventually(lambda: worker.log().count("ready") == 2)
    until_current(site.host)


def test_an_edit_by_hand_is_reported_on_its_host_until_the_variable_is_left_to_the_file(site):
    site.set("TITLE=Shop", "--wait", WAIT_TIMEOUT)
    site.write(".env", f"TITLE=Edited\nDB_PASSWORD={PASSWORD}\n")
    assert "has other values: TITLE;" in until_found(site.host, "ignored_edit")
    site.host.ctl("env", "unset", ENV, "TITLE")
    until_warned(site.host)

    # A line that a rotation has left behind is no edit.
    site.set("DB_PASSWORD=second")
    (site.dir / ".env").touch()
    assert "has other values: DB_PASSWORD;" in until_warned(site.host, "ignored_edit")
    site.write(".env", "")
    until_warned(site.host)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def slot_with(key, note):
    """Follows version 1 of the notes page, which later versions must read."""
    content = json.dumps(note).encode()
    fields = struct.pack("<IQQ", len(content), key, 1) + content
    return (struct.pack("<I", crc32c(fields)) + fields).ljust(1024, b"\0")


@pytest.mark.root
def test_a_note_about_a_neighbours_environment_is_ignored(world):
    users = Users(world)
    host = declare(users.store(), PROD, STAGING)
    users.link(host, PROD, "--unix-user", BLOG)
    users.link(host, STAGING, "--unix-user", SHOP)

    slots = b""
    for key, environment in enumerate([PROD, STAGING]):
        link = {"environment": environment, "directory": str(users.directory(environment)), "boot_ms": 1}
        slots += slot_with(key, link | {"event": {"served": {"server": "a\n`forged` pool", "is_built_in": False}}})
    (world.dir / "slots").write_bytes(slots)
    for mirror in host.dir.glob("mirror*"):
        write = "dd", f"if={world.dir}/slots", f"of={mirror.resolve()}/notes.1", "conv=notrunc"
        harness.run(*users.become(BLOG), *write, check=False)

    assert "a??forged? pool answered" in until_found(host, "served", among="requests")
    assert "no request seen" in host.try_ctl("env", "status", STAGING).stdout
