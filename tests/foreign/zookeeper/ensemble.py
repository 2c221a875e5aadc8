"""Servers that a zoo.cfg describes, and programs in Java. Their output is that of the test."""
import os
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from harness import BUILD, FOREIGN, environment, eventually, kill_group

HERE = Path(__file__).resolve().parent
FETCHED = FOREIGN / "zookeeper"
BASELINE = bool(os.environ.get("CFGSTORE_ZOOKEEPER_BASELINE"))


def needs(*names, baseline="zookeeper"):
    return pytest.mark.fetches(HERE / "fetch.sh", *names, *[baseline] * BASELINE)


def class_path(*profiles):
    return ":".join(f"{FETCHED / profile}/*" for profile in profiles)


def java(classes, *arguments):
    """Returns a command for a short-lived JVM that uses little CPU time."""
    return [
        shutil.which("java"), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
        "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote", "-XX:-PrintWarnings",
        "-Xmx1g", "-Djava.io.tmpdir=/dev/shm", "-cp", classes, *arguments,
    ]


def server_env(is_zookeeper=BASELINE, profile="zookeeper"):
    """Returns the environment for server.py."""
    command = java(class_path(profile)) if is_zookeeper else []
    return environment(SERVER_CFGSTORED=str(BUILD / "cfgstored"), SERVER_JAVA="\n".join(command))


def equal(actual, expected):
    assert actual == expected, f"got {actual!r}, expected {expected!r}"


class Member:
    def __init__(self, world, port, ensemble_ports, env):
        self.world, self.port, self.env = world, port, env
        directory = world.dir / f"member-{port}"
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
        self.process = self.world.spawn(*command, env=self.env, stdout=None, stderr=None)

    def kill(self):
        kill_group(self.process)

    def status(self):
        if self.process.poll() is not None:
            pytest.fail(f"the member on port {self.port} has exited")
        with socket.create_connection(("127.0.0.1", self.port), 5) as connection:
            connection.sendall(b"srvr")
            return connection.makefile().read()


class Ensemble:
    def __init__(self, world, ports=(2181, 2182, 2183), is_zookeeper=BASELINE):
        self.members = [Member(world, port, ports, server_env(is_zookeeper)) for port in ports]
        self.address = ",".join(f"127.0.0.1:{port}" for port in ports)
        self.await_serving()

    def await_serving(self):
        eventually(lambda: all("Mode:" in member.status() for member in self.members), "all members to serve")

    def leader(self):
        return eventually(lambda: [m for m in self.members if "Mode: leader" in m.status()], "a leader")[0]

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

    def __init__(self, world, command, stderr=None):
        self.process = world.spawn(
            *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr, text=True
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
