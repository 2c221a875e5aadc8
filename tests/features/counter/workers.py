"""Processes that run the README's counter.

A worker runs the counter once for each line that it gets. After the line `hesitate`, it prints `read` between the
counter's read and its write, and waits for another line. It prints the outcome of a write with the value, as in
`acknowledged 7`, `refused 7` or `unknown 7`, and ends each turn with `returned`, or with `threw` and the error's class.
"""

import re
import subprocess
import sys
from pathlib import Path

from features.verbs.programs import Running
from guides.pages import blocks

HERE = Path(__file__).resolve().parent
# The statement that takes the lock, with its block.
STATEMENTS = {"php": r"^\$config->withLock\(.*\n( .*\n)+\}.*", "python": r"^with config\.lock\(.*\n( .*\n)+"}


def counter_in_readme(language):
    code = "".join(text for _, name, text in blocks("README.md") if name == language)
    return re.search(STATEMENTS[language], code, re.MULTILINE)[0]


class Worker:
    """Appends the outcome and the value of each of its writes to `writes`."""

    def __init__(self, world, host, language, writes):
        php = ["php", "-n", f"-dextension={host.build}/cfgstore.so", f"-dcfgstore.endpoints={host.socket}"]
        command = {
            "php": [*php, "-dcfgstore.autostart=0", HERE / "worker.php", counter_in_readme("php")],
            "python": [sys.executable, "-uS", HERE / "worker.py", counter_in_readme("python"), host.socket],
        }[language]
        self.process = world.spawn(*command, env=host.env(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.output, self.writes = Running(self.process), writes

    def send(self, line):
        self.process.stdin.write(f"{line}\n".encode())

    def count(self):
        self.send("count")
        return self.finish()

    def take_lock_and_read(self):
        """Returns when the worker holds the lock and has read the counter. Its write waits for `send("write")`."""
        self.send("hesitate")
        line = self.output.line()
        assert line == "read", f"the worker did not get the lock: {line} {self.process.log()}"

    def finish(self):
        """Waits for the end of the turn, and returns the outcome of its write, or None, and its last line."""
        outcome = None
        while not (line := self.output.line()).startswith(("returned", "threw")):
            assert re.fullmatch(r"(acknowledged|refused|unknown) \d+", line), f"{line} {self.process.log()}"
            outcome, value = line.split()
            self.writes.append((outcome, int(value)))
        assert line != "returned" or outcome == "acknowledged", f"the counter returned, but its write was {outcome}"
        return outcome, line
