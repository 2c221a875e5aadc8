#!/usr/bin/env python3
"""Writes the references of cfgstored and cfgctl in docs/ from the programs' help. With --check, only compares.

CFGSTORE_BUILD_DIR names the folder of the programs (default: build). The text above a page's marker is written by hand.
"""

import difflib
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BUILD = Path(os.environ.get("CFGSTORE_BUILD_DIR", ROOT / "build")).resolve()
# The help shows neither the flags that only etcd implements nor the environment, so they are read from the source.
FLAGS = ROOT / "core/daemon/src/flags"
MARKER = "<!-- scripts/generate/references.py writes the rest of this page. Change the help in the source. -->\n"
ARGUMENT = re.compile(r"^ {2,6}([-<\[].*)\n((?: {10}.*\n|\n)*)", re.MULTILINE)


@dataclass(frozen=True)
class Argument:
    name: str
    text: str


@dataclass
class Help:
    about: str
    usage: str
    sections: dict[str, str]

    def arguments(self, *headings: str) -> list[Argument]:
        """Returns the arguments below these headings, or below all."""
        found = [match for heading in headings or self.sections for match in ARGUMENT.findall(self.sections[heading])]
        return [Argument(name, prose(text)) for name, text in found if not name.endswith(("--help", "--version"))]

    def commands(self) -> list[str]:
        names = re.findall(r"^  (\S+)", self.sections.get("Commands", ""), re.MULTILINE)
        return [name for name in names if name != "help"]


def read_help(program: str, *command: str) -> Help:
    # The help shows the values of environment variables.
    text = subprocess.check_output([BUILD / program, *command, "--help"], env={}, encoding="utf-8")
    about, rest = text.split("\nUsage: ")
    usage, *parts = re.split(r"^([A-Z][\w -]*):\n", rest, flags=re.MULTILINE)
    paragraphs = "\n\n".join(sentence(prose(part)) for part in re.split(r"\n\n(?=\S)", about.strip()))
    return Help(paragraphs, usage.strip().replace(" [OPTIONS]", ""), dict(zip(parts[::2], parts[1::2], strict=True)))


def prose(text: str) -> str:
    """Joins paragraphs into one line of Markdown."""
    text = re.sub(r"(?<=[^.:\s])\n\s*\n(?= *[^\s\[])", ". ", text.strip())
    # Indented lines are the items of a list.
    text = " ".join(re.sub(r"(?<=[^:\s])\n+  (?=\S)", "; ", text).split())
    return re.sub(r"(`.*?`)|([\\*<])", lambda match: match[1] or "\\" + match[2], text)


def sentence(text: str) -> str:
    return text if text.endswith((".", "]")) else f"{text}."


