"""Package managers upgrade only to a higher version, so no two releases may share one."""

import re

from compat.observe import SURFACE
from compat.workspace import RELEASES
from harness import ROOT

VERSION = re.findall(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]


def test_the_version_exceeds_every_frozen_release():
    current, *frozen = ([int(part) for part in version.split(".")] for version in (VERSION, *RELEASES.values()))
    assert current > max(frozen), f"{VERSION} is not above the last release; raise the version in Cargo.toml"


def test_releases_txt_lists_every_frozen_release():
    assert {folder.name for folder in SURFACE.iterdir() if folder.is_dir()} == set(RELEASES)


def test_the_changelog_begins_with_the_version():
    assert re.findall(r"^## (.+)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)[0] == VERSION
