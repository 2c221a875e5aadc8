"""A queue worker comes back after a change without a supervisor, unless it has another reason to end."""

import os
import re
import shutil
import signal
import socket
import time

import harness
import pytest
from features.environments import extensions
from features.environments.frameworks import FETCH, LARAVEL, SYMFONY
from features.environments.queues import HORIZON_SETTINGS, Queue, change_twenty_times, check_stream, install_all
from features.environments.status import hosts, start, until_current, until_found
from features.environments.test_links import ENV, Site
from harness import PATIENCE_SECS, eventually

# It waits at its start while the file `booting` exists, and after its loop while `leaving` does.
WORKER = r"""<?php namespace Illuminate\Queue;
function pass($phase) { echo "$phase\n"; while (file_exists($phase)) time_nanosleep(0, 20_000_000); }
class Worker {
    public $shouldQuit = false, $paused = false;
    function daemon() {
        pcntl_async_signals(true);
        pcntl_signal(SIGTERM, fn () => $this->shouldQuit = true);
        pcntl_signal(SIGUSR2, fn () => print "paused\n");
        echo 'ready ', getenv('HOST'), "\n";
        while (!$this->shouldQuit) usleep(20_000);
    }
}
pass('booting');
$state = [$argv, getcwd(), umask(), getenv('OWN'), array_keys(getenv()), scandir('/proc/self/fd')];
echo 'state ', json_encode([...$state, file_get_contents('/proc/self/comm')]), "\n";
$socket = pfsockopen('udp://127.0.0.1', 9);
(new Worker)->daemon();
pass('leaving');
chdir('/'); umask(0); putenv('OWN=changed'); pcntl_alarm(1);
"""
# A command that runs a worker among other things.
TASK = r"""<?php namespace Illuminate\Queue;
class Worker { function daemon() { echo 'ready'; while (true) usleep(20_000); } }
pcntl_signal(SIGTERM, fn () => exit);
(new Worker)->daemon();
"""
FRAMEWORKS = pytest.mark.parametrize("framework", [LARAVEL, SYMFONY], ids=lambda framework: framework.name)


@pytest.fixture
def site(world):
    site = Site(world).linked()
    site.write("artisan", WORKER)
    site.set("MAIL_FROM_NAME=v0", "APP_SECRET=correct-horse-0815")
    return site


def until_logged(process, text, count=1):
    eventually(lambda: process.log().count(text) >= count or process.poll() is not None, text)
    assert process.log().count(text) >= count, process.log()


def test_a_worker_starts_again_as_it_was_started(site):
    worker = start(site, "OWN=mine nohup php artisan queue:work '' 'a b' 7</dev/null")
    for host in "db2", "db3":
        site.set(f"HOST={host}")
        until_logged(worker, f"ready {host}")
        worker.send_signal(signal.SIGHUP)
    until_current(site.host)
    states = re.findall("state .*", worker.log())
    assert states == [states[0]] * 3 and '"7"' in states[0] and worker.poll() is None


@pytest.mark.parametrize("phase", ["leaving", "booting"])
def test_a_signal_during_the_restart_is_obeyed(site, phase):
    stopped, paused = workers = [start(site, "php artisan queue:work") for _ in range(2)]
    gate = site.write(phase, "")
    site.set("HOST=db2")
    for worker in workers:
        until_logged(worker, phase, 2 if phase == "booting" else 1)
    stopped.terminate()
    paused.send_signal(signal.SIGUSR2)
    gate.unlink()
    assert stopped.wait(PATIENCE_SECS) == 0 and "ready db2" not in stopped.log()
    until_logged(paused, "paused\nready db2")
    if phase == "leaving":
        until_current(site.host)


def test_a_command_that_cannot_be_repeated_keeps_running(site):
    site.write("task.php", TASK)
    workers = [start(site, "php task.php"), start(site, "php artisan queue:work")]
    (site.dir / "artisan").unlink()
    site.set("HOST=db2")
    for worker in workers:
        until_logged(worker, "keeps the old ones")
    assert [worker.poll() for worker in workers] == [None, None]


def test_a_worker_that_fails_after_a_change_tries_again_until_it_is_stopped(site):
    site.write("artisan", WORKER.replace("pass('booting');", "getenv('HOST') === 'typo' && throw new \\Exception;"))
    stopped, worker = workers = [start(site, f"php artisan queue:work --queue={name}") for name in "ab"]
    short = start(site, "php artisan queue:work --stop-when-empty")
    site.set("HOST=typo")
    for each in workers:
        until_logged(each, "tries again in 4s")
    assert short.wait(PATIENCE_SECS) == 255 and "keeps trying" in until_found(site.host, "worker_left")
    stopped.terminate()
    stopped.wait(PATIENCE_SECS)

    site.set("HOST=db2")
    until_logged(worker, "ready db2")
    eventually(lambda: "no successor works" in until_found(site.host, "worker_left"))
    assert "not waiting for" in site.host.try_ctl("env", "set", ENV, "HOST=db2", "--wait").stderr
    worker.terminate()
    assert worker.wait(PATIENCE_SECS) == 0 and "ready db2" not in stopped.log()


