#!/usr/bin/env python3
"""Writes the Composer package of bindings/php into a folder that can serve as an artifact repository.

usage: composer-package.py FOLDER

The archive is a tar file, because Composer needs PHP's zip extension to look into a zip file.
"""

import gzip
import io
import json
import os
import re
import sys
import tarfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PACKAGE = ROOT / "bindings/php"
FOLDERS = ["polyfill", "src", "stubs", "wordpress"]


def contents(version: str) -> dict[str, bytes]:
    sources = [PACKAGE / "autoload.php", *(file for name in FOLDERS for file in (PACKAGE / name).rglob("*"))]
    files = {str(file.relative_to(PACKAGE)): file.read_bytes() for file in sources if file.is_file()}
    readme = (PACKAGE / "README.md").read_text()
    pages = [page for page in ROOT.glob("docs/*.md") if f"](../../docs/{page.name}" in readme]
    files |= {str(file.relative_to(ROOT)): file.read_bytes() for file in [*ROOT.glob("LICENSE-*"), *pages]}
    files["README.md"] = readme.replace("](../../docs/", "](docs/").encode()
    # An artifact repository has no tags to take the version from.
    manifest = json.loads((PACKAGE / "composer.json").read_text()) | {"version": version}
    files["composer.json"] = json.dumps(manifest, indent=4).encode() + b"\n"
    return files


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    version = re.findall(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]
    seconds = int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", format=tarfile.USTAR_FORMAT) as tar:
        for name, content in sorted(contents(version).items()):
            member = tarfile.TarInfo(name)
            member.size, member.mtime = len(content), seconds
            tar.addfile(member, io.BytesIO(content))
    file = Path(sys.argv[1], f"cfgstore-cfgstore-{version}.tar.gz")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(gzip.compress(archive.getvalue(), mtime=0))
    print(file)


if __name__ == "__main__":
    main()
