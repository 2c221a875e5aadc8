"""What a release offered to programs must exist in every later one."""

import functools
import os
import warnings

import pytest

from compat.observe import NEEDS, PARTS, SURFACE, breaks, run_c_client
from compat.workspace import Workspace, id_of

# The frozen health checks name a fixed port, on which nothing may listen.
pytestmark = NEEDS + [pytest.mark.isolated] * (os.geteuid() == 0)


@pytest.fixture(scope="module")
def observe(shared_world):
    return functools.cache(lambda part: PARTS[part](Workspace(shared_world)))


@pytest.mark.parametrize("path", sorted(SURFACE.glob("*/*.txt")), ids=id_of)
def test_facts_hold(world, observe, path):
    workspace = Workspace(world)
    observed = set(run_c_client(workspace, path.parent) if path.stem == "c-client" else observe(path.stem))
    for fact in sorted(fact[1:] for fact in observed if fact.startswith("?")):
        warnings.warn(f"NOT CHECKED, because that version is not in PATH: the module {fact}", stacklevel=1)
    broken = breaks(workspace, path.read_text().splitlines(), observed)
    # A command that fails also loses its fields, so its status comes first.
    broken.sort(key=lambda fact: ": exits with" not in fact)
    assert not broken, "\n".join([f"{len(broken)} facts are lost:", *broken[:20]])
