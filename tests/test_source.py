"""Checks of the source itself."""

import os
import re
import subprocess

import pytest
from harness import BUILD, ROOT, fetch


def check(*command, **variables):
    assert subprocess.call(command, cwd=ROOT, env=os.environ | variables) == 0


def test_rust_is_formatted():
    check("cargo", "fmt", "--all", "--check")


def test_clippy_has_compiled_everything_without_a_warning():
    log = (BUILD / "compiler.log").read_text()
    assert "Finished" in log and not re.search(r"^\S*warning", log, re.MULTILINE), log


@pytest.mark.parametrize("crates", ["cfgstore-client", "cfgstore"], ids=["of the client", "of all crates"])
def test_rust_documentation_and_its_examples(crates):
    """The examples of all crates run in both cases. The manual offers only the client to users."""
    options = "--locked", "--profile=checked", "--workspace", "--doc"
    rustdoc = f"{ROOT}/scripts/test/rustdoc-and-tests.sh"
    check("scripts/test/cargo-checked.sh", "test", *options, RUSTDOC=rustdoc, CFGSTORE_DOCUMENTED=crates)


def test_references_are_current():
    check("scripts/generate/references.py", "--check")


def test_dependencies_follow_the_policy(record_property):
    done = subprocess.run([ROOT / "scripts/lint/audit.sh", "--allow-offline"], stdout=subprocess.PIPE, text=True)
    assert done.returncode == 0, done.stdout
    for reason in re.findall("^NOT CHECKED: (.*)", done.stdout, re.MULTILINE):
        record_property("not checked", reason)


def test_workflows_pass_actionlint():
    check(fetch("scripts/fetch/actionlint.sh").stdout.strip())
