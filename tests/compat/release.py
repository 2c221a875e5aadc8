"""Reads the last release's files from git's history."""

from compat.names import words_shown
from compat.workspace import LAST_RELEASE
from harness import ROOT, run

PAGES = "README.md", "SECURITY.md", "docs/*.md"
STUBS = "php-ext/cfgstore.stub.php", "include/cfgstore.h", "bindings/python/cfgstore.pyi"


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
