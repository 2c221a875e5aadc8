"""Runs the unittest files test_*.py beside a run.py, a few at a time and each in its own process.

usage: run.py [--full] [NAME…]
  --full  also runs full_*.py
  NAME    runs only test_NAME.py (and full_NAME.py with --full), or the file NAME.py.
          NAME:TEXT runs only its tests whose names contain the text.

The programs under test are those in $CFGSTORE_BUILD_DIR, and the clients of other projects those in
$CFGSTORE_FOREIGN_DIR, where scripts/fetch/foreign.sh puts them.
"""

import re
import signal
import subprocess
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(sys.argv[0]).resolve().parent
FILES_AT_ONCE = 4


class Report(unittest.TestResult):
    """Prints one line for each test, and the reason of each failure."""

    def startTest(self, test):
        super().startTest(test)
        self.began = time.monotonic()

    def addSuccess(self, test):
        print(f"ok   {test.id()} ({time.monotonic() - self.began:.1f} s)", flush=True)

    def addError(self, test, err):
        super().addError(test, err)
        print(f"FAIL {test.id()}\n{self.errors[-1][1]}", flush=True)

    addFailure = addError

    def addSubTest(self, test, subtest, err):
        if err:
            self.addError(subtest, err)

    def addSkip(self, test, reason):
        print(f"NOT CHECKED {test.id()}: {reason}", flush=True)


def run_here(module: str, text: str) -> int:
    # The exception lets the harness stop its processes.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    loader, report = unittest.TestLoader(), Report()
    loader.testNamePatterns = [f"*{text}*"]
    loader.loadTestsFromName(module).run(report)
    return 0 if report.wasSuccessful() else 1


def run_file(module: str, text: str) -> tuple[int, int]:
    """Returns the numbers of the tests that passed and failed."""
    command = [sys.executable, "-B", sys.argv[0], "--here", module, text]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    output = done.stdout.decode(errors="replace")
    if done.returncode and not re.search(r"^FAIL ", output, re.MULTILINE):
        output += f"\nFAIL {module} ended with the status {done.returncode}\n"
    print(output, end="", flush=True)
    return len(re.findall(r"^ok   ", output, re.MULTILINE)), len(re.findall(r"^FAIL ", output, re.MULTILINE))


def main(arguments: list[str]) -> int:
    if arguments[:1] == ["--here"]:
        return run_here(*arguments[1:])
    kinds = ("full", "test") if "--full" in arguments else ("test",)
    modules = sorted(file.stem for kind in ("full", "test") for file in HERE.glob(f"{kind}_*.py"))
    jobs = []
    for argument in [argument for argument in arguments if argument != "--full"] or [""]:
        name, _, text = argument.partition(":")
        usual = [module for module in modules if module[:4] in kinds and name in ("", module[5:])]
        if not (found := usual or [module for module in modules if name in (module, module[5:])]):
            print(f"run.py: no test file has the name {name!r}\n\n{__doc__}", file=sys.stderr)
            return 2
        jobs += [(module, text) for module in found]
    with ThreadPoolExecutor(FILES_AT_ONCE) as pool:
        passed, failed = map(sum, zip(*pool.map(lambda job: run_file(*job), jobs)))
    print(f"{passed} passed, {failed} failed")
    return 1 if failed or not passed else 0
