"""The stored data of earlier releases must open, whole, in every later one."""

import json

import pytest

from compat.stored import FIXTURES, differences, open_fixture, unpack
from compat.workspace import Workspace, id_of


# The stored clusters and rules name fixed ports.
@pytest.mark.isolated
@pytest.mark.parametrize("path", sorted(FIXTURES.glob("*/*.json")), ids=id_of)
def test_data_opens(world, path):
    workspace, about = Workspace(world), json.loads(path.read_text())
    root = unpack(workspace, path.with_suffix(".tar.gz"), "data")
    faults = list(differences(about["content"], open_fixture(workspace, root, about)))
    assert not faults, "\n".join(faults[:5])
