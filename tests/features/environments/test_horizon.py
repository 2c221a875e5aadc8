"""A change restarts no queue that is paused, and no Horizon that would wait for a long job."""

import os
import signal
import time
from pathlib import Path

import pytest
from features.environments.status import start, until_current, until_found
from features.environments.test_links import Site
from harness import eventually

LONG_JOB_SECS = 2


@pytest.fixture
def site(world):
    site = Site(world).linked()
    site.write("artisan", Path(__file__).with_name("horizon.php").read_text())
    return site


def change_twice(site):
    """An ordinary worker restarts after each change, so the others have had their occasion."""
    worker = site.world.spawn("php", site.dir / "artisan", "queue:work", env=site.host.env())
    until_started(worker, 1)
    for count, host in enumerate(["db2", "db3"], start=2):
        site.set(f"HOST={host}")
        until_started(worker, count)
    worker.terminate()


def until_started(process, count):
    eventually(lambda: process.log().count("ready") >= count)
    assert process.poll() is None


@pytest.mark.parametrize("paused", ["queue:work", "horizon", "horizon:supervisor"])
def test_a_pause_outlasts_a_change(site, paused):
    top = start(site, f"php artisan {paused.removesuffix(':supervisor')}")
    process = int(eventually((site.dir / paused).read_text)) if "supervisor" in paused else top.pid
    os.kill(process, signal.SIGUSR2)
    change_twice(site)
    assert f"(process {process}) is paused" in site.host.ctl("env", "links") and top.poll() is None
    os.kill(process, signal.SIGCONT)
    until_started(top, 2)


@pytest.mark.parametrize("event", ["worker", "pause"])
def test_a_restarted_horizon_is_current_once_it_has_a_worker_or_is_paused(site, event):
    wait = "while ($argv[1] === 'horizon:work' && file_exists('gate')) { echo 'waiting'; sleep(1); }"
    site.write("artisan", (site.dir / "artisan").read_text().replace("match (", f"{wait} match ("))
    master = start(site, "php artisan horizon")
    gate = site.write("gate", "")
    site.set("HOST=db2")
    # The master has then run for longer than any other worker needs to count as working.
    eventually(lambda: master.log().count("waiting") >= 5)
    until_found(site.host, "starting")
    if event == "worker":
        gate.unlink()
    else:
        master.send_signal(signal.SIGUSR2)
    until_current(site.host)


def test_horizon_restarts_after_its_long_job(site):
    job = site.write("job", "")
    master = start(site, "php artisan horizon")
    time.sleep(LONG_JOB_SECS)
    change_twice(site)
    assert "once no long job runs" in site.host.ctl("env", "links") and master.poll() is None
    job.unlink()
    until_started(master, 2)
