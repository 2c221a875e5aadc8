import pytest
from features.verbs.programs import Programs


@pytest.fixture(scope="module")
def host(shared_world):
    return shared_world.store("--listen-client-urls=http://127.0.0.1:0")


@pytest.fixture
def programs(world, host):
    """Its prefix has the document `db`."""
    programs = Programs(world, host)
    programs.ctl("put", "db", '{"host":"db1","port":1}')
    return programs