def row(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def table(header: list[str], rows: list[str]) -> str:
    return "\n".join([row(*header), "|---" * len(header) + "|", *rows])


def constant(file: str, name: str) -> list[str]:
    """Returns the strings in a constant of the server's source, including those of the constants that it names."""
    source = re.sub(r"^ *//.*\n", "", (FLAGS / file).read_text("utf-8"), flags=re.MULTILINE)
    (value,) = re.findall(rf"^(?:pub\(super\) )?const {name}: [^=]*=(.*?);$", source, re.MULTILINE | re.DOTALL)
    found = re.findall(r'"(.*?)"|([A-Z][A-Z_\d]+)', value)
    return [constant(file, other)[0] if other else text for text, other in found]


def cfgstored() -> Iterator[str]:
    program = read_help("cfgstored")
    (prefix,) = constant("sources.rs", "ENVIRONMENT_PREFIX")
    without_variable = constant("sources.rs", "AGENT_ONLY_FLAGS")
    for heading in program.sections:
        entries = []
        for flag in program.arguments(heading):
            name = re.findall(r"--([\w-]+)", flag.name)[0]
            variable = "" if name in without_variable else f" or `{prefix}{name.upper().replace('-', '_')}`"
            entries.append(f"- `{flag.name}`{variable}: {flag.text}")
        yield f"## {'General' if heading == 'Options' else heading}"
        yield "\n".join(entries)

    yield "## Flags of etcd without effect"
    yield "cfgstored accepts these flags, and names them in a warning at its start."
    yield ", ".join(f"`--{name}`" for name in constant("etcd_only.rs", "WITHOUT_EFFECT"))
    yield "## Flags of etcd that are refused"
    yield "These flags ask for a missing feature, so cfgstored does not start unless the value is empty or harmless."
    refused = constant("etcd_only.rs", "NOT_SUPPORTED")
    rows = [
        row(f"`--{name}`", "true" if harmless == "true" else f"{harmless}, false".lstrip(", "), reason)
        for name, harmless, reason in zip(refused[::3], refused[1::3], refused[2::3], strict=True)
    ]
    yield table(["flag", "harmless", "reason"], rows)


def listed(arguments: list[Argument]) -> Iterator[str]:
    # A help such as "The key" only repeats the name in the usage.
    useful = [each for each in arguments if not re.fullmatch(r"The (\w+|change set)", each.text)]
    lines = [f"- `{each.name}`: {each.text}" for each in useful]
    if lines:
        yield "\n".join(lines)


def command(path: list[str], inherited: list[Argument], first_uses: dict[Argument, list[str]]) -> Iterator[str]:
    """Describes a command and its subcommands. It omits a parent's options, and links to those of earlier commands."""
    described = read_help("cfgctl", *path)
    own = [argument for argument in described.arguments() if argument not in inherited]
    yield described.about if described.commands() else f"**`{described.usage}`**: {described.about}"
    new: list[Argument] = []
    shared: dict[str, list[str]] = {}
    for argument in own:
        first = first_uses.setdefault(argument, path)
        if first != path and argument.name.startswith("-"):
            shared.setdefault(f"As in [`{' '.join(first)}`](#{first[0]})", []).append(argument.name)
        else:
            new.append(argument)
    yield from listed(new + [Argument("`, `".join(names), link) for link, names in shared.items()])
    for name in described.commands():
        yield from command([*path, name], inherited + own, first_uses)


def cfgctl() -> Iterator[str]:
    program = read_help("cfgctl")
    yield " · ".join(f"[{name}](#{name})" for name in sorted(program.commands()))
    yield "## Global options"
    yield from listed(program.arguments())
    yield "## Exit codes"
    lines = program.sections["Exit codes"].splitlines()
    codes = re.findall(r"  (\d+) +(.+?)(?=  |$)", "\n".join(line for line in lines if line[0] == " "), re.MULTILINE)
    yield table(["code", "meaning"], [row(*code) for code in sorted(codes, key=lambda code: int(code[0]))])
    yield "\n".join(f"- {line}" for line in lines if line[0] != " ")
    yield "## Commands"
    first_uses: dict[Argument, list[str]] = {}
    for name in program.commands():
        yield f"### {name}"
        yield from command([name], program.arguments(), first_uses)


def main() -> int:
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit("usage: scripts/generate/references.py [--check]")
    stale = []
    for name, blocks in (("docs/reference/cfgstored.md", cfgstored()), ("docs/reference/cfgctl.md", cfgctl())):
        old = (ROOT / name).read_text("utf-8")
        new = "\n\n".join([old[: old.index(MARKER)] + MARKER.strip(), *blocks]) + "\n"
        if not sys.argv[1:]:
            (ROOT / name).write_text(new, "utf-8")
        elif new != old:
            sys.stdout.writelines(difflib.unified_diff(old.splitlines(True), new.splitlines(True), name, name, n=0))
            stale.append(name)
    for name in stale:
        print(f"FAIL {name} is out of date: run `make build`, and then scripts/generate/references.py")
    return 1 if stale else 0


if __name__ == "__main__":
    sys.exit(main())