def test_a_write_waits_for_a_worker_that_tries_again(site):
    site.write("artisan", WORKER.replace("pass('booting');", "getenv('HOST') === 'typo' && throw new \\Exception;"))
    worker = start(site, "php artisan queue:work")
    site.set("HOST=typo")
    until_logged(worker, "tries again")
    broken = site.host.try_ctl("env", "set", ENV, "OTHER=1", "--wait", "--wait-timeout=3")
    assert broken.returncode == 8 and "artisan queue:work" in broken.stderr
    assert "not waiting" not in broken.stderr and "env forget" not in broken.stderr

    site.set("HOST=db2", "--wait")
    assert "ready db2" in worker.log()


def link(site, queues):
    site.links.write_text("".join(f"{queue.dir} = {ENV}\n" for queue in queues))


def stream(site, framework, options=""):
    """Starts a real worker, and returns its queue and its process."""
    queue = Queue.install(framework, site.dir / "app")
    link(site, [queue])
    site.sh(queue.first_job())
    worker = site.world.spawn(*queue.console(f"{queue.worker} {options}").split(), env=site.host.env())
    eventually(queue.log.exists)
    return queue, worker


@pytest.mark.fetches(*FETCH)
@FRAMEWORKS
def test_the_count_of_jobs_outlasts_a_restart(site, framework):
    # The first job waits for the change. The others last more than twice as long as a worker waits with its restart.
    hold = site.write("app.steps.hold", "")
    queue, worker = stream(site, framework, "--max-jobs=120" if framework is LARAVEL else "--limit=120")
    site.set("MAIL_FROM_NAME=v1")
    hold.unlink()
    assert worker.wait(PATIENCE_SECS) == 0
    assert check_stream(queue.log.read_text()) == ["v0", "v1"] and queue.log.read_text().endswith("\n120 v1\n")


@pytest.mark.fetches(*FETCH)
@FRAMEWORKS
def test_a_request_to_stop_during_the_restart_is_obeyed(site, framework):
    queue, worker = stream(site, framework)
    console = queue.dir / framework.console
    gate = "while (getenv('MAIL_FROM_NAME') === 'v2' && !file_exists(__DIR__ . '/go')) usleep(20_000);"
    console.write_text(console.read_text().replace("<?php", f"<?php if ($argc > 2) {gate}"))
    stop = queue.console("queue:restart" if framework is LARAVEL else "messenger:stop-workers")

    site.set("MAIL_FROM_NAME=v1")
    eventually(lambda: "v1" in queue.log.read_text())
    site.set("MAIL_FROM_NAME=v2")
    until_logged(worker, "restarts with", 2)
    site.sh(stop)
    (console.parent / "go").touch()
    assert worker.wait(PATIENCE_SECS) == 0
    check_stream(queue.log.read_text())


def fail_after_change(site, framework, options=""):
    """Starts a real worker, and gives it a database that first keeps it waiting, and then refuses it."""
    queue, worker = stream(site, framework, options)
    working = f"DATABASE_URL=pdo-sqlite:///{queue.dir}/queue.sqlite", "DB_CONNECTION=sqlite"
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = "{}:{}".format(*server.getsockname())
        site.set(f"DATABASE_URL=pdo-mysql://{address}/shop", "DB_CONNECTION=mysql", f"DB_HOST={address}")
        server.settimeout(PATIENCE_SECS)
        connection, _ = server.accept()
        assert f"(process {worker.pid}) has restarted" in until_found(site.host, "starting")
    connection.close()
    until_logged(worker, "tries again")
    return queue, worker, working


@pytest.mark.fetches(*FETCH)
@FRAMEWORKS
def test_a_worker_outlasts_a_wrong_database(site, framework):
    queue, worker, working = fail_after_change(site, framework)

    until_found(site.host, "worker_left")
    # `eventually` would hide a failed assertion, and this one must hold at every look.
    deadline = time.monotonic() + PATIENCE_SECS
    while "tries again in 4s" not in worker.log():
        assert time.monotonic() < deadline, worker.log()
        assert worker.poll() is None and [host["state"] for host in hosts(site.host).values()] == ["outdated"]
        time.sleep(0.3)
    site.set(*working, "MAIL_FROM_NAME=v1")
    eventually(lambda: "v1" in queue.log.read_text())
    until_current(site.host)
    worker.terminate()
    assert worker.wait(PATIENCE_SECS) == 0 and check_stream(queue.log.read_text()) == ["v0", "v1"]


