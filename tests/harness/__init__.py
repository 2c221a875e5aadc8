"""Stores, clusters and agents for the tests of discovery, and small clients for them.

    class Example(harness.Case):
        def test_a_value_is_read(self):
            cluster = self.world.cluster(3)
            host = self.world.agent(cluster, *harness.DNS, *harness.CONSUL, "--service-host", "web1")
            host.ctl("put", "/a", "1")
            self.assertEqual(host.http("GET", "/v1/kv/a?raw").body, b"1")
            harness.eventually(lambda: host.dig("web.service.consul", "+short"))

`self.world` ends with its test. `SharedCase` has one `world` for all tests of the class.
"""

import contextlib
import http.client
import itertools
import json
import os
import select
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import unittest
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

ROOT = Path(__file__).resolve().parents[2]
BUILD = Path(os.environ.get("CFGSTORE_BUILD_DIR", ROOT / "build")).resolve()
# The bound on every wait. Only a failing test reaches it.
PATIENCE_SECS = int(os.environ.get("CFGSTORE_PATIENCE_SECS", 90))
# A host replaces port 0 in its flags with a free port, which it keeps through restarts.
DNS = ("--listen-dns-urls", "udp://127.0.0.1:0")
CONSUL = ("--listen-consul-urls", "http://127.0.0.1:0")
ROOT_PASSWORD = "root-password"

_ports = itertools.count(20000)
_reservations = []


def free_port():
    """Returns a loopback port for TCP and UDP, below the ephemeral range, that no other test will take."""
    while True:
        port, reservation = next(_ports), socket.socket(socket.AF_UNIX)
        try:
            # This is the lock of tests/src/free_port.rs.
            reservation.bind(f"\0cfgstore-test-port-{port}")
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                with socket.socket(type=kind) as probe:
                    probe.bind(("127.0.0.1", port))
        except OSError:
            reservation.close()
        else:
            _reservations.append(reservation)
            return port


def eventually(check, what="", secs=PATIENCE_SECS):
    """Calls `check` until it raises no AssertionError or OSError and returns None or a true value, and returns that.

    So both `lambda: self.assertEqual(…)` and `lambda: a == b` work.
    """
    deadline, pause = time.monotonic() + secs, 0.02
    while True:
        try:
            result = check()
            assert result is None or result, f"waited in vain for {what or 'a condition'}; it was {result!r}"
            return result
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(pause)
        pause = min(1.5 * pause, 0.5)


def environment(**more):
    """Returns this process's environment without settings that would lead a client to another server."""
    foreign = ("CFGSTORE_", "ETCD", "CONSUL_", "VAULT_", "NOMAD_", "OTEL_", "DD_", "PG", "PATRONI")
    kept = {k: v for k, v in os.environ.items() if not k.startswith(foreign) and not k.lower().endswith("_proxy")}
    return kept | {"CHECKPOINT_DISABLE": "1", "PYTHONDONTWRITEBYTECODE": "1"} | more


def run(*command, check=True, stdin="", env=None):
    """Runs a program to its end and returns the CompletedProcess, with text."""
    done = subprocess.run(
        list(map(str, command)), input=stdin, env=env or environment(), capture_output=True, text=True,
        errors="replace", timeout=PATIENCE_SECS,
    )
    assert not (check and done.returncode), f"{command} ended with {done.returncode}: {done.stdout}{done.stderr}"
    return done


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self):
        return self.body.decode(errors="replace")

    @property
    def index(self):
        return int(self.headers["X-Consul-Index"])

    def json(self):
        assert self.status in (200, 409), f"the status is {self.status}: {self.text}"
        return json.loads(self.body)


def request(method, url, body=None, headers=None):
    """Sends one request with the path as it is, and follows no redirect. A body other than bytes or text is JSON."""
    host = urlsplit(url).netloc
    if not isinstance(body, (bytes, str, type(None))):
        body = json.dumps(body)
    with contextlib.closing(http.client.HTTPConnection(host, timeout=PATIENCE_SECS)) as connection:
        path = url.partition(host)[2] or "/"
        connection.request(method, path, body.encode() if isinstance(body, str) else body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())


