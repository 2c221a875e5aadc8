"""Reads tests/repetitions.txt, which leaves tests to `make test-repetitions` and names their twins in CI."""

import re

LIST = "tests/repetitions.txt"


def read(text):
    """Returns the patterns of the repetitions for each twin."""
    groups = {}
    for line in text.splitlines():
        if line[:1].isalpha():
            patterns = groups.setdefault(line, [])
        elif line.startswith(" "):
            patterns.append(line.strip())
    return groups


def matching(pattern, tests):
    # fnmatch would take the brackets in the ids for sets of characters.
    expression = re.compile(".*".join(map(re.escape, pattern.split("*"))))
    return set(filter(expression.fullmatch, tests))


def among(groups, tests):
    """Returns those of the ids that are repetitions. A twin is none, even if a pattern covers it."""
    repeated = set()
    for patterns in groups.values():
        for pattern in patterns:
            repeated |= matching(pattern, tests)
    return repeated - groups.keys()


def mistakes(groups, tests_in_ci, repeated):
    """Returns what is wrong with the list, given the ids of all tests."""
    found = []
    for twin, patterns in groups.items():
        if twin not in tests_in_ci:
            found.append(f"{LIST} names the twin {twin}, which CI does not run. It is mistyped, or long")
        for pattern in patterns:
            if pattern in groups:
                found.append(f"{pattern} in {LIST} is both a twin and a repetition. Name its own twin instead")
            elif not matching(pattern, repeated):
                found.append(f"{pattern} in {LIST} matches no test")
    return found
