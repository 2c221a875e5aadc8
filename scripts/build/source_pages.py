"""Turns source files into Markdown for the manual's site."""

import re
import textwrap
from collections.abc import Iterator
from pathlib import Path

LANGUAGES = {".h": "c", ".proto": "protobuf", ".env": "ini", ".conf": "ini", ".service": "ini"}
COMMENT = re.compile(r" */\*\*(.*?)\*/\n", re.DOTALL)
TAG = re.compile(r"^(@param .*?\$\w+|@throws +\S+|@\w+)(.*(?:\n +\S.*)*)", re.MULTILINE)
TYPE = re.compile(r"^ *(?:final |abstract )?(?:class|interface|typedef \w+|^}) (\w+)", re.MULTILINE)
FUNCTION = re.compile(r"^(?: *(?:public |static )*function |\w[\w *]*?\b(?=cfgstore_))(\w+)\(", re.MULTILINE)


def code(file: Path, text: str) -> str:
    return f"````{LANGUAGES.get(file.suffix, file.suffix[1:])}\n{text.rstrip()}\n````\n"


def prose(comment: str) -> str:
    """Turns a doc comment into Markdown. Its tags become a list, and its indented examples stay code."""
    text = re.sub(r"(?m)^ *\* ?", "", comment).strip()
    text = TAG.sub(lambda tag: " ".join(f"- `{tag[1]}`{tag[2]}".split()), text)
    text = re.sub(r"(?m)(^    .*|`[^`]*`)|([\\*<\[])", lambda part: part[1] or f"\\{part[2]}", text)
    return re.sub(r"docs/[\w-]+\.md", r"[\g<0>](../\g<0>)", text) + "\n"


def reference(file: Path) -> Iterator[str]:
    """Gives each declaration of the stub or the header a heading, so that the search leads to it."""
    owner = ""
    for part in re.split(r"\n\n(?= */\*\*| *public )", file.read_text("utf-8")):
        if found := TYPE.search(part):
            owner = found[1]
            yield f"## `{owner}`\n"
        elif found := FUNCTION.search(part):
            yield f"### `{owner}::{found[1]}()`\n" if "public " in found[0] else f"## `{found[1]}()`\n"
        if comment := COMMENT.match(part):
            yield prose(comment[1])
        yield code(file, textwrap.dedent(part[comment.end() if comment else 0 :]))
