"""What the last release's manual shows must still exist, or have its entry in the changelog."""

import os
import re
import warnings

import pytest

from compat import release
from compat.announcements import faults, losses, upgrade_section
from compat.names import words
from compat.observe import NEEDS, PARTS, SURFACE, lines_of, lost_facts, run_c_client
from compat.workspace import HERE, LAST_RELEASE, VERSION, Workspace
from harness import ROOT

# The frozen health checks name a fixed port, on which nothing may listen.
pytestmark = NEEDS + [pytest.mark.isolated] * (os.geteuid() == 0)
FROZEN = SURFACE / LAST_RELEASE


def test_each_break_is_announced(world):
    workspace, shown, found = Workspace(world), release.words_of_manual(), []
    commands = {words(fact) for fact in lines_of(FROZEN / "cfgctl.txt") if " -" not in fact}
    for part, observe in {**PARTS, "c-client": lambda workspace: run_c_client(workspace, FROZEN)}.items():
        observed = set(observe(workspace))
        for fact in sorted(fact[1:] for fact in observed if fact.startswith("?")):
            warnings.warn(f"NOT CHECKED, because that version is not in PATH: the module {fact}", stacklevel=1)
        found += losses(lost_facts(workspace, lines_of(FROZEN / f"{part}.txt"), observed), observed, commands, shown)

    section = upgrade_section((ROOT / "CHANGELOG.md").read_text(), VERSION)
    if wrong := list(faults(found, section, lines_of(HERE / "not-shown.txt"))):
        pytest.fail("\n".join([*wrong, "See tests/compat/README.md#announce-a-break"]), pytrace=False)


def test_the_pages_that_the_release_names_exist():
    """Its messages, alerts and stubs stay in use during an upgrade."""
    source = release.text_of("core", "php-ext", "include", "bindings", "deploy", ":!*.md", ":!*/tests/*")
    named = set(re.findall(r"\bdocs/[\w/-]+\.md", source))
    assert named
    assert [page for page in sorted(named) if not (ROOT / page).exists()] == []
