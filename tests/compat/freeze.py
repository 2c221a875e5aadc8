"""Records what a build offers and stores, as surface/RELEASE and fixtures/RELEASE, and adds it to releases.txt.

The new surface replaces that of the release before. Fixtures are never removed.

pytest runs this file only if its command names it, as `make freeze-release` does.
"""

import os
import re
import shutil

import pytest

from compat.observe import NEEDS, PARTS, SURFACE, run_c_client
from compat.populate import create
from compat.stored import FIXTURES
from compat.workspace import HERE, LAST_RELEASE, Workspace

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
    if not re.fullmatch(r"[0-9a-f]{7,40}", name):
        pytest.fail("name the release by its commit: make freeze-release RELEASE=$(git rev-parse --short HEAD)")
    if (SURFACE / name).exists() or (FIXTURES / name).exists():
        pytest.fail(f"release {name} is frozen already, and its record never changes")
    # A failure must leave no half of a release in the repository.
    surface, fixtures = workspace.directory / "surface", workspace.directory / "fixtures"
    record_surface(workspace, surface)
    create(workspace, fixtures)
    shutil.copytree(surface, SURFACE / name)
    shutil.rmtree(SURFACE / LAST_RELEASE, ignore_errors=True)
    shutil.copytree(fixtures, FIXTURES / name)
    version = workspace.run(workspace.build / "cfgstored", "--version").stdout.decode().split()[1]
    with (HERE / "releases.txt").open("a") as releases:
        releases.write(f"{name} {version}\n")
    print(f"release {name} is frozen; raise the version above {version}, and commit that with tests/compat")
