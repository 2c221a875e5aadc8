"""What `env status` says about a container whose processes come and go."""

import json
import re
from pathlib import Path

import pytest
from harness import eventually, fpm, free_port

from operations.containers.containers import APP, BIN, PHP, WWW_DATA, app_file, php_fpm
from operations.containers.test_commands import ARTISAN, WORKER
from operations.containers.test_entrypoint import shop, start

pytestmark = pytest.mark.root
STATUS = "env", "status", "shop/prod"


@pytest.fixture
def member(world):
    app_file(world, "artisan", ARTISAN.replace("class Worker", "getenv('TITLE') === 'Bad' && exit(1); class Worker"))
    return shop(world)


def verdicts(member):
    """Returns each container's state, and the causes of its findings and of its warnings."""
    hosts = json.loads(member.try_ctl(*STATUS, "--json").stdout)["hosts"]
    return {
        host["container"]: (host["state"], *([item["cause"] for item in host[key]] for key in ("findings", "warnings")))
        for host in hosts
    }


def until(member, **expected):
    def check():
        found = verdicts(member)
        assert found == expected
        return True

    eventually(check, pause=0.3)


def test_a_supervised_worker_that_keeps_failing_is_named(world, member):
    supervisor = "sh", "-c", f"while :; do setsid -w {WORKER}; sleep 0.5; done"
    start(world, *supervisor, env=member.settings, name="old").until("working with Shop")
    member.ctl("env", "set", "shop/prod", "TITLE=Bad")
    start(world, *supervisor, env=member.settings, name="new")
    until(member, old=("outdated", ["starting", "worker_left"], []), new=("outdated", ["worker_left"], []))

    member.ctl("env", "set", "shop/prod", "TITLE=Good")
    until(member, old=("current", [], []), new=("current", [], []))


def test_a_supervised_horizon_without_workers_is_current(world, member):
    horizon = ARTISAN.replace(r"Illuminate\Queue", r"Laravel\Horizon").replace("Worker", "MasterSupervisor")
    app_file(world, "artisan", horizon)
    supervisor = "sh", "-c", f"while :; do setsid -w {' '.join(PHP)} artisan horizon; done"
    start(world, *supervisor, env=member.settings).until("working with Shop")
    member.ctl(*STATUS, "--wait")


@pytest.mark.parametrize("status", ["0", "12"])
def test_a_worker_that_ends_after_each_job_is_not_missed(world, member, status):
    app_file(world, "artisan", ARTISAN.replace("while (!$quits) usleep(20_000);", "usleep(500_000);", 1))
    env = member.settings | {"STATUS": status}
    start(world, "sh", "-c", f"while :; do {WORKER} --max-jobs=1; done", env=env, name="busy").until("working")
    until(member, busy=("current", [], []))


def test_a_container_that_has_ended_with_its_worker_is_outdated_until_it_is_forgotten(world, member):
    crashing = member.settings | {"STATUS": "7"}
    ended = start(world, *WORKER.split(), env=crashing, name="ended").until("working with Shop")
    patient = start(world, *WORKER.split(), env=member.settings, name="patient").until("working with Shop")
    member.ctl("env", "set", "shop/prod", "TITLE=Bad")
    patient.until("tries again")
    failed = start(world, *WORKER.split(), env=member.settings, name="failed")
    assert (ended.wait(), failed.wait()) == (7, 1)
    left = "outdated", ["worker_left"], []
    trying = "outdated", ["starting", "worker_left"], []
    until(member, ended=left, failed=("unknown", ["failed_worker"], []), patient=trying)

    member.ctl("env", "set", "shop/prod", "TITLE=Good")
    until(member, ended=left, failed=left, patient=("current", [], []))
    patient.until("working with Good").stop()
    start(world, "sleep", "3600", env=member.settings, name="ended")
    until(member, ended=("current", [], []), failed=left)
    said = member.try_ctl(*STATUS).stdout
    member.ctl(*re.search(r"restart delay.*`cfgctl (env forget .*)`", said)[1].split())
    member.ctl(*STATUS, "--wait")


def test_a_worker_that_is_refused_for_a_leftover_variable_is_not_blamed_on_the_store(world, member):
    assert start(world, *WORKER.split(), env=member.settings | {"TITLE": "Old"}, name="refused").wait() == 255
    until(member, refused=("outdated", ["worker_left"], []))


