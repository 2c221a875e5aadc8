"""Records what a build offers and stores, as surface/RELEASE and fixtures/RELEASE. usage: freeze.py RELEASE"""

import re
import shutil
import sys

from harness import new_workspace
from observe import SURFACE, observe, run_c_client
from populate import create
from stored import FIXTURES


def record_surface(workspace, release):
    release.mkdir()
    shutil.copyfile(workspace.build / "cfgstore.h", release / "cfgstore.h")
    for part, facts in {**observe(workspace), "c-client": set(run_c_client(workspace, release))}.items():
        (release / f"{part}.txt").write_text("".join(f"{fact}\n" for fact in sorted(facts) if fact[0] != "?"))


def freeze(name):
    if not re.fullmatch(r"\w[\w.-]*", name):
        sys.exit("freeze: name the release with letters, digits, '.' and '-': make freeze-release RELEASE=1.2.0")
    if (SURFACE / name).exists() or (FIXTURES / name).exists():
        sys.exit(f"freeze: release {name} is frozen already, and its record never changes; choose another name")
    with new_workspace() as workspace:
        # A failure must leave no half of a release in the repository.
        surface, fixtures = workspace.directory / "surface", workspace.directory / "fixtures"
        record_surface(workspace, surface)
        create(workspace, fixtures)
        shutil.copytree(surface, SURFACE / name)
        shutil.copytree(fixtures, FIXTURES / name)
    print(f"release {name} is frozen; commit tests/compat/surface/{name} and tests/compat/fixtures/{name}")


if __name__ == "__main__":
    freeze(" ".join(sys.argv[1:]))
