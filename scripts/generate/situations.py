#!/usr/bin/env python3
"""Writes docs/reference/situations.md from the cells in tests/features/situations. With --check, only compares.

A cell's text is the first paragraph of its docstring, or the reason why it does not apply. The source is parsed,
because importing it needs a build. The text above the page's marker is written by hand.
"""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TESTS, PAGE = ROOT / "tests/features/situations", ROOT / "docs/reference/situations.md"
MARKER = "<!-- scripts/generate/situations.py writes the rest of this page. Change the tests' docstrings. -->\n"
# The other headings come from the files' names.
TITLES = {"Set times": "Scheduled changes"}


def nodes(file: Path) -> Iterator[ast.AST]:
    return ast.walk(ast.parse(file.read_text("utf-8")))


def cells(file: Path) -> Iterator[tuple[str, str]]:
    for node in nodes(file):
        if isinstance(node, ast.FunctionDef) and (text := ast.get_docstring(node)):
            yield node.name, " ".join(text.partition("\n\n")[0].split())
        elif isinstance(node, ast.Assign) and isinstance(call := node.value, ast.Call):
            if ast.unparse(call.func) == "situations.does_not_apply":
                yield ast.unparse(node.targets[0]), f"Does not apply. {ast.literal_eval(call.args[0])}"


def tables() -> Iterator[str]:
    assignments = (node for node in nodes(TESTS / "situations.py") if isinstance(node, ast.Assign))
    (columns,) = (ast.literal_eval(node.value) for node in assignments if ast.unparse(node.targets[0]) == "COLUMNS")
    for file in sorted(set(TESTS.glob("test_*.py")) - {TESTS / "test_table.py"}):
        title, stated = file.stem.removeprefix("test_").replace("_", " ").capitalize(), dict(cells(file))
        yield f"\n## {TITLES.get(title, title)}\n\n| situation | what happens |\n|---|---|\n"
        for column in columns:
            name = "test_" + column.replace(" ", "_")
            if name not in stated:
                sys.exit(f"{file.relative_to(ROOT)} needs {name} with a docstring, or a reason why it does not apply")
            yield f"| {column} | {stated[name]} |\n"


def main() -> None:
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit("usage: scripts/generate/situations.py [--check]")
    old = PAGE.read_text("utf-8")
    new = old.partition(MARKER)[0] + MARKER + "".join(tables())
    if not sys.argv[1:]:
        PAGE.write_text(new, "utf-8")
    elif new != old:
        sys.exit("docs/reference/situations.md is out of date: run scripts/generate/situations.py")


if __name__ == "__main__":
    main()