def test_a_variable_in_the_configuration_of_php_is_outdated_until_a_restart(world, member):
    member.ctl("env", "set", "shop/prod", *(f"{name}=1" for name in "ABCDEFG"))
    app_file(world, "php.ini", "user_agent = \"a;b ${A}\" ; ${F}\nfrom = '${F}'\n")
    app_file(world, "pool.inc", "php_admin_value[from] = ${B}\nenv[COPY] = $C\nenv[F] = $F\nenv[G] = ${G}\n")
    app_file(world, "later.ini", "docref_root = ${D}\n")
    program, _, *options = php_fpm(world, pool=f"include = {APP}/*.inc")[1]
    server = program, "-c", APP, "-d", "docref_ext=${E}", *options
    env = member.settings | {"PHP_INI_SCAN_DIR": APP}
    web = start(world, *server, env=env, name="web")
    start(world, "cfgctl", "env", "run", "shop/prod", "--watch", "--", *server[:-1], php_fpm(world)[1][-1], env=env)
    eventually(lambda: "ready" in web.exec("cat", "/dev/shm/fpm.log"))

    member.ctl("env", "set", "shop/prod", "F=2", "G=2")
    member.ctl(*STATUS, "--wait")
    member.ctl("env", "set", "shop/prod", "A=2", "B=2", "C=2", "D=2")
    member.ctl("env", "unset", "shop/prod", "E")
    web.until("have A, B, C, D, E from")
    eventually(lambda: verdicts(member)["web"] == ("outdated", ["old_settings"], []))

    web.stop()
    start(world, *server, env=env)
    member.ctl(*STATUS, "--wait")


@pytest.mark.parametrize(("pool", "expected"), [("clear_env = no", "<Shop>"), ("clear_env = yes", "<>")])
def test_a_user_ini_keeps_the_value_that_its_pool_has_got(world, member, pool, expected):
    app_file(world, ".user.ini", 'user_agent = "<${TITLE}>"')
    page = app_file(world, "index.php", "<?php echo ini_get('user_agent'), ' ', getenv('TITLE');")
    port, (program, *options) = php_fpm(world, workers=1, pool=pool)
    start(world, program, "-d", "user_ini.cache_ttl=-1", *options, env=member.settings, name="web")

    def request():
        return fpm.receive(fpm.send(port, page, DOCUMENT_ROOT=APP))[1]

    assert eventually(request) == f"{expected} Shop"
    member.ctl("env", "set", "shop/prod", "TITLE=New")
    eventually(lambda: request().endswith("New"))
    assert request() == f"{expected} New"
    until(member, web=("current", [], []) if expected == "<>" else ("outdated", ["old_settings"], []))


def test_a_variable_in_the_settings_of_apache_is_named(world, member):
    member.ctl("env", "set", "shop/prod", "A=1", "B=1", "C=1")
    modules = Path("/usr/lib/apache2/modules")
    lines = [
        f"LoadModule mpm_prefork_module {modules}/mod_mpm_prefork.so",
        f"LoadModule env_module {modules}/mod_env.so",
        f"LoadModule php_module {max(modules.glob('libphp*.so'))}",
        f"ServerName shop\nListen 127.0.0.1:{free_port()}\nUser www-data\nPidFile /dev/shm/pid\nErrorLog /dev/stderr",
        'php_admin_value from "a ${A}"\nSetEnv COPY ${B}\nSetEnv C ${C}\n',
    ]
    settings = app_file(world, "apache2.conf", "\n".join(lines))
    app_file(world, "cfgstore.ini", f"extension = {BIN}/cfgstore.so")
    env = member.settings | {"APACHE_CONFDIR": APP, "PHP_INI_SCAN_DIR": APP}
    web = start(world, "apache2", "-DFOREGROUND", "-f", settings, env=env).until("resuming normal operations")

    member.ctl("env", "set", "shop/prod", "A=2", "B=2", "C=2")
    web.until("have A, B from")


def test_no_user_can_block_or_erase_the_verdict_on_old_settings(world, member):
    program, *options = php_fpm(world)[1]
    web = start(world, program, "-d", "user_agent=${TITLE}", *options, env=member.settings, name="web")
    eventually(lambda: "ready" in web.exec("cat", "/dev/shm/fpm.log", check=False))
    page = web.exec("sh", "-c", "echo /dev/shm/cfgstore.container.*/notes.1").strip()
    web.exec("sh", "-c", f"exec 3<{page}; flock 3; sleep 3600 >/dev/null 2>&1 &", user=WWW_DATA)

    member.ctl("env", "set", "shop/prod", "TITLE=New")
    until(member, web=("outdated", ["old_settings"], []))

    web.exec("truncate", "--size=0", page, user=WWW_DATA)
    member.ctl("env", "set", "shop/prod", "TITLE=Newer")
    until(member, web=("outdated", ["old_settings"], []))

    member.ctl("env", "set", "shop/prod", "TITLE=Shop")
    until(member, web=("current", [], []))


def test_an_own_variable_in_a_pool_is_outdated_until_it_is_no_longer_stored(world, member):
    member.ctl("env", "set", "shop/prod", "CHILDREN=5")
    server = php_fpm(world, workers="${CHILDREN}", pool="php_admin_value[from] = ${TITLE}")[1]
    web = start(world, *server, env=member.settings | {"CHILDREN": "2"}, name="web")
    eventually(lambda: "ready" in web.exec("cat", "/dev/shm/fpm.log", check=False))

    member.ctl("env", "set", "shop/prod", "TITLE=New")
    web.until("have TITLE from")
    member.ctl("env", "set", "shop/prod", "TITLE=Shop")
    until(member, web=("outdated", ["own_variables"], []))

    member.ctl("env", "unset", "shop/prod", "CHILDREN")
    until(member, web=("current", [], []))
