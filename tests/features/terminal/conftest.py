import pytest
from features.terminal.terminal import Store


@pytest.fixture
def store(world):
    return Store(world)
