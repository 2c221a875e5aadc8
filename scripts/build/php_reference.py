"""Turns the extension's stub into the manual's PHP reference."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from source_pages import code, prose, uncommented

NAMESPACE = re.compile(r"^namespace ?([\w\\]*) \{\n(.*?)^\}\n", re.MULTILINE | re.DOTALL)
# The stub indents a class or function by four spaces, and a class's member by eight.
DECLARATION = re.compile(
    r"^    (?P<member>    )?(?:/\*\*(?P<doc>(?:(?!\*/).)*)\*/\n +)?(?P<code>[a-z].*?)(?: \{\}|;|\n +\{)\n",
    re.MULTILINE | re.DOTALL,
)
PROPERTY = re.compile(r"public (?!.*function )")
NAME = re.compile(r"(?:class|interface|enum|function) (\w+)")
# A type has spaces only within brackets, and only a variable's name may follow it.
TYPE = r"(?:[^\s<({]|<.*?>(?![>,}])|\(.*?\)|\{.*?\})+"
TAG = re.compile(rf"@(\S+) ({TYPE})(?: (\$\w+))? ?(.*)")
SECTIONS = {"param": "Parameters", "property-read": "Properties", "return": "Returns", "throws": "Throws"}
# Code, which stays as it is, or else a variable, or a name that may have a heading.
MENTION = re.compile(r"`[^`]*`|(\$\w+|\b(?:[A-Z]\w+::\$?)?\w+\(\)|\b[A-Z]\w+::\$\w+|(?<=See )[A-Z]\w+)")


class Declaration(NamedTuple):
    signature: str
    text: str
    tags: list[str]

    @property
    def name(self) -> str:
        return str(NAME.findall(self.signature)[0])


def declarations(stub: str) -> Iterator[tuple[str, Declaration, list[Declaration]]]:
    """Yields each class or function with its namespace and its public members."""
    for namespace, body in NAMESPACE.findall(stub):
        found: list[tuple[str, Declaration, list[Declaration]]] = []
        for part in DECLARATION.finditer(body):
            text, *tags = re.split(r"(?m)^(?=@)", uncommented(part["doc"] or ""))
            signature = re.sub(r"#\[.*?\] ", "", part["code"]).replace("\n        ", "\n")
            declaration = Declaration(signature, text.strip(), tags)
            if not part["member"]:
                found.append((namespace, declaration, []))
            elif not signature.startswith(("private", "protected")):
                found[-1][2].append(declaration)
        yield from found


def anchor(name: str) -> str:
    return re.sub(r"\W", "", name).lower()


def sentences(text: str, owner: str, headings: set[str]) -> str:
    """Formats variables and methods as code, and links each name that has a heading."""

    def mention(found: re.Match[str]) -> str:
        if not found[1]:
            return found[0]
        target = next((name for name in (found[1], f"{owner}::{found[1]}") if name in headings), None)
        return f"[`{found[1]}`](#{anchor(target)})" if target else f"`{found[1]}`"

    return MENTION.sub(mention, prose(text))


def described(file: Path, declaration: Declaration, owner: str, headings: set[str]) -> Iterator[str]:
    """Yields the signature, the description, and a list for each kind of tag."""
    signature = declaration.signature
    if len(signature) > 100 and "\n" not in signature:
        signature = re.sub(r"\((.*)\)", lambda found: "(\n    " + found[1].replace(", ", ",\n    ") + ",\n)", signature)
    yield code(file, signature)
    yield sentences(declaration.text, owner, headings) + "\n"
    sections: dict[str, list[str]] = {title: [] for title in SECTIONS.values()}
    for tag in declaration.tags:
        if tag.startswith("@phpstan-type"):
            yield code(file, tag.removeprefix("@phpstan-type ").replace(" ", " = ", 1))
        elif (found := TAG.match(" ".join(tag.split()))) and found[1] in SECTIONS:
            kind, type_, variable, text = found.groups("")
            # A conditional type is for PHPStan. People need only its wider branch.
            type_ = re.sub(r"^\(\$default is null \? (.*) : .*\)$", r"\1", type_)
            name = type_.rpartition("\\")[2]
            term = f"[`{name}`](#{anchor(name)})" if kind == "throws" else f"`{f'{type_} {variable}'.strip()}`"
            sections[SECTIONS[kind]].append(f"- {term}{text and ': '}{sentences(text, owner, headings)}")
    yield from ("\n".join([f"**{title}**\n", *items, ""]) for title, items in sections.items() if items)


def property_item(declaration: Declaration, owner: str, headings: set[str]) -> str:
    type_, variable = declaration.signature.partition(" = ")[0].split()[-2:]
    text = declaration.text
    if declaration.tags and (found := TAG.match(declaration.tags[0])):
        type_, text = found[2], found[4]
    return f"- `{type_} {variable}`{text and ': '}{sentences(' '.join(text.split()), owner, headings)}"


def php_reference(file: Path) -> Iterator[str]:
    """Gives a heading to each class and to each method that has a description, and only lists the other methods."""
    stub = file.read_text("utf-8")
    # The client comes first, and interfaces and exceptions last.
    classes = sorted(
        declarations(stub),
        key=lambda each: (each[1].name != "Client", "Exception" in each[0], each[1].signature.startswith("interface")),
    )
    headings = {owner.name for _, owner, _ in classes} | {
        f"{owner.name}::{member.name}()"
        for _, owner, members in classes
        for member in members
        if member.text and "function " in member.signature
    }
    yield prose(uncommented(stub.partition("/**")[2].partition("*/")[0])) + "\n"
    for namespace, owner, members in classes:
        yield f"## `{owner.name}{'' if namespace else '()'}`\n"
        qualified = owner.signature.replace(owner.name, f"{namespace}\\{owner.name}".lstrip("\\"), 1)
        yield from described(file, owner._replace(signature=qualified), owner.name, headings)
        if properties := [member for member in members if PROPERTY.match(member.signature)]:
            are_read_only = all(" readonly " in member.signature for member in properties)
            items = (property_item(each, owner.name, headings) for each in properties)
            yield "\n".join(["**Read-only properties**\n" if are_read_only else "**Properties**\n", *items, ""])
        others = [member for member in members if member not in properties]
        if listed := [member.signature for member in others if not member.text]:
            yield code(file, "\n".join(listed))
        for method in (member for member in others if member.text):
            yield f"### `{owner.name}::{method.name}()`\n"
            yield from described(file, method, owner.name, headings)
