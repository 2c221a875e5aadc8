#!/usr/bin/env python3
"""Writes the Composer package of bindings/php into a folder that can serve as an artifact repository.

usage: composer-package.py FOLDER
"""

import json
import os
import re
import sys
import time
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PACKAGE = ROOT / "bindings/php"
FOLDERS = ["polyfill", "src", "stubs", "wordpress"]
PAGE = ROOT / "docs/code/composer.md"
LINK = re.compile(r"\]\((?!\w+:)([^)\s#]+)")


def link_from_package(link: re.Match[str]) -> str:
    target = (PAGE.parent / link[1]).resolve()
    top = PACKAGE if target.is_relative_to(PACKAGE) else ROOT
    return f"]({target.relative_to(top).as_posix()}"


def contents(version: str) -> dict[str, bytes]:
    sources = [PACKAGE / "autoload.php", *(file for name in FOLDERS for file in (PACKAGE / name).rglob("*"))]
    files = {file.relative_to(PACKAGE).as_posix(): file.read_bytes() for file in sources if file.is_file()}
    # The manual's page on the package becomes its README, and brings along the pages that it links to.
    readme = LINK.sub(link_from_package, PAGE.read_text("utf-8"))
    pages = [ROOT / path for path in LINK.findall(readme) if path.startswith("docs/")]
    pages.append(ROOT / "CHANGELOG.md")
    files |= {file.relative_to(ROOT).as_posix(): file.read_bytes() for file in [*ROOT.glob("LICENSE-*"), *pages]}
    files["README.md"] = readme.encode()
    # An artifact repository has no tags to take the version from.
    manifest = json.loads((PACKAGE / "composer.json").read_text()) | {"version": version}
    files["composer.json"] = json.dumps(manifest, indent=4).encode() + b"\n"
    return files


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    version = re.findall(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]
    # A zip file has no date before 1980.
    date = max((1980, 1, 1, 0, 0, 0), time.gmtime(float(os.environ.get("SOURCE_DATE_EPOCH", time.time())))[:6])
    file = Path(sys.argv[1], f"cfgstore-cfgstore-{version}.zip")
    file.parent.mkdir(parents=True, exist_ok=True)
    files = contents(version)
    with zipfile.ZipFile(file, "w") as archive:
        for name, content in sorted(files.items()):
            member = zipfile.ZipInfo(name, date)
            member.external_attr = 0o100644 << 16
            archive.writestr(member, content, zipfile.ZIP_DEFLATED)
    print(file)


if __name__ == "__main__":
    main()
