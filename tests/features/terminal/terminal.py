"""A temporary store, and programs that run in a pseudo-terminal whose screen a test can read.

    def test_get(store):
        store.run("put", "greeting", "hello")
        terminal = store.terminal("cfgctl", "get", "greeting")
        terminal.wait_for("hello")
        assert terminal.wait() == 0
"""

import os
import signal
import time
from collections.abc import Callable
from pathlib import Path

import pexpect
import pyte
from harness import BUILD, PATIENCE_SECS, World, run


class Terminal:
    """A program in a pseudo-terminal. `raw` holds every byte that has been read from it."""

    def __init__(self, command: list[str], env: dict[str, str], cwd: Path, rows: int, columns: int) -> None:
        self.raw = b""
        self.screen = pyte.Screen(columns, rows)
        # Shells such as fish ask the terminal where its cursor is.
        self.screen.write_process_input = self.send
        self._stream = pyte.ByteStream(self.screen)
        self.process = pexpect.spawn(
            command[0], command[1:], env=env, cwd=cwd, dimensions=(rows, columns), use_poll=True,
        )
        self.process.delaybeforesend = None

    def text(self) -> str:
        """The screen as a user sees it, without trailing blanks."""
        return "\n".join(line.rstrip() for line in self.screen.display).rstrip()

    def send(self, keys: str) -> None:
        """Types `keys`. Enter is "\\r", and Ctrl-C is "\\x03"."""
        self.process.send(keys.encode())

    def wait_for(self, text: str, times: int = 1) -> None:
        """Waits until the screen shows `text` at least `times` times."""
        self.wait_until(lambda: self.text().count(text) >= times, f"{text!r} ({times} times)")

    def wait_until(self, condition: Callable[[], object], what: str = "the condition") -> None:
        deadline = time.monotonic() + PATIENCE_SECS
        while not condition():
            if not self._read(deadline, what) and not condition():
                raise AssertionError(f"the program ended before {what}; the screen:\n{self.text()}")

    def wait(self) -> int:
        """Reads to the end of the output, and returns the exit code (128 + the number of a fatal signal)."""
        deadline = time.monotonic() + PATIENCE_SECS
        while self._read(deadline, "the end of the program"):
            pass
        self.process.wait()
        code: int | None = self.process.exitstatus
        return 128 + int(self.process.signalstatus) if code is None else code

    def close(self) -> None:
        # pexpect gives a program only 0.1 s to end.
        self.process.kill(signal.SIGKILL)
        self.process.wait()
        self.process.ptyproc.delayafterclose = 0
        self.process.close()

    def _read(self, deadline: float, what: str) -> bool:
        """Shows the next output on the screen, if some comes soon. Returns false at the end of the output."""
        if time.monotonic() > deadline:
            raise AssertionError(f"timeout while waiting for {what}; the screen:\n{self.text()}")
        try:
            data = self.process.read_nonblocking(65536, timeout=0.1)
        except pexpect.TIMEOUT:
            return True
        except pexpect.EOF:
            return False
        self.raw += data
        self._stream.feed(data)
        return True


class Store:
    """An embedded store, which starts with its first use. `dir` is the home and working directory of all programs."""

    def __init__(self, world: World) -> None:
        self.world, self.dir = world, world.dir
        (self.dir / "tmp").mkdir()
        self.env = {
            "PATH": f"{BUILD}:{os.environ['PATH']}",
            "HOME": str(self.dir),
            "TMPDIR": str(self.dir / "tmp"),
            "TERM": "xterm",
            "LANG": "C.UTF-8",
            "CFGSTORE_DATA_DIR": str(self.dir / "data"),
        }

    def run(self, *arguments: str, stdin: bytes = b"", code: int = 0) -> str:
        """Runs cfgctl without a terminal, checks its exit code, and returns its standard output."""
        command = [str(BUILD / "cfgctl"), "--timeout", str(PATIENCE_SECS), *arguments]
        done = run(*command, stdin=stdin, env=self.env, cwd=self.dir, check=False)
        assert done.returncode == code, f"{arguments} exited with {done.returncode}: {done.stderr!r}"
        return done.stdout.decode()

    def terminal(
        self, *command: str, env: dict[str, str] | None = None, rows: int = 60, columns: int = 200
    ) -> Terminal:
        """Starts a program in a terminal. `cfgctl` is the one under test, and `env` adds to the environment."""
        terminal = Terminal(list(command), self.env | (env or {}), self.dir, rows, columns)
        self.world.callback(terminal.close)
        return terminal
