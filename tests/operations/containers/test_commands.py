"""What the entrypoint does for workers, terminals and `docker exec`, and what its token allows."""

import os
import pty
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import eventually
from operations.join.joining import token

from operations.containers.containers import ENTRYPOINT, PHP, WWW_DATA, Container, app_file, folder
from operations.containers.test_entrypoint import IDLE, READ, TIMEOUT, TOKEN, job, shop, start

pytestmark = pytest.mark.root
ARTISAN = r"""<?php namespace Illuminate\Queue;
class Worker {
    function run() {
        pcntl_async_signals(true);
        pcntl_signal(SIGTERM, function () use (&$quits) { $quits = true; });
        pcntl_signal(SIGUSR1, fn () => print "alive\n");
        echo 'working with ', getenv('TITLE'), "\n";
        while (!$quits) usleep(20_000);
        if (file_exists('hold')) {
            $quits = false;
            echo "holding\n";
            while (!$quits) usleep(20_000);
        }
        exit((int) getenv('STATUS'));
    }
}
(new Worker)->run();
"""
WORKER = " ".join([*PHP, "artisan", "queue:work"])


@pytest.fixture
def member(world):
    app_file(world, "artisan", ARTISAN)
    return shop(world)


def test_only_a_worker_that_has_left_for_a_change_starts_again(world, member):
    def begin(script, **env):
        return start(world, "sh", "-c", script, env=member.settings | env).until("working with Shop")

    restarted, crashing = begin(f"exec {WORKER}"), begin(f"exec {WORKER}", STATUS="7")
    background = begin(f"{WORKER} & exec sleep infinity")
    member.ctl("env", "set", "shop/prod", "TITLE=New")
    background.until("working with New")
    assert crashing.wait() == 7
    restarted.until("working with New").exec("sh", "-c", "kill $(pidof php)", check=False)
    assert restarted.wait() == 0


def test_the_status_knows_a_failed_start_from_a_finished_run(world, member):
    env, status = member.settings, ("env", "status", "shop/prod")
    app_file(world, "artisan", "<?php ")
    job(world, *WORKER.split(), "--stop-when-empty", env=env)
    job(world, "true", env=env)
    job(world, "false", env=env, code=1)
    eventually(lambda: "no running host links it" in member.try_ctl(*status).stderr)
    job(world, "sh", "-c", f"false && exec {WORKER}", env=env, code=1)
    job(world, *WORKER.split(), env=env | {"APP_ENV": "staging"}, code=2)
    job(world, *WORKER.split(), env=env)
    eventually(lambda: member.try_ctl(*status).stdout.count("its worker ended") == 3)


@pytest.mark.parametrize("flag", ["shouldQuit", "lostConnection"])
def test_a_worker_that_sleeps_after_a_refused_login_has_failed(world, member, flag):
    loop = f"class Worker {{ public ${flag} = true; function run() {{ sleep(4); }} }}"
    app_file(world, "artisan", rf"<?php namespace Illuminate\Queue; {loop} (new Worker)->run();")
    job(world, *WORKER.split(), env=member.settings)
    eventually(lambda: "its worker ended" in member.try_ctl("env", "status", "shop/prod").stdout)


def test_horizon_is_current_only_once_one_of_its_workers_lasts(world, member):
    horizon = (Path(__file__).parents[2] / "features/environments/horizon.php").read_text()
    horizon = horizon.replace('echo "ready', 'getenv("TITLE") === "Shop" && exit("refused"); echo "ready')
    horizon = horizon.replace("[PHP_BINARY, ", f"[...{list(PHP)}, ").replace("file_put_contents", "// ")
    app_file(world, "artisan", horizon)
    start(world, *PHP, "artisan", "horizon", env=member.settings).until("refused")
    status = ("env", "status", "shop/prod", "--wait")
    assert member.try_ctl(*status, "--wait-timeout", "35s").returncode != 0
    eventually(lambda: "its worker is starting" in member.try_ctl(*status[:-1]).stdout)
    member.ctl("env", "set", "shop/prod", "TITLE=New")
    assert "Every host has" in member.ctl(*status)


def test_the_status_names_a_container_that_has_the_identity_of_another(world, member):
    options = {"env": member.settings, "volume": folder(world)}
    job(world, "true", name="migration", **options)
    start(world, *WORKER.split(), name="worker", **options).until("working with Shop")
    status = member.ctl("env", "status", "shop/prod", "--wait")
    assert status.startswith("migration-") and " (container worker) " in status


def test_a_stop_while_the_worker_leaves_ends_the_container(world, member):
    container = start(world, *WORKER.split(), env=member.settings).until("working with Shop")
    app_file(world, "hold", "")
    member.ctl("env", "set", "shop/prod", "TITLE=New")
    os.kill(container.until("holding").pid, signal.SIGTERM)
    assert container.wait() == 0 and "working with New" not in container.log()


