import contextlib

import pytest

from operations.containers.engine import Engine


@pytest.fixture
def engine(world):
    with contextlib.closing(Engine(world)) as started:
        yield started
