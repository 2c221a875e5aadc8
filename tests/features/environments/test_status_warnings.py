"""What `cfgctl env status` says beside its verdict: served requests, departed workers and ignored edits."""

import json
import shutil
import struct

import harness
import pytest
from features.environments.frameworks import FETCH, SYMFONY
from features.environments.keys import PROD, STAGING, declare
from features.environments.status import WORKER, start, until_current, until_found, until_warned
from features.environments.test_links import ENV, PASSWORD, Site
from features.environments.unix_users import BLOG, SHOP, Users
from harness import eventually

EDITS = {
    "file_put_contents": "file_put_contents($file, $text);",
    "fopen": "fwrite(fopen($file, 'w'), $text);",
    "rename": "file_put_contents(\"$file.new\", $text); rename(\"$file.new\", $file);",
    "copy": "file_put_contents(\"$file.new\", $text); copy(\"$file.new\", $file);",
}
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


def reported_warnings(site):
    """Returns what the console and other hosts learn."""
    hosts = site.host.call("hosts/environment", {"environment": ENV}).get("hosts", [])
    return [warning["message"] for host in hosts for warning in host.get("warnings", [])]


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
    workers = [start(site, line) for line in lines]
    site.set("DB_PASSWORD=second")
    assert [worker.wait(harness.PATIENCE_SECS) for worker in workers] == [0, 0]
    eventually(lambda: "queue:work (and 1 more) stopped for a change" in until_warned(site.host, "worker_left"))

    start(site, lines[0])
    start(site, lines[0])
    eventually(lambda: "queue:work stopped for a change" in until_warned(site.host, "worker_left"))
    start(site, lines[1])
    until_warned(site.host)


def test_a_worker_that_a_deployment_stops_is_not_missed(site):
    worker = start(site, "php artisan queue:work")
    worker.terminate()
    worker.wait(harness.PATIENCE_SECS)
    site.set("DB_PASSWORD=second")
    until_current(site.host)
    assert reported_warnings(site) == []


@pytest.mark.fetches(*FETCH)
def test_a_messenger_that_cannot_stop_by_itself_gets_its_command(site):
    shutil.rmtree(site.dir)
    SYMFONY.install(site.dir)
    site.write("bin/console", MESSENGER_WITHOUT_LISTENERS)
    start(site, "php bin/console messenger:consume")
    site.set("DB_PASSWORD=second")
    assert "messenger:stop-workers" in until_found(site.host, "old_values")


@pytest.mark.parametrize("function", EDITS)
def test_an_edit_by_the_application_is_logged_and_reported_until_it_is_taken(site, function):
    file, log = site.write(".env", "HOST=db1\n"), site.world.dir / "php.log"
    page = site.write("public/settings.php", f"<?php [$file, $text] = ['{file}', $_GET['text']]; {EDITS[function]}")
    pool = site.pool("log_errors=1", f"error_log={log}")
    pool.respond(page, "text=HOST=db1%0AUNSTORED=1")
    assert not log.exists()

    pool.respond(page, "text=HOST=db2%0ADB_PASSWORD=typed-secret%0AUNSTORED=2")
    logged = eventually(lambda: log.exists() and log.read_text())
    assert f"has no effect, because {ENV} outranks it: DB_PASSWORD, HOST" in logged and "typed-secret" not in logged
    (warning,) = eventually(lambda: reported_warnings(site))
    assert "DB_PASSWORD, HOST are ignored" in warning

    site.host.ctl("env", "import", ENV, file, "--overwrite")
    eventually(lambda: reported_warnings(site) == [])
    until_warned(site.host)


def test_an_edit_by_hand_is_reported_on_its_host_until_the_variable_is_left_to_the_file(site):
    site.set("TITLE=Shop")
    site.write(".env", f"TITLE=Edited\nDB_PASSWORD={PASSWORD}\n")
    assert "has other values: TITLE;" in until_warned(site.host, "ignored_edit")
    site.host.ctl("env", "unset", ENV, "TITLE")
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
