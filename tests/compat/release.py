"""Reads the last release's files from git's history, and builds it."""

import os
import sys
from pathlib import Path

from compat.names import words_shown
from compat.workspace import HERE, LAST_RELEASE
from harness import FOREIGN, ROOT, fetch, run

PAGES = "README.md", "SECURITY.md", "docs/*.md"
STUBS = "php-ext/cfgstore.stub.php", "include/cfgstore.h", "bindings/python/cfgstore.pyi"
READY_BUILD = os.environ.get("CFGSTORE_OLD_BUILD_DIR")
CACHE = FOREIGN / "upgrade" / LAST_RELEASE
BUILD = Path(READY_BUILD).resolve() if READY_BUILD else CACHE / "build"
# The command that makes `BUILD`.
FETCH = ("true",) if READY_BUILD else (HERE / "build-commit.sh", LAST_RELEASE, CACHE)


def git(command, *arguments):
    done = run("git", command, *arguments, cwd=ROOT, stdin=b"", check=False)
    assert done.returncode == 0, f"{done.stderr.decode()}In a shallow clone, run `git fetch --unshallow`"
    return done.stdout


def text_of(*paths):
    """Returns the content of all files that match, one after the other."""
    return git("grep", "-hI", "", LAST_RELEASE, "--", *paths).decode(errors="replace")


def words_of_manual():
    return words_shown([text_of(*PAGES)], [text_of(stub) for stub in STUBS])


def unpack(folder, *paths):
    folder.mkdir()
    run("tar", "-x", cwd=folder, stdin=git("archive", LAST_RELEASE, "--", *paths))
    return folder


def build():
    fetch(*FETCH)
    return BUILD


def write_packages(source, out):
    """Writes the Debian packages into `out`, with the release's own scripts, which it unpacks in `source`."""
    fetch(sys.executable, unpack(source, ".") / "scripts/package.py", "--fast", "--only=deb", build(), out)
