"""Reads the table of cases. README.md describes its format."""

import json
import re
import shlex
from dataclasses import dataclass, field
from pathlib import Path

STEP = re.compile(r"(?P<process>\w+):\s+(?P<command>.*?)(?:\s+(?P<arrow>->|~>)\s+(?P<expected>.+)|\s+(?P<later>&))?")


@dataclass(frozen=True)
class Line:
    number: int
    text: str

    def is_fault(self) -> bool:
        return self.text.startswith("* ")


@dataclass
class Case:
    name: str
    setups: list[str] = field(default_factory=lambda: ["embedded"])
    without: list[str] = field(default_factory=list)
    options: dict[str, str] = field(default_factory=dict)
    variants: list[dict[str, str]] = field(default_factory=lambda: [{}])
    lines: list[Line] = field(default_factory=list)

    def has_far_host(self) -> bool:
        return any(line.text.startswith("far") for line in self.lines)

    def strikes_agent(self) -> bool:
        return any(line.is_fault() and line.text.split()[1] not in ("idle", "revoke") for line in self.lines)


@dataclass(frozen=True)
class Step:
    process: str
    words: list[str]
    expected: str
    repeats: bool
    in_background: bool


def pairs(text: str) -> dict[str, str]:
    return dict(word.split("=", 1) for word in shlex.split(text))


def read(path: Path) -> dict[str, list[Case]]:
    """Returns the cases by the title of their section."""
    sections: dict[str, list[Case]] = {}
    sets: dict[str, list[dict[str, str]]] = {}
    for number, text in enumerate(path.read_text(encoding="utf-8").splitlines(), 1):
        text = text.strip()
        word, _, rest = text.partition(" ")
        if text.startswith("# ----"):
            cases = sections.setdefault(text.strip("#- "), [])
        if not text or word.startswith("#"):
            continue
        if word == "variant":
            name, _, values = rest.partition(" ")
            sets.setdefault(name, []).append(pairs(values))
        elif word == "case":
            cases.append(Case(rest))
        elif word == "on":
            cases[-1].setups = rest.split()
        elif word == "without":
            cases[-1].without = rest.split()
        elif word == "options":
            cases[-1].options = pairs(rest)
        elif word == "each":
            cases[-1].variants = sets[rest]
        elif word == "*" or STEP.fullmatch(text):
            cases[-1].lines.append(Line(number, text))
        else:
            raise ValueError(f"{path}:{number}: cannot read this line: {text}")
    return sections


def step(line: Line, variables: dict[str, str]) -> Step:
    """Parses a line after replacing the variables that have a value."""
    text = re.sub(r"\$(\w+)", lambda name: variables.get(name[1], name[0]), line.text)
    found = STEP.fullmatch(text)
    assert found, text
    words = [re.sub(r"<(.)\*(\d+)>", lambda run: run[1] * int(run[2]), word) for word in shlex.split(found["command"])]
    return Step(found["process"], words, found["expected"] or "ok", found["arrow"] == "~>", bool(found["later"]))


def matches(expected: str, result: str, variables: dict[str, str]) -> bool:
    """Returns whether an interpreter's result meets an expectation, which may set a variable."""
    status, _, value = result.partition("\t")
    if expected.startswith("!"):
        return status == "error" and error_matches(expected[1:], *value.split("\t", 2))
    if status != "ok":
        return False
    if expected.startswith("$"):
        variables[expected[1:]] = value
        return True
    if expected.startswith(">"):
        return float(value) > float(expected[1:])
    if expected.startswith("/"):
        return re.search(expected[1:-1], canonical(value)) is not None
    return expected == "ok" or canonical(value) == canonical(expected)


def error_matches(expected: str, kind: str, flag: str, message: str) -> bool:
    words, _, pattern = expected.partition("/")
    wanted_kind, *wanted_flag = words.split()
    return (
        kind.replace("_", "").lower() == wanted_kind.lower()
        and wanted_flag in ([], [flag])
        and re.search(pattern.removesuffix("/"), message) is not None
    )


def canonical(text: str) -> str:
    """Python's == would not distinguish 1 from 1.0 and true."""
    return json.dumps(json.loads(text), sort_keys=True)
