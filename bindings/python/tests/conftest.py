import os
from unittest import mock

import harness
import pytest


def pytest_itemcollected(item):
    # These tests use the alarm signal themselves.
    item.add_marker(pytest.mark.timeout(method="thread"))


@pytest.fixture(autouse=True)
def environment(world):
    """No test may use the store of this host."""
    variables = world.host("default").env(CFGSTORE_CFGSTORED=str(harness.BUILD / "cfgstored"))
    with mock.patch.dict(os.environ, variables, clear=True):
        yield
