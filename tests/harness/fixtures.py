"""The fixtures that every test can use."""

import pytest

from . import World


@pytest.fixture
def world():
    with World() as world:
        yield world


@pytest.fixture(scope="module")
def shared_world():
    """The world for the fixtures of a module or of its classes."""
    with World() as world:
        yield world
