"""Records what a build offers and stores, as surface/RELEASE and fixtures/RELEASE.

pytest runs this file only if its command names it, as `make freeze-release` does.
"""

import os
import re
import shutil

import pytest

from compat.observe import NEEDS, PARTS, SURFACE, run_c_client
from compat.populate import create
from compat.stored import FIXTURES
from compat.workspace import Workspace

pytestmark = NEEDS


def record_surface(workspace, release):
    release.mkdir()
    shutil.copyfile(workspace.build / "cfgstore.h", release / "cfgstore.h")
    observed = {name: set(part(workspace)) for name, part in PARTS.items()}
    for part, facts in {**observed, "c-client": set(run_c_client(workspace, release))}.items():
        (release / f"{part}.txt").write_text("".join(f"{fact}\n" for fact in sorted(facts) if fact[0] != "?"))


@pytest.mark.isolated
def test_freeze(world):
    name, workspace = os.environ.get("CFGSTORE_RELEASE", ""), Workspace(world)
    if not re.fullmatch(r"\w[\w.-]*", name):
        pytest.fail("name the release with letters, digits, '.' and '-': make freeze-release RELEASE=1.2.0")
    if (SURFACE / name).exists() or (FIXTURES / name).exists():
        pytest.fail(f"release {name} is frozen already, and its record never changes; choose another name")
    # A failure must leave no half of a release in the repository.
    surface, fixtures = workspace.directory / "surface", workspace.directory / "fixtures"
    record_surface(workspace, surface)
    create(workspace, fixtures)
    shutil.copytree(surface, SURFACE / name)
    shutil.copytree(fixtures, FIXTURES / name)
    print(f"release {name} is frozen; commit tests/compat/surface/{name} and tests/compat/fixtures/{name}")
