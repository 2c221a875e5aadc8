"""The clients with which an actor of SECURITY.md's table reads, writes and administers a host of tests/guides.

Each call either works or raises `Refused`. Any other failure is an `AssertionError`, so that a mistyped command or a
closed port cannot pass for a missing right.
"""

import ctypes
import itertools
import json
import re
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from urllib.parse import urlsplit

from compat.workspace import b64
from compat.zookeeper import ZooKeeper
from guides.hosts import HOSTS, Host
from harness import connect, run

CLONE_NEWNET = 0x4000_0000
# A locked port, a console and a cluster's port give these reasons in place of a missing permission.
NEEDS_LOGIN = re.compile("ETCD_ALLOW_ANONYMOUS|only while authentication is enabled|user name is empty")
numbers = itertools.count()


class Refused(Exception):
    """The actor lacks the right."""


class Hidden(Refused):
    """The server does not list the environment to the actor, who can still ask for a variable's key."""


@dataclass(frozen=True)
class Target:
    """An ordinary key, a variable or a secret. Each of its values begins with `text`."""

    environment: str | None
    name: str
    text: str
    is_variable: bool = False

    @property
    def key(self):
        parts = self.environment, "env" if self.is_variable else None, self.name
        return "".join(f"/{part}" for part in parts if part)

    def new_value(self):
        """A client may skip a write that changes nothing."""
        return f"{self.text}-{next(numbers)}"


@dataclass(frozen=True)
class User:
    """A unix user of a host."""

    host: Host
    name: str

    @property
    def host_pid(self):
        return self.host.hosts.pids[HOSTS[self.host.name]]

    def run(self, *command):
        enter = "nsenter", f"--target={self.host_pid}", "--mount", "--net", "--uts"
        become = "setpriv", f"--reuid={self.name}", f"--regid={self.name}", "--init-groups"
        home = f"/var/homes/{self.name}"
        return run(*enter, *become, "env", "-i", "-C", home, f"HOME={home}", "PATH=/usr/bin", *command, check=False)

    def connect(self, url):
        """Returns a connection from the host's network. A new thread makes it, and ends in that namespace."""

        def enter_and_connect():
            with open(f"/proc/{self.host_pid}/ns/net") as namespace:
                assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0
            return connect((urlsplit(url).hostname, urlsplit(url).port))

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(enter_and_connect).result()


class Client:
    """Has `read(target)`, which returns the value, and usually `write(target)`."""

    def __init__(self, user, url=None):
        self.user, self.url = user, url

    def __str__(self):
        return f"{type(self).__name__} of {self.user.name} on {self.user.host.name}, at {self.url or 'the socket'}"


class Cfgctl(Client):
    """Speaks etcd's gRPC, at the host's socket or at a port."""

    def call(self, *arguments):
        options = [f"--endpoints={self.url}"] if self.url else []
        if self.url and self.url.startswith("https"):
            options.append("--cacert=/var/homes/ca.crt")
        done = self.user.run("cfgctl", "--timeout=60", *options, *arguments)
        if done.returncode == 5 or (done.returncode and NEEDS_LOGIN.search(done.stderr)):
            raise Refused
        if re.search(r"the environment \S+ does not exist", done.stderr):
            raise Hidden
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def read(self, target):
        if target.is_variable:
            with suppress(Hidden):
                return self.read_variable(target)
        return self.call("get", target.key)

    def read_variable(self, target):
        """A member reveals a secret for `env get`, whereas `env run` decrypts it on the host. These are two rights."""
        with suppress(Refused):
            return self.call("env", "get", target.environment, target.name)
        return self.call("env", "run", target.environment, "--", "printenv", target.name)

    def write(self, target):
        if target.is_variable:
            with suppress(Hidden):
                return self.call("env", "set", target.environment, f"{target.name}={target.new_value()}")
        return self.call("put", target.key, target.new_value())

    def administration(self, environment):
        commands = [f"user add user{next(numbers)} --no-password", f"snapshot save {next(numbers)}.db"]
        if environment:
            commands += [f"env allow {environment} LD_PRELOAD", f"env recovery-key {next(numbers)}.key"]
        return {command: lambda command=command: self.call(*command.split()) for command in commands}


class Php(Client):
    """Reads from shared memory, where file permissions decide. Its writes would take the way of cfgctl's."""

    READ = r"""use Cfgstore\Exception\{AccessDeniedException, SealedException};
        try { echo (new Cfgstore\Client(timeout: 60))->get($argv[1]); }
        catch (AccessDeniedException | SealedException) { exit(5); }"""

    def read(self, target):
        done = self.user.run("php", "-n", "-dextension=cfgstore.so", "-r", self.READ, target.key)
        if done.returncode == 5:
            raise Refused
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


class Http(Client):
    def request(self, method, path, body=""):
        options = "--silent", "--insecure", "--write-out", "%{http_code}"
        done = self.user.run("curl", *options, "--request", method, "--data", body, self.url + path)
        assert done.returncode == 0, done.stdout + done.stderr
        text, status = done.stdout[:-3], int(done.stdout[-3:])
        if status in (401, 403) or (status != 200 and NEEDS_LOGIN.search(text)):
            raise Refused
        assert status == 200, text
        return text


class Gateway(Http):
    """etcd's HTTP API, to which the console passes its calls too."""

    def call(self, route, **body):
        return self.request("POST", f"/v3/{route}", json.dumps(body))

    def read(self, target):
        (found,) = json.loads(self.call("kv/range", key=b64(target.key)))["kvs"]
        return b64decode(found["value"]).decode()

    def write(self, target):
        self.call("kv/put", key=b64(target.key), value=b64(json.dumps(target.new_value())))

    def administration(self, _environment):
        return {
            "role add": lambda: self.call("auth/role/add", name=f"role{next(numbers)}"),
            "snapshot": lambda: self.call("maintenance/snapshot"),
        }


class Consul(Http):
    def read(self, target):
        return self.request("GET", f"/v1/kv{target.key}?raw")

    def write(self, target):
        assert self.request("PUT", f"/v1/kv{target.key}", json.dumps(target.new_value())).strip() == "true"


class Znodes(Client):
    """ZooKeeper's protocol."""

    NO_AUTH = "failed with -102"

    @contextmanager
    def session(self):
        client = ZooKeeper()
        with self.user.connect(self.url) as connection:
            if not client.begin(connection):
                # The protocol has no error for a locked port.
                assert NEEDS_LOGIN.search(self.description())
                raise Refused
            try:
                yield client
            except AssertionError as error:
                if self.NO_AUTH in str(error):
                    raise Refused from error
                raise

    def description(self):
        with self.user.connect(self.url) as connection:
            connection.sendall(b"srvr")
            return connection.makefile().read()

    def read(self, target):
        with self.session() as client:
            return b64decode(client.nodes(target.key)[target.key]["data"]).decode()

    def write(self, target):
        with self.session() as client:
            client.set(target.key, json.dumps(target.new_value()))
