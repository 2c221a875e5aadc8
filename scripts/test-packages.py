#!/usr/bin/python3
"""Installs the output of package.py on clean Debian roots, and uses, upgrades and removes it. It needs root.

usage: test-packages.py OUT [PART…]      the parts are the functions in FULL of tests/packages/installations.py
       test-packages.py --quick BUILD    packages a build of build.sh, and installs it on an overlay of this machine

The first full run creates the roots in target/package-roots. Nothing is installed on this machine.
"""

import functools
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import needs_root

ROOT = Path(__file__).resolve().parent.parent
sys.path[:0] = [str(ROOT / "tests/guides"), str(ROOT / "tests/packages")]
import installations  # noqa: E402
from machine import SUITES, clean_root, isolate  # noqa: E402
from pages import Failed  # noqa: E402


def quick_parts(build):
    if not needs_root.select("scripts/test-packages.py", ["autostart", "destdir"]):
        return {}
    isolate()
    out = Path(tempfile.mkdtemp(dir="/run"))
    out.chmod(0o755)
    subprocess.run([ROOT / "scripts/package.py", "--fast", "--only=deb", build, out], check=True)
    artefacts = installations.Artefacts(out, {"bookworm": Path("/")}, build / "python")
    print("NOT CHECKED: systemd, cron, clean roots, lintian, RPMs, archive and wheel; `make test-packages` does")
    return {"autostart": lambda: installations.autostart(artefacts), "destdir": lambda: installations.destdir(build)}


def full_parts(out, names):
    parts = {part.__name__: part for part in installations.FULL}
    if unknown := set(names) - set(parts):
        sys.exit(f"test-packages: unknown part {', '.join(unknown)}; the parts are {', '.join(parts)}")
    if not (out / "SHA256SUMS").exists():
        sys.exit(f"test-packages: {out} has no packages: run `make packages` first")
    artefacts = installations.Artefacts(out, {suite: clean_root(suite) for suite in SUITES})
    isolate()
    return {name: functools.partial(parts[name], artefacts) for name in names or parts}


def main():
    first, *others = sys.argv[1:] or ["--help"]
    if first == "--quick" and len(others) == 1:
        parts = quick_parts(Path(others[0]).resolve())
    elif not first.startswith("-"):
        parts = full_parts(Path(first).resolve(), others)
    else:
        sys.exit(__doc__)
    passed = failed = 0
    for name, part in parts.items():
        began = time.monotonic()
        try:
            report = part()
            print(f"PASS {name} ({time.monotonic() - began:.0f} s): {report}", flush=True)
            passed += 1
        except Failed as failure:
            print(f"FAIL {name}: {failure}", flush=True)
            failed += 1
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0


sys.exit(main())
