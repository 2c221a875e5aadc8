"""Reads tests/suites.txt. As a program, it prints the needs of the tests that pytest's arguments name."""

import fnmatch
import os
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LINES = (line.split() for line in (ROOT / "tests/suites.txt").read_text().splitlines() if line[:1].isalpha())
ROWS = {path: set(names) for path, *names in LINES}
QUICK = [path for path, names in ROWS.items() if names == {"quick"}]
OPTIONS_WITH_VALUE = "-k", "-m", "--ignore", "--deselect", "--junitxml"


def names_of(test):
    return {name for path, names in ROWS.items() if fnmatch.fnmatchcase(test, f"{path}*") for name in names}


def is_quick(test):
    return names_of(test) == {"quick"}


def needs(arguments):
    """Returns the names in the rows above and below each path among the arguments. No path means all tests."""
    words = [word for before, word in zip(["", *arguments], arguments) if before not in OPTIONS_WITH_VALUE]
    paths = [os.path.relpath(word, ROOT) for word in words if os.path.exists(word.partition("::")[0])]
    found = set()
    for path in paths or ["."]:
        found |= names_of(path)
        for row, names in ROWS.items():
            is_its_file = "::" not in path and fnmatch.fnmatchcase(path, row.partition("::")[0])
            if path == "." or row.startswith(path) or is_its_file:
                found |= names
    if "--long" in arguments:
        found = {name.removeprefix("long:") for name in found}
    return sorted(name for name in found - {"quick", "slow"} if not name.startswith("long:"))


if __name__ == "__main__":
    print(*needs(sys.argv[1:]))
