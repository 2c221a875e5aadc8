#!/usr/bin/env python3
"""Writes the Composer package's polyfill/ and stubs/ from php-ext/cfgstore.stub.php. With --check, only compares.

Each declaration goes to one of the two, so that an editor finds it once. polyfill/ has those that the fake needs when
the extension is not loaded. stubs/ has the others, and only editors and analysers read it.
"""

import re
import sys
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = ROOT / "bindings/php"
HEADER = """<?php

// Generated from the extension's stub by scripts/generate/php-package-files.py. Do not edit.
// phpcs:ignoreFile

"""
DATA_CLASSES = {"Entry", "Change", "ChangeType", "FlagDetails", "Missing"}
NAMESPACE = re.compile(r"^namespace ?([\w\\]*) \{\n(.*?)^\}\n", re.MULTILINE | re.DOTALL)
DECLARATION = re.compile(
    r"^(?:    /\*\*(?:(?!\*/).)*\*/\n)?"
    r"    (?:final |abstract )?(?P<kind>class|interface|enum|function) (?P<name>\w+)(?:[^\n]*\{\}\n|.*?^    \}\n)",
    re.MULTILINE | re.DOTALL,
)


def executable(declaration: str) -> str:
    """Gives the getters of exceptions their bodies, and replaces a default that only internal functions can have."""
    declaration = textwrap.dedent(declaration).replace("= UNKNOWN", "= null")
    for method, field in (("isRetryable", "retryable"), ("mayHaveHappened",) * 2, ("violations",) * 2):
        body = rf"\1\n    {{\n        return $this->{field};\n    }}"
        declaration = re.sub(rf"(function {method}\(\): \w+) \{{\}}", body, declaration)
    return declaration


def generate() -> dict[Path, str]:
    files = {}
    stubs = []
    for namespace, body in NAMESPACE.findall((ROOT / "php-ext/cfgstore.stub.php").read_text()):
        others = []
        for found in DECLARATION.finditer(body):
            if found["kind"] == "interface" or found["name"] in DATA_CLASSES or namespace.endswith("Exception"):
                path = PACKAGE.joinpath("polyfill", *namespace.split("\\")[1:], found["name"] + ".php")
                files[path] = f"{HEADER}namespace {namespace};\n\n{executable(found[0])}"
            else:
                others.append(found[0].replace("= UNKNOWN", "= null"))
        if others:
            stubs.append(f"namespace {namespace}".strip() + " {\n\n" + "\n".join(others) + "}\n")
    files[PACKAGE / "stubs/cfgstore.php"] = HEADER + "\n".join(stubs)
    return files


def main() -> int:
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit("usage: scripts/generate/php-package-files.py [--check]")
    wanted = generate()
    present = {path: path.read_text() for name in ("polyfill", "stubs") for path in (PACKAGE / name).rglob("*.php")}
    differing = sorted(path for path in {*wanted, *present} if wanted.get(path) != present.get(path))
    if sys.argv[1:]:
        for path in differing:
            print(f"{path.relative_to(ROOT)} is out of date: run {sys.argv[0]}", file=sys.stderr)
        return 1 if differing else 0
    for path in differing:
        if path in wanted:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(wanted[path])
        else:
            path.unlink()
    return 0


if __name__ == "__main__":
    sys.exit(main())
