"""Package managers upgrade only to a higher version, so no two releases may share one."""

import re

from compat.observe import SURFACE
from compat.workspace import LAST_RELEASE, RELEASES, VERSION
from harness import ROOT


def test_the_version_exceeds_every_frozen_release():
    current, *frozen = ([int(part) for part in version.split(".")] for version in (VERSION, *RELEASES.values()))
    assert current > max(frozen), f"{VERSION} is not above the last release; raise the version in Cargo.toml"


def test_only_the_last_release_has_a_surface():
    assert [folder.name for folder in SURFACE.iterdir() if folder.is_dir()] == [LAST_RELEASE]


def test_the_changelog_begins_with_the_version():
    assert re.findall(r"^## (.+)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)[0] == VERSION
