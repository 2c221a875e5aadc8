"""A checkout with the defaults of Git for Windows builds like any other."""

import harness
import pytest
from harness import ROOT

pytestmark = pytest.mark.skipif(not (ROOT / ".git").exists(), reason="the source is not a git checkout")


def git(*arguments):
    return harness.run("git", "-C", ROOT, *arguments).stdout.splitlines()


def test_every_file_keeps_its_bytes(tmp_path):
    for folder, setting in ("linux", "false"), ("windows", "true"):
        git("-c", f"core.autocrlf={setting}", "checkout-index", "--all", f"--prefix={tmp_path}/{folder}/")
    harness.run("diff", "--recursive", "--brief", tmp_path / "linux", tmp_path / "windows")


def test_names_differ_by_more_than_case():
    names = git("ls-files")
    assert len({name.lower() for name in names}) == len(names)


def test_no_build_needs_a_symlink():
    """Windows gets a text file in its place. The wheel's hook replaces the stub."""
    links = [line.split("\t")[1] for line in git("ls-files", "--stage", ":!tests") if line.startswith("120000")]
    assert links == ["bindings/python/package/cfgstore/__init__.pyi"]
