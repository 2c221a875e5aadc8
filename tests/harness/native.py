"""Tests that a script or the runner of another language carries out. The conftest.py beside them collects them."""

import os
import signal
import subprocess

import pytest

from . import PATIENCE_SECS, ROOT


def run(*command, env=None):
    """Runs a program in ROOT, which must succeed. pytest captures its output and bounds its time."""
    process = subprocess.Popen(command, cwd=ROOT, env=env, stdin=subprocess.DEVNULL, process_group=0)
    try:
        process.wait()
    finally:
        if process.poll() is None:
            # A runner ends its servers, unless it is killed.
            os.killpg(process.pid, signal.SIGTERM)
            process.wait(PATIENCE_SECS)
    if process.returncode:
        pytest.fail(f"{command[0]} ended with the status {process.returncode}", pytrace=False)


class File(pytest.File):
    def test(self, name, function, *arguments, **markers):
        test = Test.from_parent(self, name=name)
        test.call = lambda: function(*arguments)
        for marker in filter(markers.get, markers):
            test.add_marker(marker)
        return test

    def wanted(self):
        """Returns each NAME of the arguments FILE::NAME, or else "all".

        The tests of a file share a costly set-up, so they count as one unless the command line names some.
        """
        here = self.config.invocation_params.dir
        arguments = (argument.partition("::") for argument in self.config.args)
        names = {name.partition("[")[0] or "all" for path, _, name in arguments
                 if self.path.resolve().is_relative_to((here / path).resolve())}
        return sorted(names) or ["all"]


class Test(pytest.Item):
    def runtest(self):
        self.call()

    def repr_failure(self, excinfo):
        # The traceback would consist of pytest's own frames.
        return excinfo.exconly()

    def reportinfo(self):
        return self.path, 0, f"{self.path.name}::{self.name}"
