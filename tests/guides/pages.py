"""Reads the commands of a page of the documentation."""

import itertools
import re
import textwrap
from typing import NamedTuple

from harness import ROOT

BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$|(?<=\n\n)((?:    [^\n]*\n)+)|^#+ ([^\n]+)", re.MULTILINE | re.DOTALL)


class Failed(AssertionError):
    """A failed check."""


def blocks(page: str) -> list[tuple[str, str, str]]:
    """Returns the heading, language and text of each block. An indented block has no language."""
    found, heading = [], ""
    for language, fenced, indented, title in BLOCK.findall((ROOT / page).read_text()):
        heading = title or heading
        if not title:
            found.append((heading, language, fenced or textwrap.dedent(indented)))
    return found


class Step(NamedTuple):
    """An sh block for root, the hosts that its first line names, and the text block that follows it."""

    heading: str
    hosts: list[str]
    commands: str
    output: str | None


def steps(page: str) -> list[Step]:
    found = []
    for (heading, language, text), (_, next_language, next_text) in itertools.pairwise([*blocks(page), ("", "", "")]):
        if language == "sh":
            names = re.match("# on (.*)", text)
            hosts = re.split(", | and ", names[1]) if names else []
            commands = re.sub(r"^(# on .*\n|sudo )", "", text, flags=re.MULTILINE)
            found.append(Step(heading, hosts, commands, next_text if next_language == "text" else None))
        elif language != "text":
            raise Failed(f"a block below {heading!r} is neither sh nor text, so it would not be tested")
    return found


def section(page: str, heading: str) -> list[str]:
    """Returns the blocks below a heading."""
    found = [text for above, _, text in blocks(page) if above == heading]
    if not found:
        raise Failed(f"{page} has no block below {heading!r}")
    return found


def example(language: str) -> str:
    """Returns the first program that a new user of a language sees."""
    page = "README.md" if language == "php" else "docs/c-and-python.md"
    return next(text for _, found, text in blocks(page) if found == language)


def inline(page: str, start: str) -> str:
    """Returns the first code in running text that begins with `start`."""
    found = re.search(f"`({re.escape(start)}[^`]*)`", (ROOT / page).read_text())
    if not found:
        raise Failed(f"{page} does not have `{start}…`")
    return found[1]


def matches(expected: str, printed: str) -> bool:
    """Compares an output with a pattern in which … matches anything within a line."""
    pattern = "\n".join(".*".join(map(re.escape, line.split("…"))) for line in expected.strip().splitlines())
    return re.fullmatch(pattern, printed.strip()) is not None
