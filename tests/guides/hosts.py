"""Hosts that are namespaces of this machine, and the administrator's shell on one of them."""

import select
import subprocess
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from guides.pages import ROOT, Failed, matches
from harness import BUILD, World

ADMIN = "10.0.0.100"
NAMES = {"a": 1, "b": 2, "c": 3, "d": 4, "web1": 11, "web2": 12, "single": 13}
PODS = {"cfgstore-0": "10.0.0.20", "cfgstore-1": "10.0.0.21", "cfgstore-2": "10.0.0.22", "shop": "10.0.0.23"}
HOSTS = {"admin": ADMIN} | {name: f"10.0.0.{number}" for name, number in NAMES.items()} | PODS
STEP_LIMIT_SECONDS = 300


def system(line: str) -> None:
    subprocess.run(["sh", "-ec", line], check=True)


class Shell:
    """A shell that keeps its state between commands. `command` starts it, and `scratch` takes its files."""

    def __init__(self, world: World, scratch: Path, *command: str, env: dict[str, str] | None = None) -> None:
        self.scratch, pipe = scratch, subprocess.PIPE
        self.shell = world.spawn(*command, "bash", "-eu", env=env, stdin=pipe, stdout=pipe, text=True)

    def run(self, commands: str, expected: str | None = None, *, on: str | None = None, typed: str = "") -> str:
        """Runs commands in the shell, or as root `on` a host, and returns their output. Each must succeed.

        In `expected`, … matches anything within a line. `typed` is the standard input.
        """
        assert self.shell.poll() is None, "the shell has ended with the failure of an earlier test"
        script, output, keys = (self.scratch / name for name in ("script", "output", "input"))
        script.write_text(commands + "\n")
        keys.write_text(typed)
        call = f"ssh root@{on} bash -eu {script}" if on else f". {script}"
        print(f"{call} <{keys} >{output} 2>&1; echo", file=self.shell.stdin, flush=True)
        has_ended = select.select([self.shell.stdout], [], [], STEP_LIMIT_SECONDS)[0]
        has_succeeded = has_ended and self.shell.stdout.readline()
        printed = output.read_text(errors="replace")
        if has_succeeded and (expected is None or matches(expected, printed)):
            return printed
        what = "print something else" if has_succeeded else "fail" if has_ended else "do not end"
        comparison = f"--- expected\n{expected}\n--- printed\n{printed}"
        raise Failed(f"these commands {what}:\n{commands}\n{comparison}{self._logs()}")

    def _logs(self) -> str:
        return ""


class Hosts(Shell):
    """Hosts on one network, for an `isolated` test. The shell starts in a source tree with a build and packages."""

    def __init__(self, world: World, names: Iterable[str]) -> None:
        # The hosts hide other places for temporary files.
        self.scratch = scratch = Path(world.enter_context(tempfile.TemporaryDirectory(prefix="guides-", dir="/tmp")))
        system(f"mount -t tmpfs -o mode=755 none {scratch}; ip link add hub type bridge; ip link set hub up")
        world.callback(system, f"umount --lazy {scratch}")
        folders = {"build": BUILD, "guides": ROOT / "tests/guides"} | {top: ROOT / top for top in ("deploy", "scripts")}
        for name, path in folders.items():
            (scratch / "source" / name).mkdir(parents=True)
            subprocess.run(["mount", "--bind", "-o", "ro", path, scratch / "source" / name], check=True)
        self.pids = {HOSTS[name]: self._start(HOSTS[name]) for name in ("admin", *names)}
        for name, address in HOSTS.items():
            (scratch / "hosts" / name).symlink_to(address)
        (scratch / "source/dist").mkdir()
        for package in "cfgstore", "php8.2-cfgstore":
            (scratch / f"source/dist/{package}_1_any.deb").write_text(package)
        enter = ["nsenter", f"--target={self.pids[ADMIN]}", "--mount", "--net"]
        environment = ["env", "-i", "-C", str(scratch / "source"), "HOME=/root", "PATH=/usr/sbin:/usr/bin"]
        super().__init__(world, scratch, *enter, *environment)
        self.run("ln -s $PWD/build/cfgctl /usr/bin/; . guides/administrator.sh")

    def _start(self, address: str) -> int:
        script, directory = self.scratch / "source/guides/host.sh", self.scratch / "hosts" / address
        command = ["unshare", "--mount", "--net", "--uts", "bash", script, directory]
        host = subprocess.Popen(command, stdout=subprocess.PIPE)
        if not host.stdout.readline():
            raise Failed(f"the host {address} did not start")
        system(
            f"ip link add to{host.pid} type veth peer name eth0 netns {host.pid};"
            f"ip link set to{host.pid} master hub up;"
            f"nsenter --target {host.pid} --net sh -ec"
            f" 'ip address add {address}/24 dev eth0; ip link set eth0 up; ip link set lo up'"
        )
        return host.pid

    def path(self, address: str, path: str) -> Path:
        """Returns where this process finds a file of a host."""
        return Path(f"/proc/{self.pids[address]}/root{path}")

    def _logs(self) -> str:
        return "".join(
            f"\n--- {address} {log.name}\n" + "\n".join(log.read_text(errors="replace").splitlines()[-6:])
            for address in self.pids
            for log in self.path(address, "/run/units").glob("*.log")
        )


@dataclass
class Host:
    """One of the hosts, with the methods of a machine of tests/operations/packages."""

    hosts: Hosts
    name: str

    def run(self, commands: str, expected: str | None = None) -> str:
        return self.hosts.run(commands, expected, on=self.name)

    def path(self, path: str) -> Path:
        return self.hosts.path(HOSTS[self.name], path)
