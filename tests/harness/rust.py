"""Collects Rust's tests below the main file of each test program, and runs each in a process of its own."""

import functools
import json
import os
import subprocess
import tempfile
from pathlib import Path

import pytest

from . import BUILD, ROOT, kill_group
from .selection import needing_root


@functools.cache
def programs():
    """Returns cargo's message about each test program, by its main file. A build of `make build` has none."""
    listing = BUILD / "test-programs.json"
    messages = map(json.loads, listing.read_text().splitlines() if listing.exists() else [])
    tests = (message for message in messages if message.get("executable") and message["profile"]["test"])
    return {Path(test["target"]["src_path"]): test for test in tests if test["target"]["kind"] != ["bench"]}


def pytest_terminal_summary(terminalreporter):
    if not any(path.is_relative_to(ROOT) for path in programs()):
        terminalreporter.line(f"NOT CHECKED any test in Rust, because {BUILD} has none for this source")


def pytest_collect_file(file_path, parent):
    if file_path.suffix == ".rs" and file_path in programs():
        return Program.from_parent(parent, path=file_path)
    if file_path.suffix == ".rs" and programs() and parent.session.isinitpath(file_path):
        raise parent.CollectError(f"{file_path.name} is no main file: name the lib.rs or main.rs, then ::MODULE")
    return None


def children(parent, prefix):
    program = parent.getparent(Program)
    below = [name.removeprefix(prefix).partition("::")[:2] for name in program.tests if name.startswith(prefix)]
    for name, is_module in dict.fromkeys(below):
        child = (Module if is_module else Test).from_parent(parent, name=name)
        child.rust_name = prefix + name
        if child.rust_name in program.needing_root:
            child.add_marker("root")
        yield child


class Program(pytest.File):
    def collect(self):
        listing = subprocess.check_output([programs()[self.path]["executable"], "--list"], text=True)
        self.tests = [line.removesuffix(": test") for line in listing.splitlines() if line.endswith(": test")]
        self.needing_root = needing_root(self.path, self.tests)
        return children(self, "")


class Module(pytest.Collector):
    def collect(self):
        return children(self, f"{self.rust_name}::")


class Test(pytest.Item):
    def runtest(self):
        run(self.path, "--exact", self.rust_name)

    def reportinfo(self):
        return self.path, 0, self.rust_name


def run(path, *arguments, **variables):
    """Runs tests of the program with this main file. At least one must pass, and none may fail."""
    program = programs()[path]
    # A pipe would stay open for as long as any server that the test started.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        process = subprocess.Popen(
            [program["executable"], "--nocapture", "--test-threads=1", *arguments],
            cwd=Path(program["manifest_path"]).parent, env=os.environ | variables,
            stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0,
        )
        try:
            process.wait()
        finally:
            kill_group(process)
            output.seek(0)
            print(text := output.read())
    if process.returncode or "test result: ok. " not in text or "test result: ok. 0 passed" in text:
        pytest.fail(f"the test did not pass, and its status is {process.returncode}", pytrace=False)
