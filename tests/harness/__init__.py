"""Stores, clusters, agents and php-fpm for all tests and benchmarks, and small clients for them.

    def test_a_value_is_read(world):
        host = world.agent(world.cluster(3), *harness.CONSUL)
        host.ctl("put", "/a", "1")
        harness.eventually(lambda: host.http("GET", "/v1/kv/a?raw").body == b"1")

`world` ends with its test, and `shared_world` with its module. For unittest, there are `Case` and `SharedCase`.
Benchmarks run without pytest, so only the plugins that pytest.ini names may import it.
"""

# ruff: noqa: F401
import os

from .fpm import Fpm
from .hosts import CONSUL, DNS, ROOT_PASSWORD, Cluster, Host, end_process, is_readable, lock_holder, remove_stores
from .network import Response, connect, free_port, request
from .processes import BUILD, FOREIGN, PATIENCE_SECS, ROOT, environment, eventually, fetch, kill_group, run
from .transcripts import Transcript
from .worlds import Case, SharedCase, World


def __getattr__(name):
    # pytest imports this module, and may import a conftest.py, before it has read --long.
    if name == "LONG":
        return bool(os.environ.get("CFGSTORE_TEST_LONG"))
    raise AttributeError(name)
