"""What a test starts, and its end."""

import contextlib
import itertools
import subprocess
import tempfile
import unittest
from pathlib import Path

from .hosts import Cluster, Host, remove_stores
from .network import free_port
from .processes import BUILD, environment, kill_group, run


class World(contextlib.ExitStack):
    """A temporary directory `dir` and processes, all of which `close` removes.

    That includes the servers that clients start below `dir`. `build` and `variables` are the defaults for its hosts.
    """

    def __init__(self, build=BUILD, variables=None, has_running_store=False):
        super().__init__()
        folder = tempfile.TemporaryDirectory(prefix="world-", ignore_cleanup_errors=has_running_store)
        self.dir = Path(self.enter_context(folder))
        self.callback(remove_stores, self.dir)
        self.build, self.variables = build, variables
        self.numbers = itertools.count(1)

    def host(self, name, *flags, **options):
        """Returns a host that has not been started. `name` may be a path, and the options are those of `Host`."""
        host = Host(self.dir / name, flags, **{"build": self.build, "variables": self.variables} | options)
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

    def etcd(self):
        """Starts an etcd, and returns its URL without waiting for it."""
        url, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        clients = "--listen-client-urls", url, "--advertise-client-urls", url
        peers = "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer
        self.spawn("etcd", "--bcrypt-cost=4", *clients, *peers, "--initial-cluster", f"default={peer}")
        return url

    def login(self, user):
        """Returns the flags with which an agent logs in as a user of `enable_auth`."""
        file = self.dir / f"{user}.password"
        file.write_text(f"{user}-password")
        file.chmod(0o600)
        return "--user", user, "--password-file", str(file)

    def certificate_port(self, address="127.0.0.1"):
        """Returns the flags of a store whose client port requires the `certificate`."""
        tls = self.dir / "certificates"
        run(self.build / "cfgctl", "tls", "init", "--dir", tls, "--member=store=127.0.0.1", "--client=client")
        files = f"--cert-file={tls}/store.crt", f"--key-file={tls}/store.key", f"--trusted-ca-file={tls}/ca.crt"
        return f"--listen-client-urls=https://{address}:0", *files

    def certificate(self):
        """Returns the flags with which an agent, cfgctl or etcdctl connects to a `certificate_port`."""
        tls = self.dir / "certificates"
        return f"--cacert={tls}/ca.crt", f"--cert={tls}/client.crt", f"--key={tls}/client.key"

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
