#!/usr/bin/env python3
"""Applies tests/needs-root.txt, the list of the tests that need root. Each test runner imports or calls this file.

usage: needs_root.py PROGRAM TEST… [-- WANTED…]
Given all tests of PROGRAM, it prints the wanted ones (default: all) that this user can run, and reports the others.
"""

from __future__ import annotations

import os
import sys
import unittest
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LIST = "tests/needs-root.txt"


def entries() -> dict[str, list[str]]:
    """Returns the patterns of each test program."""
    programs: dict[str, list[str]] = {}
    patterns: list[str] = []
    for line in (ROOT / LIST).read_text().splitlines():
        if not (text := line.split("#")[0].strip()):
            continue
        if line.startswith(" "):
            patterns.append(text)
        elif (ROOT / text).is_file():
            patterns = programs.setdefault(text, [])
        else:
            sys.exit(f"FAIL {LIST} names the program {text}, which does not exist")
    return programs


def left_out(program: str, tests: Collection[str]) -> set[str]:
    """Given all tests of a program, returns those that this user cannot run. A stale entry fails for root too."""
    listed: set[str] = set()
    for pattern in entries().get(program, []):
        if not (matches := {test for test in tests if fnmatchcase(test, pattern)}):
            sys.exit(f"FAIL {LIST} names {pattern}, but {program} has no such test")
        listed |= matches
    return set() if os.geteuid() == 0 else listed


def select(program: str, tests: Collection[str], wanted: Iterable[str] | None = None) -> list[str]:
    """Returns the wanted tests (default: all) that this user can run, and prints a line for each of the others."""
    impossible = left_out(program, tests)
    wanted = list(tests if wanted is None else wanted)
    # scripts/test.sh collects these lines. One write keeps them whole beside the output of other threads.
    sys.stderr.write("".join(f"LEFT OUT {program} {test}\n" for test in wanted if test in impossible))
    return [test for test in wanted if test not in impossible]


def cases_of(suite: unittest.TestSuite) -> dict[str, unittest.TestCase]:
    cases: dict[str, unittest.TestCase] = {}
    for test in suite:
        cases |= cases_of(test) if isinstance(test, unittest.TestSuite) else {test.id().removeprefix("__main__."): test}
    return cases


def select_cases(program: str, tests: unittest.TestSuite, wanted: unittest.TestSuite) -> unittest.TestSuite:
    """The same as `select`, for the tests of unittest."""
    cases = cases_of(wanted)
    return unittest.TestSuite(cases[name] for name in select(program, cases_of(tests), cases))


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    program, *tests = sys.argv[1:]
    end = tests.index("--") if "--" in tests else len(tests)
    for name in select(program, tests[:end], tests[end + 1 :] or None):
        print(name)
