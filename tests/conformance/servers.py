"""The servers of one case, and the faults that can happen to them."""

import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import harness


def start_relay(world: harness.World, port: int) -> tuple[subprocess.Popen[bytes], str]:
    """Returns the process and the URL of a relay to a loopback port. Stopping the process cuts the network."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        program = [sys.executable, "-S", Path(__file__).with_name("relay.py")]
        relay = world.spawn(*program, listener.fileno(), port, pass_fds=[listener.fileno()])
        return relay, f"http://127.0.0.1:{listener.getsockname()[1]}"


class Servers:
    """`near` and `far` are the addresses for the processes of the two hosts. Faults strike the near host."""

    def __init__(self, world: harness.World, setup: str, has_far_host: bool, prefixes: list[str]) -> None:
        self.world, self.prefixes, self.agent = world, prefixes, world.host("near")
        self.env = self.agent.env(CFGSTORE_CFGSTORED=str(harness.BUILD / "cfgstored"))
        if setup in ("embedded", "autostart"):
            self.near = self.far = self.agent.start().socket if setup == "embedded" else ""
            return
        if setup == "chained":
            members = path = world.store().socket
        elif setup in ("agent", "direct"):
            port = harness.free_port()
            members = f"http://127.0.0.1:{port}"
            self.relay, path = start_relay(world, port)
            world.store("--listen-client-urls", members, "--advertise-client-urls", members)
        else:
            raise ValueError(f"there is no setup {setup}")
        self.near, self.far = path, members
        if setup != "direct":
            self.agent.flags = ["--endpoints", path]
            self.near = self.agent.start().socket
            if has_far_host:
                self.far = world.agent(members).socket

    def end_agent(self, number: int) -> None:
        # A client may have started it.
        harness.end_process(harness.lock_holder(self.agent.dir), number)
        self.agent.kill()

    def restore_copy(self) -> None:
        self.agent.remove()
        shutil.copy(self.world.dir / "kept.snap", self.agent.dir / "last.snap")

    def cfgctl(self, *arguments: str) -> None:
        harness.run(harness.BUILD / "cfgctl", "--endpoints", self.near, "--timeout=60", *arguments, env=self.env)

    def cfgctl_for_each_prefix(self, *arguments: str) -> None:
        for prefix in self.prefixes:
            self.cfgctl(*(word.replace("$prefix/", prefix).replace("$name", prefix.strip("/")) for word in arguments))

    def release(self, key: str, value: str, steps: str) -> None:
        """Starts one release for each lane. Their ids count from 1."""
        for number, prefix in enumerate(self.prefixes, 1):
            self.cfgctl("put", prefix + key, value, "--propose", "--comment", "A case")
            self.cfgctl("release", "start", str(number), "--steps", steps, "--manual", "--slow", "1h")

    def withdraw(self) -> None:
        for number in range(1, len(self.prefixes) + 1):
            self.cfgctl("release", "withdraw", str(number))

    def revoke(self) -> None:
        """Takes all locks from their holders. In the fake, a caller has gone when its file has."""
        for lease in self.agent.call("lease/leases").get("leases", []):
            self.agent.call("lease/revoke", lease)
        for caller in self.world.dir.glob("fake.caller*"):
            caller.unlink()

    def fault(self, name: str, *arguments: str) -> None:
        faults: dict[str, Callable[..., object]] = {
            "stall": self.agent.pause,
            "continue": self.agent.resume,
            "stop": lambda: self.end_agent(signal.SIGTERM),
            "kill": lambda: self.end_agent(signal.SIGKILL),
            "start": self.agent.start,
            "cut": lambda: self.relay.send_signal(signal.SIGSTOP),
            "reconnect": lambda: self.relay.send_signal(signal.SIGCONT),
            "keep-copy": lambda: shutil.copy(self.agent.dir / "last.snap", self.world.dir / "kept.snap"),
            "restore-copy": self.restore_copy,
            "release": self.release,
            "withdraw": self.withdraw,
            "revoke": self.revoke,
            "cfgctl": self.cfgctl_for_each_prefix,
            # Only real time makes a lease expire.
            "idle": lambda seconds: time.sleep(float(seconds)),
        }
        faults[name](*arguments)
