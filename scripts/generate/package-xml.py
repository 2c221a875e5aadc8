#!/usr/bin/env python3
"""Writes package.xml, for pecl and install-php-extensions.

pecl builds from a copy of the listed files and knows no wildcards. So run this script after a change of the version,
and after you add or remove a source file.

usage: package-xml.py [--check]
"""

import re
import subprocess
import sys
from datetime import date
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# What scripts/build.sh and scripts/install.sh need for the parts php and server.
SOURCES = [
    *("Cargo.toml", "Cargo.lock", "CHANGELOG.md", "LICENSE-*", ".cargo", "core", "patches"),
    *(f"php-ext/{name}" for name in ("Cargo.toml", "Makefile.frag", "build.rs", "c", "config.m4", "src")),
    *(f"scripts/{name}.sh" for name in ("build", "build-console", "build/check-tools", "build/rustc-lto", "install")),
    "scripts/build/npm-packages.mjs",
    "deploy/packages/links.sh",
]
TESTS = re.compile(r"/(\w+_)?tests(/|\.rs$)|/fuzz/|/mirror/model/")
# Cargo refuses a workspace in which a member or a declared target lacks its file, even if it builds neither.
UNBUILT_MEMBERS = "ffi", "bindings/python", "tests/harness/support", "tests/system"
WORKSPACE = [
    *(f"{member}/{name}" for member in UNBUILT_MEMBERS for name in ("Cargo.toml", "src/lib.rs")),
    "core/mirror/tests/processes.rs",
]

TEMPLATE = """\
<?xml version="1.0" encoding="UTF-8"?>
<!-- scripts/generate/package-xml.py writes this file. -->
<package version="2.0" xmlns="http://pear.php.net/dtd/package-2.0">
 <name>cfgstore</name>
 <channel>pecl.php.net</channel>
 <summary>A replicated configuration store that PHP reads from shared memory</summary>
 <description>The PHP extension of cfgstore, with its server. The build needs Rust and libclang.</description>
 <lead>
  <name>The cfgstore authors</name>
  <user>cfgstore</user>
  <email>cfgstore@example.org</email>
  <active>yes</active>
 </lead>
 <date>{date}</date>
 <version>
  <release>{version}</release>
  <api>{version}</api>
 </version>
 <stability>
  <release>beta</release>
  <api>beta</api>
 </stability>
 <license>MIT OR Apache-2.0</license>
 <notes>See CHANGELOG.md in the source.</notes>
 <contents>
  <dir name="/">
{files}
  </dir>
 </contents>
 <dependencies>
  <required>
   <php>
    <min>8.1.0</min>
    <max>8.6.99</max>
   </php>
   <pearinstaller>
    <min>1.10.0</min>
   </pearinstaller>
   <os>
    <name>linux</name>
   </os>
  </required>
 </dependencies>
 <providesextension>cfgstore</providesextension>
 <extsrcrelease/>
</package>
"""


def files() -> list[str]:
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "--", *SOURCES]
    names = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    return sorted({name for name in names if (ROOT / name).exists() and not TESTS.search(name)} | set(WORKSPACE))


def main() -> None:
    path = ROOT / "package.xml"
    old = path.read_text() if path.exists() else ""
    version = re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]
    # The date changes only with the version.
    released = re.search(rf"<date>(.*)</date>\s*<version>\s*<release>{re.escape(version)}<", old)
    new = TEMPLATE.format(
        date=released[1] if released else date.today(),
        version=version,
        files="\n".join(f'   <file name="{name}" role="src"/>' for name in files()),
    )
    if sys.argv[1:] == ["--check"]:
        sys.exit("package.xml is out of date: run scripts/generate/package-xml.py" if new != old else 0)
    if sys.argv[1:]:
        sys.exit(__doc__)
    path.write_text(new)


if __name__ == "__main__":
    main()
