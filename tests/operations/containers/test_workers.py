"""Queue workers behind wrappers and supervisors."""

import shlex

import pytest
import yaml
from harness import ROOT, eventually

from operations.containers.containers import APP, PHP, app_file
from operations.containers.test_commands import ARTISAN, WORKER
from operations.containers.test_entrypoint import shop, start

pytestmark = pytest.mark.root
WRAPPED = {
    "tini": ["tini", "--", *WORKER.split()],
    "su": ["su", "-s", "/bin/sh", "www-data", "-c", WORKER],
    "setsid": ["setsid", "-w", *WORKER.split()],
    "a script that goes on": ["tini", "--", "sh", "-c", f"{WORKER}; sleep 3"],
    "a script that waits": ["sh", "-c", f"{WORKER} & wait"],
}


@pytest.fixture
def member(world):
    app_file(world, "artisan", ARTISAN)
    return shop(world)


def test_a_worker_that_has_left_starts_again_whatever_wraps_it(world, member):
    every = [start(world, *line, env=member.settings) for line in WRAPPED.values()]
    for container in every:
        container.until("working with Shop")

    member.ctl("env", "set", "shop/prod", "TITLE=New")
    for container in every:
        container.until("working with New")

    for container in every:
        container.exec("sh", "-c", "kill $(pidof php)", check=False)
    assert [container.wait() for container in every] == [0] * len(every)


def test_a_worker_starts_again_while_somebody_locks_the_notes(world, member):
    script = f"exec 3</dev/shm/cfgstore.container.$(stat -Lc %i /proc/self/ns/mnt)/notes.1; flock 3; exec {WORKER}"
    container = start(world, "sh", "-ec", script, env=member.settings).until("working with Shop")

    member.ctl("env", "set", "shop/prod", "TITLE=New")
    container.until("working with New")


def test_the_demo_restarts_its_own_worker(world, member):
    app_file(world, "worker.php", (ROOT / "examples/shop/worker.php").read_text())
    *shell, script = yaml.safe_load((ROOT / "compose.yaml").read_text())["services"]["worker"]["command"]
    script = script.replace("php worker.php", shlex.join([*PHP, f"{APP}/worker.php"]))
    container = start(world, *shell, script, env=member.settings).until("working with the database")
    member.ctl("env", "set", "shop/prod", "DB_HOST=db2")
    eventually(lambda: "database db2" in container.log())
    assert container.stop() == 143
