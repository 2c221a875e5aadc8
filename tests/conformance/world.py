"""The servers of one case, and the faults that can happen to them."""

import contextlib
import fcntl
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

BUILD = Path(os.environ.get("CFGSTORE_BUILD_DIR", Path(__file__).parents[2] / "build")).resolve()
# The bound on every wait. Only a failing case reaches it.
PATIENCE_SECS = 60


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(0.02)


class Server:
    """The cfgstored of one data directory, whether the runner or a client has started it."""

    def __init__(self, directory: Path, *arguments: str) -> None:
        self.directory = directory
        self.arguments = arguments
        self.address = f"unix://{directory}/cfgstore.sock"
        self.child: subprocess.Popen[bytes] | None = None

    def start(self) -> "Server":
        with open(f"{self.directory}.log", "ab") as log:
            command = [str(BUILD / "cfgstored"), "--data-dir", str(self.directory), *self.arguments]
            self.child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until(f"{self.directory.name} serves", self.serves)
        return self

    def serves(self) -> bool:
        if self.child and self.child.poll() is not None:
            raise ChildProcessError(Path(f"{self.directory}.log").read_text())
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(f"{self.directory}/cfgstore.sock") == 0

    def pid(self) -> int | None:
        """Returns the process that has locked the directory."""
        try:
            with open(self.directory / "lock") as lock:
                try:
                    fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
                except BlockingIOError:
                    return int(lock.read() or 0) or None
        except FileNotFoundError:
            pass
        return None

    def send(self, number: int) -> None:
        if self.child:
            self.child.send_signal(number)
        elif pid := self.pid():
            os.kill(pid, number)

    def end(self, number: int) -> None:
        if self.child:
            self.child.send_signal(number)
            self.child.wait(PATIENCE_SECS)
        elif pid := self.pid():
            os.kill(pid, number)
            wait_until(f"{self.directory.name} exits", lambda: self.pid() != pid)

    def remove_mirror(self) -> None:
        if (link := self.directory / "mirror").is_symlink():
            shutil.rmtree(link.resolve(), ignore_errors=True)


class World:
    """`near` and `far` are the addresses for the processes of the two hosts. Faults strike the near host."""

    def __init__(self, setup: str, has_far_host: bool, prefixes: list[str], cleanup: contextlib.ExitStack) -> None:
        self.prefixes = prefixes
        self.cleanup = cleanup
        self.directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="conformance-")))
        if setup in ("embedded", "autostart"):
            self.agent = self.server("near")
            self.near = self.far = self.agent.start().address if setup == "embedded" else ""
            return
        if setup == "chained":
            members = path = self.server("store").start().address
        elif setup in ("agent", "direct"):
            port = self.start_member()
            members, path = f"http://127.0.0.1:{port}", self.start_relay(port)
        else:
            raise ValueError(f"there is no setup {setup}")
        self.near, self.far = path, members
        if setup != "direct":
            self.agent = self.server("near", "--endpoints", path).start()
            self.near = self.agent.address
            if has_far_host:
                self.far = self.server("far", "--endpoints", members).start().address

    def server(self, name: str, *arguments: str) -> Server:
        server = Server(self.directory / name, *arguments)
        self.cleanup.callback(server.remove_mirror)
        self.cleanup.callback(server.end, signal.SIGKILL)
        return server

    def start_member(self) -> int:
        # A bound socket keeps the port from other cases. It does not listen, so the member can bind it too.
        reserved = self.cleanup.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port: int = reserved.getsockname()[1]
        url = f"http://127.0.0.1:{port}"
        self.server("member", "--listen-client-urls", url, "--advertise-client-urls", url).start()
        return port

    def start_relay(self, port: int) -> str:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            program = [sys.executable, "-S", str(Path(__file__).with_name("relay.py"))]
            self.relay = subprocess.Popen([*program, str(listener.fileno()), str(port)], pass_fds=[listener.fileno()])
            self.cleanup.callback(self.relay.wait)
            self.cleanup.callback(self.relay.kill)
            return f"http://127.0.0.1:{listener.getsockname()[1]}"

    def environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("CFGSTORE_")}
        return inherited | {
            "CFGSTORE_DATA_DIR": str(self.directory / "near"),
            "CFGSTORE_CFGSTORED": str(BUILD / "cfgstored"),
            "PYTHONPATH": str(BUILD / "python"),
        }

    def restore_copy(self) -> None:
        self.agent.remove_mirror()
        shutil.copy(self.directory / "kept.snap", self.agent.directory / "last.snap")

    def cfgctl(self, *arguments: str) -> None:
        command = [str(BUILD / "cfgctl"), "--endpoints", self.near, "--timeout", str(PATIENCE_SECS), *arguments]
        subprocess.run(command, env=self.environment(), check=True, capture_output=True)

    def release(self, key: str, value: str, steps: str) -> None:
        """Starts one release for each lane. Their ids count from 1."""
        for number, prefix in enumerate(self.prefixes, 1):
            self.cfgctl("put", prefix + key, value, "--propose", "--comment", "A case")
            self.cfgctl("release", "start", str(number), "--steps", steps, "--manual", "--slow", "1h")

    def withdraw(self) -> None:
        for number in range(1, len(self.prefixes) + 1):
            self.cfgctl("release", "withdraw", str(number))

    def fault(self, name: str, *arguments: str) -> None:
        faults: dict[str, Callable[..., object]] = {
            "stall": lambda: self.agent.send(signal.SIGSTOP),
            "continue": lambda: self.agent.send(signal.SIGCONT),
            "stop": lambda: self.agent.end(signal.SIGTERM),
            "kill": lambda: self.agent.end(signal.SIGKILL),
            "start": lambda: self.agent.start(),
            "cut": lambda: self.relay.send_signal(signal.SIGSTOP),
            "reconnect": lambda: self.relay.send_signal(signal.SIGCONT),
            "keep-copy": lambda: shutil.copy(self.agent.directory / "last.snap", self.directory / "kept.snap"),
            "restore-copy": self.restore_copy,
            "release": self.release,
            "withdraw": self.withdraw,
            # Only real time makes a lease expire.
            "idle": lambda seconds: time.sleep(float(seconds)),
        }
        faults[name](*arguments)
