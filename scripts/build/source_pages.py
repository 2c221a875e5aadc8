"""Turns source files into Markdown for the manual's site."""

import re
import textwrap
from collections.abc import Iterator
from pathlib import Path

LANGUAGES = {".h": "c", ".proto": "protobuf", ".env": "ini", ".conf": "ini", ".service": "ini"}
C_COMMENT = re.compile(r" */\*\*(.*?)\*/\n", re.DOTALL)
C_TYPE = re.compile(r"^(?:typedef \w+|}) (\w+)", re.MULTILINE)
C_FUNCTION = re.compile(r"^\w[\w *]*?\b(cfgstore_\w+)\(", re.MULTILINE)


def code(file: Path, text: str) -> str:
    return f"````{LANGUAGES.get(file.suffix, file.suffix[1:])}\n{text.rstrip()}\n````\n"


def uncommented(comment: str) -> str:
    return re.sub(r"(?m)^ *\* ?", "", comment).strip()


def page_link(path: re.Match[str]) -> str:
    heading = (Path(__file__).parents[2] / path["file"]).read_text("utf-8").partition("\n")[0]
    return f"[{heading.removeprefix('# ')}](../{path[0]})"


def prose(text: str) -> str:
    """Turns the text of a doc comment into Markdown. Its indented examples stay code."""
    text = re.sub(r"(?m)(^    .*|`[^`]*`)|([\\*<\[])", lambda part: part[1] or f"\\{part[2]}", text)
    return re.sub(r"(?P<file>docs/[\w/-]+\.md)(#[\w-]+)?", page_link, text)


def c_reference(file: Path) -> Iterator[str]:
    """Gives each declaration of the header a heading, so that the search leads to it."""
    for part in re.split(r"\n\n(?= */\*\*)", file.read_text("utf-8")):
        if found := C_TYPE.search(part):
            yield f"## `{found[1]}`\n"
        elif found := C_FUNCTION.search(part):
            yield f"## `{found[1]}()`\n"
        if comment := C_COMMENT.match(part):
            yield prose(uncommented(comment[1])) + "\n"
        yield code(file, textwrap.dedent(part[comment.end() if comment else 0 :]))
