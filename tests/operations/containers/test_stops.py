"""What a stop of a container, or a resized window, does to the programs in it."""

import json
import os
import signal
import subprocess

import pytest
from harness import eventually

from operations.containers.containers import ENTRYPOINT, PHP, Container, allowing_cores, app_file, folder
from operations.containers.test_entrypoint import IDLE, shop, start

pytestmark = pytest.mark.root
# Like the real ones, the listener reads its job's output from a pipe, and neither handles a signal.
LISTENER = f"""<?php
if ($argv[1] === 'queue:listen') {{
    while (true) {{
        $job = popen('exec {" ".join(PHP)} artisan queue:work --once', 'r');
        while (!feof($job)) echo trim(fread($job, 1 << 16), '.');
        pclose($job);
    }}
}}
fwrite(STDERR, "began\\n");
while (!file_exists('go')) usleep(20_000);
echo str_repeat('.', 100_000);
fwrite(STDERR, "finished\\n");
"""
LISTEN = " ".join([*PHP, "artisan", "queue:listen"])
SU = "su", "-s", "/bin/sh", "www-data", "-c"


@pytest.fixture(scope="module")
def member(shared_world):
    return shop(shared_world)


def test_a_job_without_a_handler_finishes(world, member):
    app_file(world, "artisan", LISTENER)
    once = LISTEN.replace("queue:listen", "queue:work --once")
    lines = [
        LISTEN.split(),
        ["tini", "--", *LISTEN.split()],
        [*SU, LISTEN],
        ["sh", "-c", f"{LISTEN}; exit"],
        ["sh", "-c", f"while :; do {once}; done"],
        [*PHP, "artisan", "migrate", "--force"],
        ["sh", "-c", f"{' '.join(PHP)} artisan doctrine:migrations:migrate && {LISTEN}"],
    ]
    every = [start(world, *line, env=member.settings) for line in lines]
    impatient = start(world, *lines[1], env=member.settings)
    for container in *every, impatient:
        os.kill(container.until("began").pid, signal.SIGTERM)
        container.until("stopping after")
    assert impatient.stop() == 143 and "finished\n" not in impatient.log()

    app_file(world, "go", "")
    for container in every:
        container.wait()
        assert container.log().count("began") == container.log().count("finished\n")


@pytest.mark.parametrize("wrapper", [[], ["tini", "--"], ["su", "root", "-s", "/bin/sh", "--", "-c", '"$@"', "-"]])
def test_a_resized_window_ends_no_script(world, member, wrapper):
    script = "trap 'echo cleaned' EXIT; echo started; until [ -e go ]; do sleep 0.1; done; exit 42"
    container = start(world, *wrapper, "bash", "-c", script, env=member.settings).until("started")
    os.kill(container.pid, signal.SIGWINCH)
    eventually(lambda: "ShdPnd:\t0000000000000000" in container.exec("cat", "/proc/1/status"))
    app_file(world, "go", "")
    assert container.wait() == 42 and "SIGTERM" not in container.log()


def test_the_stop_signal_of_apaches_image_reaches_a_command_behind_tini(world, member):
    script = "trap 'exit 42' TERM; echo started; while :; do sleep 0.1; done"
    env = member.settings | {"APACHE_CONFDIR": "/etc/apache2"}
    assert start(world, "tini", "--", "sh", "-c", script, env=env).until("started").stop(signal.SIGWINCH) == 42


@pytest.mark.skipif(not allowing_cores(), reason="this machine puts no core file into a process's directory")
def test_only_a_crash_leaves_a_core_file(world, member):
    def begin(*line):
        # Docker withholds the right to change the limits of other users' processes.
        engine = *allowing_cores(), "setpriv", "--bounding-set=-sys_resource", "env", "-C", "/mnt"
        volume = folder(world, 0o777)
        options = {"env": member.settings, "prepare": [f"mount -n --bind {volume} /mnt"]}
        return Container(world, *engine, *ENTRYPOINT, *line, **options), volume

    php = *PHP, app_file(world, "idle.php", "<?php echo 'started'; sleep(3600);")
    lines = [
        php,
        ["tini", "--", *php],
        ["setsid", "-w", *php],
        ["setpriv", "--reuid=33", "--regid=33", "--clear-groups", *php],
        ["sh", "-c", f"{' '.join(php)}; exit"],
    ]
    for container, volume in [begin(*line) for line in lines]:
        assert container.until("started").stop(signal.SIGQUIT) == 131
        assert not list(volume.iterdir())

    crashing, volume = begin("sh", "-c", "kill -SEGV $$")
    assert crashing.wait() == 139 and list(volume.glob("core*"))


def test_a_container_signs_off_at_a_member_that_returns_during_its_stop(world):
    member = shop(world)
    stopped = start(world, *IDLE, env=member.settings).until("started")
    ending = start(world, "sh", "-c", "until [ -e go ]; do sleep 0.1; done", env=member.settings)
    eventually(lambda: len(json.loads(member.ctl("env", "status", "shop/prod", "--json"))["hosts"]) == 2)

    member.stop()
    app_file(world, "go", "")
    os.kill(stopped.pid, signal.SIGTERM)
    # The outage outlasts a single try.
    with pytest.raises(subprocess.TimeoutExpired):
        stopped.process.wait(1.5)
    member.start()
    assert (stopped.wait(), ending.wait()) == (143, 0)
    eventually(lambda: "no running host links it" in member.try_ctl("env", "status", "shop/prod").stderr)


def test_a_container_ends_although_no_member_returns(world):
    member = shop(world)
    container = start(world, *IDLE, env=member.settings).until("started")
    member.stop()
    assert container.stop() == 143