def kill_group(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Host:
    """One cfgstored. After its start, `dns`, `consul` and `url` hold the URLs of its ready line, or None."""

    def __init__(self, directory, flags):
        self.name, self.dir, self.log_file = directory.name, directory, Path(f"{directory}.log")
        self.socket = f"unix://{directory}/cfgstore.sock"
        self.flags = [
            f"{flag[:-1]}{free_port()}" if "://" in flag and flag.endswith(":0") else flag for flag in map(str, flags)
        ]
        self.process = self.dns = self.consul = self.url = None

    def start(self, wait=True):
        """Starts the process with the same directory and ports as before, and with the present `flags`."""
        with open(self.log_file, "ab") as log:
            self.process = subprocess.Popen(
                [BUILD / "cfgstored", "--data-dir", self.dir, *self.flags], env=environment(),
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, process_group=0,
            )
        return self.ready() if wait else self

    def ready(self):
        """Waits for the ready line. Call it once after `start(wait=False)`."""
        has_output = select.select([self.process.stdout], [], [], PATIENCE_SECS)[0]
        self.ready_line = self.process.stdout.readline().decode() if has_output else ""
        assert " serving: " in self.ready_line, f"{self.name} did not start:\n{self.log()[-3000:]}"
        fields = dict(word.split("=", 1) for word in self.ready_line.split() if "=" in word)
        self.dns, self.consul, self.url = (fields.get(f, "").split(",")[0] or None for f in ("dns", "consul", "urls"))
        return self

    @property
    def dns_port(self):
        return urlsplit(self.dns).port

    def stop(self):
        """Ends the process with SIGTERM, and returns its exit status."""
        self.process.terminate()
        self.process.wait(PATIENCE_SECS)
        self.process.stdout.close()
        return self.process.returncode

    def kill(self):
        if self.process:
            kill_group(self.process)
            self.process.stdout.close()

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def restart(self):
        self.stop()
        return self.start()

    def remove(self):
        self.kill()
        for link in self.dir.glob("mirror*"):
            if link.is_symlink() and link.readlink().match("/dev/shm/cfgstore-*"):
                shutil.rmtree(link.readlink(), ignore_errors=True)

    def log(self):
        return self.log_file.read_text(errors="replace")

    def env(self, **more):
        """Returns the environment in which a client of any language uses this host."""
        return environment(CFGSTORE_DATA_DIR=str(self.dir), PYTHONPATH=str(BUILD / "python"), **more)

    def try_ctl(self, *arguments, stdin=""):
        """Runs cfgctl, which may fail, and returns the CompletedProcess."""
        command = [BUILD / "cfgctl", f"--endpoints={self.socket}", "--timeout=60", *arguments]
        return run(*command, check=False, stdin=stdin, env=self.env())

    def ctl(self, *arguments, stdin=""):
        """Runs cfgctl, which must succeed, and returns its output."""
        done = self.try_ctl(*arguments, stdin=stdin)
        assert done.returncode == 0, f"cfgctl {arguments} ended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def php_command(self, code, *settings):
        """Returns the command that runs PHP code. It needs `env()`."""
        options = [f"extension={BUILD}/cfgstore.so", "cfgstore.autostart=0", "cfgstore.timeout=60", *settings]
        return ["php", "-n", *(f"-d{option}" for option in options), "-r", code]

    def php(self, code, *settings):
        return run(*self.php_command(code, *settings), env=self.env()).stdout

    def http(self, method, path, body=None, headers=None):
        """Sends a request to the listener for Consul's API."""
        return request(method, self.consul + path, body, headers)

    def dig(self, *arguments):
        server = urlsplit(self.dns)
        return run("dig", "-r", f"@{server.hostname}", "-p", server.port, "+time=20", *arguments).stdout

    def enable_auth(self, users=None):
        """Enables authentication with root and the users, each of which gets a role of its own name.

        `users` is like {"shop": {"/shop/": "readwrite", "/services/": "read"}}. A password is "NAME-password".
        Pass `--bcrypt-cost 4` to the members to save time, and `world.login(NAME)` to the agents.
        """
        for name, prefixes in {"root": {}, **(users or {})}.items():
            self.ctl("user", "add", name, stdin=f"{name}-password\n")
            if name != "root":
                self.ctl("role", "add", name)
                self.ctl("user", "grant-role", name, name)
            for prefix, permission in prefixes.items():
                self.ctl("role", "grant-permission", name, permission, "--prefix", prefix)
        self.ctl("auth", "enable")


class Cluster(list):
    """The members, as a list of hosts."""

    @property
    def endpoints(self):
        return ",".join(member.url for member in self)

    def start(self):
        # No member is ready before a majority runs.
        for member in self:
            member.start(wait=False)
        for member in self:
            member.ready()
        return self

    def kill(self):
        for member in self:
            member.kill()


class World(contextlib.ExitStack):
    """A temporary directory `dir` and processes, all of which `close` removes."""

    def __init__(self):
        super().__init__()
        self.dir = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="discovery-")))
        self.numbers = itertools.count(1)

    def host(self, name, *flags):
        """Returns a host that has not been started."""
        host = Host(self.dir / name, flags)
        self.callback(host.remove)
        return host

    def store(self, *flags, name=None):
        """Starts an embedded store."""
        return self.host(name or f"store{next(self.numbers)}", *flags).start()

    def cluster(self, size, *flags):
        peers = {f"member{next(self.numbers)}": f"http://127.0.0.1:{free_port()}" for _ in range(size)}
        common = ["--initial-cluster", ",".join(f"{name}={url}" for name, url in peers.items()), *flags]
        common += ["--listen-client-urls", "http://127.0.0.1:0"]
        members = (self.host(name, "--name", name, "--listen-peer-urls", url, *common) for name, url in peers.items())
        return Cluster(members).start()

    def agent(self, members, *flags, name=None, wait=True):
        """Starts an agent for a cluster or for URLs. Agents that register services need distinct `--service-host`s."""
        endpoints = getattr(members, "endpoints", members)
        return self.host(name or f"agent{next(self.numbers)}", "--endpoints", endpoints, *flags).start(wait)

    def login(self, user):
        """Returns the flags with which an agent logs in as a user of `enable_auth`."""
        file = self.dir / f"{user}.password"
        file.write_text(f"{user}-password")
        file.chmod(0o600)
        return "--user", user, "--password-file", str(file)

    def spawn(self, *command, env=None, **options):
        """Starts another program in its own process group. The result's `log()` returns its output so far."""
        file = self.dir / f"{Path(command[0]).name}{next(self.numbers)}.log"
        with open(file, "ab") as log:
            defaults = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "cwd": self.dir, "process_group": 0}
            process = subprocess.Popen(list(map(str, command)), env=env or environment(), **defaults | options)
        process.log = lambda: file.read_text(errors="replace")
        self.callback(kill_group, process)
        return process


class Case(unittest.TestCase):
    """Each test has its own `world`, also in `setUp`."""

    maxDiff = None

    @property
    def world(self):
        if "_world" not in vars(self):
            self._world = self.enterContext(World())
        return self._world


class SharedCase(unittest.TestCase):
    """The tests share `world`. A subclass calls `super().setUpClass()` and then starts its hosts."""

    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.world = cls.enterClassContext(World())
