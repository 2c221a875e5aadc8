"""Signals a real Laravel in the middle of its work, with and without the entrypoint."""

import contextlib
import os
import shlex
import shutil
import signal
import socket
import subprocess

import pytest
import yaml
from features.environments.frameworks import FETCH
from harness import LONG, ROOT, eventually

from operations.containers.containers import WWW_DATA, allowing_cores, folder
from operations.containers.engine import Instance
from operations.containers.images import DOTENV, VARIABLES, Server, Shop

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(*FETCH)]
SERVICES = yaml.safe_load((ROOT / "deploy/application/compose.yaml").read_text())["services"]
SIGNALS = "TERM", "QUIT", "INT", "WINCH"
MIGRATE = ["php", "artisan", "migrate", "--force"]
WORKER = SERVICES["worker"]["command"]
LISTEN = ["php", "artisan", "queue:listen", "--sleep=1"]
TINI = ["tini", "--"]
# Without these options, `su` would drop the image's variables, and find no shell for that user.
SU = ["su", "--preserve-environment", "--shell=/bin/sh", "www-data", "-c"]
STOPS = ["TERM", "QUIT", "INT"]
# The work, its command, the signals that cut it short anyway, and those for which "Stop a container" names the case.
TABLE = {
    "request": ("request", SERVICES["php-fpm"]["command"], ["TERM", "INT"], []),
    "job": ("job", WORKER, [], ["INT"]),
    "job of a listener": ("job", LISTEN, [], []),
    "job behind tini": ("job", [*TINI, *WORKER], ["INT"], []),
    "job behind su": ("job", [*SU, f"exec {shlex.join(WORKER)}"], STOPS, []),
    "task behind tini": ("task", [*TINI, *SERVICES["scheduler"]["command"]], [], []),
    "job of a listener behind su": ("job", [*SU, f"exec {shlex.join(LISTEN)}"], [], []),
    "task": ("task", SERVICES["scheduler"]["command"], [], []),
    "background task": ("task", ["env", "IN_BACKGROUND=1", *SERVICES["scheduler"]["command"]], [], []),
    "task of a CronJob": ("task", ["php", "artisan", "schedule:run"], [], []),
    "migration": ("migration", SERVICES["migration"]["command"], [], []),
    "migration behind tini": ("migration", [*TINI, *MIGRATE], [], []),
}
# In these rows, only the entrypoint lets the work finish.
LOST_WITHOUT_US = {"task behind tini", "migration behind tini", "job of a listener behind su"}
# CI tries each kind of work in the recipe's way, and `make test-containers` the other ways too.
WORK = {row[0] for row in TABLE.values()}


def settings(engine):
    volume = {"/var/lib/cfgstore": folder(engine.world, *Server.volume)}
    store = Instance(engine, "store", Server(), ["cfgstored"], mounts=volume)
    store.ctl("cluster", "create", "--address=store")
    store.ctl("env", "import", "shop/prod", "-", stdin=DOTENV)
    token = store.ctl("token", "create", "--env=shop/prod", "--reusable", "--ttl=1d").split()[0]
    return {"CFGSTORE_JOIN_TOKEN": token, "CFGSTORE_ENVIRONMENT": "shop/prod", "CFGSTORE_START_TIMEOUT": "1h"}


def as_www_data(engine):
    return {"user": WWW_DATA, "mounts": {"/tmp": folder(engine.world)}}


def database_with_a_job(engine):
    shop, enqueue = Shop(engine.world), ("sh", "-c", f"{' '.join(MIGRATE)} && php artisan shop:enqueue")
    assert Instance(engine, "enqueue", shop, enqueue, VARIABLES, **as_www_data(engine)).container.wait() == 0
    return shop.shared / "database"


def begin(engine, name, work, command, env, database):
    shop, options = Shop(engine.world), as_www_data(engine)
    if command[0] == "su":
        options["user"] = 0
    if database:
        shutil.copyfile(database, shop.shared / "database")
    (shop.shared / f"{work}.hold").touch()
    if env:
        command = [*(allowing_cores() or ()), *shop.entrypoint, *command]
    instance = Instance(engine, name, shop, command, env or VARIABLES, **options)
    if work == "request":
        engine.world.enter_context(eventually(instance.send_request)).shutdown(socket.SHUT_WR)
    return instance


@pytest.mark.parametrize("row", [it if it in WORK else pytest.param(it, marks=pytest.mark.long) for it in TABLE])
def test_no_work_is_lost_that_a_plain_container_finishes(engine, row):
    (work, command, always_lost, named), ours = TABLE[row], settings(engine)
    database = database_with_a_job(engine) if work == "job" else None
    # A plain container has nothing of cfgstore, so it checks only the table.
    plain = [(None, STOPS if row in LOST_WITHOUT_US else always_lost)] if LONG else []
    for env, lost in *plain, (ours, always_lost + named):
        instances = {it: begin(engine, f"{it.lower()}{bool(env):d}", work, command, env, database) for it in SIGNALS}
        for instance in instances.values():
            eventually((instance.image.shared / work).exists)
        for name, instance in instances.items():
            os.kill(instance.container.pid, signal.Signals[f"SIG{name}"])
        # A signal that does harm gets the time for that.
        with contextlib.suppress(subprocess.TimeoutExpired):
            instance.container.process.wait(1)
        for name, instance in instances.items():
            if name in lost:
                instance.container.wait()
                assert instance.image.result(work) == ""
                continue
            (instance.image.shared / f"{work}.hold").unlink()
            assert eventually(lambda it=instance: it.image.result(work), instance.name) == "First swordfish"
            if env and name != "WINCH":
                instance.container.wait()
                mutexes = (instance.image.code / "storage/framework/cache").rglob("*")
                assert not any(it.is_file() for it in mutexes)
        for instance in instances.values():
            assert not list(instance.image.code.glob("core*"))
