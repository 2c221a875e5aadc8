"""Processes, HTTP and waiting. With root, the caller provides a network and a mount namespace."""
import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SHIPPED = ROOT / "deploy/monitoring"
BUILD = Path(os.environ.get("CFGSTORE_BUILD_DIR", ROOT / "build"))
FULL = "--full" in sys.argv
PATIENCE_SECS = int(os.environ.get("CFGSTORE_PATIENCE_SECS", 180))

cleanup = contextlib.ExitStack()
SCRATCH = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="cfgstore-monitoring-")))


@contextlib.contextmanager
def session():
    """Prepares the namespaces, and finally stops everything that was started."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    os.environ["no_proxy"] = "*"
    with cleanup:
        if os.geteuid() == 0:
            run("ip", "link", "set", "lo", "up")
            run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
        yield


def run(*command, succeeds=True):
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECS)
    assert (done.returncode == 0) == succeeds, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def spawn(name, *command, **env):
    assert os.geteuid() == 0, f"{name} needs root, for a network in which its standard port is free"
    with open(SCRATCH / f"{name}.log", "a") as log:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=os.environ | env, process_group=0
        )
    cleanup.callback(kill, process)
    return process


def kill(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def background(function):
    threading.Thread(target=function, daemon=True).start()


def eventually(check):
    """Calls `check` until it neither fails an assertion nor a request, and returns its result."""
    deadline, pause = time.monotonic() + PATIENCE_SECS, 0.1
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(pause)
        pause = min(2 * pause, 2)


def equal(actual, expected):
    assert actual == expected, f"got {actual}, expected {expected}"


def fetch(url, body=None, headers=()):
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, dict(headers)), timeout=60) as response:
        return response.read()


def samples(url):
    """Returns the values of a metrics page by series, such as 'name{label="value"}'."""
    lines = (line.rpartition(" ") for line in fetch(url).decode().splitlines() if not line.startswith("#"))
    return {series: float(value) for series, _, value in lines}


class Server:
    """A cfgstored with the address 127.0.0.NUMBER."""

    def __init__(self, number, *flags):
        self.name, self.flags = f"host{number}", flags
        self.dir = SCRATCH / self.name
        self.socket = f"unix://{self.dir}/cfgstore.sock"
        self.client_url = f"http://127.0.0.{number}:2379"
        self.instance = f"127.0.0.{number}:2381"
        self.page = f"http://{self.instance}/metrics"
        self.start()

    def start(self):
        self.process = spawn(
            self.name, BUILD / "cfgstored", f"--data-dir={self.dir}",
            f"--listen-metrics-urls=http://{self.instance}", *self.flags,
        )

    def ready(self):
        eventually(lambda: fetch(f"http://{self.instance}/health"))
        return self

    def ctl(self, *arguments):
        return run(BUILD / "cfgctl", "--timeout=60", f"--endpoints={self.socket}", *arguments)

    def __getitem__(self, series):
        page = samples(self.page)
        assert series in page, f"{self.name} does not report {series}"
        return page[series]
