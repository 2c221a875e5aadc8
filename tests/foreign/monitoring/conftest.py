import pytest

from foreign.monitoring import remote
from foreign.monitoring.system import System


@pytest.fixture(scope="module")
def system(shared_world):
    return System(shared_world)


@pytest.fixture(scope="module")
def datadog(shared_world):
    return remote.start(shared_world, "datadog")


@pytest.fixture
def models(world):
    return remote.start(world, "models")
