"""Reads the commands of a page of the documentation."""

import itertools
import re
import textwrap
from typing import NamedTuple

from harness import ROOT

BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$|(?<=\n\n)((?:    [^\n]*\n)+)|^#+ ([^\n]+)", re.MULTILINE | re.DOTALL)


class Failed(AssertionError):
    """A failed check."""


def text_of(page: str) -> str:
    """Returns a page. `page.md#anchor` is one section of it, with the subsections."""
    path, _, anchor = page.partition("#")
    text = (ROOT / path).read_text()
    if not anchor:
        return text

    headings = [found for found in BLOCK.finditer(text) if found[4]]
    start = next((found for found in headings if anchor_of(found[4]) == anchor), None)
    if not start:
        raise Failed(f"{path} has no heading with the anchor {anchor}")
    later = (found for found in headings if found.start() > start.start())
    end = next((found.start() for found in later if level_of(found[0]) <= level_of(start[0])), len(text))
    return text[start.start() : end]


def anchor_of(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def level_of(heading_line: str) -> int:
    return heading_line.index(" ")


def blocks(page: str) -> list[tuple[str, str, str]]:
    """Returns the heading, language and text of each block. An indented block has no language."""
    found, heading = [], ""
    for language, fenced, indented, title in BLOCK.findall(text_of(page)):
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
    """Returns a short program in a language. Those in Python and C read the key that the one in PHP writes."""
    page = {
        "php": "README.md",
        "python": "docs/code/python.md#open-a-client",
        "c": "docs/code/c.md#read-a-whole-document",
    }[language]
    return next(text for _, found, text in blocks(page) if found == language)


def inline(page: str, start: str) -> str:
    """Returns the first code in running text that begins with `start`."""
    found = re.search(f"`({re.escape(start)}[^`]*)`", text_of(page))
    if not found:
        raise Failed(f"{page} does not have `{start}…`")
    return found[1]


def matches(expected: str, printed: str) -> bool:
    """Compares an output with a pattern in which … matches anything within a line."""
    pattern = "\n".join(".*".join(map(re.escape, line.split("…"))) for line in expected.strip().splitlines())
    return re.fullmatch(pattern, printed.strip()) is not None