def test_a_stopping_scheduler_starts_no_further_task(world, member):
    app_file(world, "artisan", "<?php for (;; usleep(200_000)) $tasks[] = popen('echo task; sleep 1', 'w');")
    assert start(world, *PHP, "artisan", "schedule:work", env=member.settings).until("task").stop() == 143


def test_sigwinch_stops_a_command_with_a_handler_only_in_apaches_image(world, member):
    command = *PHP, "artisan", "shop:import"
    apaches = start(world, *command, env=member.settings | {"APACHE_CONFDIR": "/etc/apache2"}).until("working")
    assert apaches.stop(signal.SIGWINCH) == 0 and "SIGTERM for SIGWINCH" in apaches.log()
    other = start(world, *command, env=member.settings).until("working")
    for count in 1, 2:
        os.kill(other.pid, signal.SIGWINCH)
        os.kill(other.pid, signal.SIGUSR1)
        eventually(lambda count=count: other.log().count("alive") == count)
    assert "SIGTERM" not in other.log()


def test_the_join_outlives_a_resized_window_and_exec_waits_for_it(world, member):
    member.stop()
    container = start(world, *IDLE, env=member.settings).until("cannot reach")
    os.kill(container.pid, signal.SIGWINCH)
    with ThreadPoolExecutor() as threads:
        command = threads.submit(container.exec, *READ[:3], "-dcfgstore.timeout=0.1", *READ[3:])
        eventually(lambda: command.done() or container.exec("pidof", "php"))
        member.start()
        assert command.result() == "7 swordfish"


def test_ctrl_z_suspends_nothing(world, member):
    outer, inner = (world.enter_context(open(end, "r+b", 0)) for end in pty.openpty())
    script = "echo started; head -n 1; exit 5"
    container = Container(world, "setsid", "--ctty", *ENTRYPOINT, "sh", "-c", script, env=member.settings, stdin=inner)
    eventually(lambda: container.until("started").exec("pidof", "head"))
    outer.write(b"\x1a")
    assert outer.read(2) == b"^Z"
    outer.write(b"more\n")
    assert container.wait() == 5 and container.log().endswith("more\n")


@pytest.mark.parametrize("more", [[], ["--prefix=/shop/"], ["--prefix=/shop/prod/env/T"]])
def test_a_token_may_keep_the_application_from_changing_variables(world, member, more):
    member.ctl("env", "create", "shop/staging")
    options = "--env=shop/prod", "--read-only-variables", *more
    token(member, *options)
    container = start(world, *IDLE, env=member.settings | {TOKEN: token(member, *options)}).until("started")
    assert container.exec(*PHP, "-r", "echo getenv('DB_PASSWORD');") == "swordfish"
    for key in ["/shop/prod/a", "/shop/prod/flags/z", "/shop/prod.state/a"] + ["/shop/a"] * ("--prefix=/shop/" in more):
        container.exec("cfgctl", "lock", f"{key}.lock", "--", "cfgctl", "put", key, "true")
    for line in "env set shop/prod TITLE=x", "put /shop/staging/env/A 1", "env unset shop/prod TITLE", "put /blog 1":
        assert "permission" in container.exec("cfgctl", *line.split(), check=False)
    assert member.ctl("env", "get", "shop/prod", "TITLE") == "Shop\n"
    assert member.try_ctl("token", "create", "member", *options).returncode == 2


def test_a_further_token_takes_no_right_from_running_containers(world, member):
    options = ("--env=shop/prod",)
    container = start(world, *IDLE, env=member.settings | {TOKEN: token(member, *options)}).until("started")
    write = "$client->put('/shop/prod.state/a', 1);"
    code = f"$client = new Cfgstore\\Client(); while (!$client->get('/shop/prod/done', false)) {{ {write} }}"
    with ThreadPoolExecutor() as pool:
        writing = pool.submit(container.exec, *PHP, "-r", code)
        try:
            eventually(lambda: member.try_ctl("get", "/shop/prod.state/a").stdout == "1\n")
            for _ in range(3):
                token(member, *options)
        finally:
            member.ctl("put", "/shop/prod/done", "true")
        assert writing.result() == ""


def test_each_container_of_a_standalone_store_takes_backups_or_names_the_remedy(world):
    options = {"volume": folder(world), "prepare": [f"mount -n --bind {folder(world)} /var/backups"]}
    first, second = (start(world, *IDLE, user=WWW_DATA, **options).until("started") for _ in range(2))
    second.exec("cfgctl", "put", "a", "1")
    assert second.exec("cfgctl", "backup", "create").strip() in first.exec("cfgctl", "backup", "list")
    of_root = start(world, *IDLE, volume=options["volume"], env={TIMEOUT: "3"})
    assert of_root.wait() != 0 and "chown 33" in of_root.log()

    without_volume = start(world, *IDLE, user=WWW_DATA, **options | {"volume": folder(world)}).until("serves no data")
    assert "started\n" not in without_volume.log()
    without_volume.exec("cfgctl", "backup", "restore", "--yes")
    assert without_volume.until("started\n").exec("cfgctl", "get", "a").strip() == "1"
