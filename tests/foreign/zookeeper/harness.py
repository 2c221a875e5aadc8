"""Servers, programs and results of one part. Its processes and files end with its namespaces."""
import contextlib
import os
import socket
import subprocess
import time
from pathlib import Path

from paths import HERE

PATIENCE_SECS = int(os.environ.get("CFGSTORE_PATIENCE_SECS", 180))


def report(test, outcome):
    """Records "passed", "failed" or "skipped" in the log, where run.py finds it."""
    os.write(1, f"\nRESULT {outcome} {test}\n".encode())


def equal(actual, expected):
    assert actual == expected, f"got {actual!r}, expected {expected!r}"


def eventually(description, check):
    """Calls `check` until it returns a true value. Connections may fail in the meantime."""
    deadline, pause = time.monotonic() + PATIENCE_SECS, 0.1
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if value := check():
                return value
        time.sleep(pause)
        pause = min(2 * pause, 1)
    raise TimeoutError(f"waited in vain for {description}")


class Member:
    def __init__(self, port, ensemble_ports, environment):
        self.port, self.environment = port, environment
        directory = Path(f"member-{port}").resolve()
        directory.mkdir()
        (directory / "myid").write_text(str(ensemble_ports.index(port) + 1))
        lines = ["tickTime=2000", "initLimit=10", "syncLimit=5", f"dataDir={directory}", f"clientPort={port}"]
        if len(ensemble_ports) > 1:
            for number, other in enumerate(ensemble_ports, 1):
                lines.append(f"server.{number}=127.0.0.1:{other + 1000}:{other + 2000}")
        self.config = directory / "zoo.cfg"
        self.config.write_text("\n".join(lines))
        self.start()

    def start(self):
        command = [HERE / "server.py", "-Dzookeeper.extendedTypesEnabled=true", self.config]
        self.process = subprocess.Popen(command, env=os.environ | self.environment)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def status(self):
        assert self.process.poll() is None, f"the member on port {self.port} has exited"
        with socket.create_connection(("127.0.0.1", self.port), 5) as connection:
            connection.sendall(b"srvr")
            return connection.makefile().read()


class Ensemble:
    def __init__(self, ports=(2181, 2182, 2183), **environment):
        self.members = [Member(port, ports, environment) for port in ports]
        self.address = ",".join(f"127.0.0.1:{port}" for port in ports)
        self.await_serving()

    def await_serving(self):
        eventually("all members to serve", lambda: all("Mode:" in member.status() for member in self.members))

    def leader(self):
        return eventually("a leader", lambda: [m for m in self.members if "Mode: leader" in m.status()])[0]

    def outages(self):
        """Yields a name while one member is killed, the leader first. Every client thus has to move."""
        leader = self.leader()
        others = [member for member in self.members if member is not leader]
        for name, member in zip(["leader", "second-member", "third-member"], [leader, *others]):
            member.kill()
            yield f"{name}-killed"
            member.start()
            self.await_serving()


class Dialogue:
    """A program that reads and prints lines. Both directions are copied to the log."""

    def __init__(self, command, stderr=None):
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr, text=True
        )

    def send(self, line):
        print(">", line)
        print(line, file=self.process.stdin, flush=True)

    def receive(self):
        line = self.process.stdout.readline()
        assert line, f"the program exited with status {self.process.wait()}"
        print("<", line, end="")
        return line.rstrip("\n")

    def ask(self, line):
        self.send(line)
        return self.receive()

    def finish(self):
        self.process.stdin.close()
        equal(self.process.wait(), 0)