@pytest.mark.fetches(*FETCH)
@FRAMEWORKS
def test_a_restarted_worker_is_current_during_its_first_job_and_without_one(site, framework):
    queue, worker = stream(site, framework)
    console = queue.dir / framework.console
    gate = site.write("gate", "")
    wait = f"echo 'booting'; while (file_exists('{gate}')) usleep(20_000);"
    console.write_text(console.read_text().replace("<?php", f"<?php {wait}"))
    site.set("MAIL_FROM_NAME=v1")
    until_logged(worker, "booting")
    until_found(site.host, "starting")
    hold = site.write("app.steps.hold", "")
    gate.unlink()
    until_current(site.host)

    site.write("app.steps.end", "")
    hold.unlink()
    site.set("MAIL_FROM_NAME=v2")
    until_current(site.host)
    assert worker.log().count("restarts with") == 2 and check_stream(queue.log.read_text()) == ["v0", "v1"]


@pytest.mark.fetches(*FETCH)
def test_a_restarted_laravel_is_current_while_it_waits_for_redis_without_a_limit(site):
    files = [file for file in extensions.installed_files() if file.stem.endswith(("-igbinary", "-redis"))]
    if not shutil.which("redis-server") or not any("redis" in file.name for file in files):
        pytest.skip("it needs redis-server and PHP's extension redis")
    for file in files:
        site.write(f"../ini/{file.name}", file.read_text())
    queue = Queue.install(LARAVEL, site.dir / "app")
    for name in "queue", "database":
        settings = HORIZON_SETTINGS[name].replace("'queue' =>", "'block_for' => 0, 'queue' =>")
        site.write(f"app/config/{name}.php", f"<?php return {settings};")
    address = queue.dir / "redis.sock"
    site.world.spawn("redis-server", "--port", "0", "--unixsocket", address, "--dir", queue.dir)
    eventually(address.exists)
    link(site, [queue])
    worker = site.world.spawn(*queue.console("queue:work redis --sleep=0").split(), env=site.host.env())
    eventually(lambda: "blocked_clients:1" in site.sh(f"redis-cli -s {address} info clients"))

    def wake_until_restart():
        if "restarts with" in worker.log():
            return True
        # The worker looks for a change only when its wait ends. Nothing stays in Redis that could wake its successor.
        site.sh(f"redis-cli -s {address} client unblock {blocked}")
        return False

    clients = site.sh(f"redis-cli -s {address} client list").splitlines()
    (blocked,) = (re.match(r"id=(\d+)", line)[1] for line in clients if "cmd=blpop" in line)
    site.set("MAIL_FROM_NAME=v1")
    eventually(wake_until_restart)
    until_current(site.host)


@pytest.mark.fetches(*FETCH)
def test_a_restarted_laravel_is_current_in_maintenance_mode_but_not_while_its_queue_throws(site):
    queue, worker = stream(site, LARAVEL)
    site.set(f"DB_DATABASE={site.write('empty.sqlite', '')}")
    # Laravel only logs this error, and asks again a second later.
    errors = queue.dir / "storage/logs/app.log"
    eventually(lambda: errors.exists() and errors.read_text().count(".ERROR: ") >= 5)
    until_found(site.host, "starting")

    (queue.dir / "storage/framework/down").write_text("{}")
    site.set("MAIL_FROM_NAME=v1")
    until_current(site.host)
    assert worker.log().count("restarts with") == 2


@pytest.mark.long
@pytest.mark.fetches(*FETCH)
@FRAMEWORKS
def test_a_failing_worker_ends_at_its_time_limit(site, framework):
    _, worker, _ = fail_after_change(site, framework, "--max-time=30" if framework is LARAVEL else "--time-limit=30")
    worker.wait(PATIENCE_SECS)
    assert "tries again in 60s" not in worker.log()


@pytest.mark.long
@pytest.mark.fetches(*FETCH)
def test_twenty_changes_under_supervisor_with_its_defaults(site):
    queues, servers = install_all(site.dir)
    link(site, queues)
    for server in servers:
        site.world.spawn(*server.split())
        for file in extensions.installed_files():
            if file.stem.endswith(("igbinary", "redis")):
                site.write(f"../ini/{file.name}", file.read_text())
    top = site.world.dir
    settings = f"[supervisord]\nnodaemon=true\nlogfile={top}/supervisor.log\npidfile={top}/pid\nchildlogdir={top}\n"
    for queue in queues:
        site.sh(queue.first_job())
        settings += f"[program:{queue.dir.name}]\ncommand={queue.console(queue.worker)}\n"
    env = site.host.env()
    env["PATH"] = f"{harness.BUILD}{os.pathsep}{env['PATH']}"
    supervisor = site.world.spawn("supervisord", "-c", site.write("../supervisord.conf", settings), env=env)

    def run(line):
        return harness.run("sh", "-c", line, env=env).stdout

    def wait(line):
        eventually(lambda: run(f"if {line}; then echo yes; fi"), line, pause=0.3)

    try:
        change_twenty_times(queues, run, wait, lambda: run(f"pgrep -P {supervisor.pid}"))
    finally:
        # The workers have process groups of their own, so only Supervisor can end them.
        supervisor.terminate()
        supervisor.wait(PATIENCE_SECS)
