"""The client's tests use one etcd by default. These run them against a cluster of cfgstored."""

import pytest
from harness import BUILD, ROOT, rust


@pytest.mark.parametrize("module", ["failover", "security", "kv", "lock", "recipes", "watch"])
def test_client(module):
    cluster = {"CFGSTORE_TEST_CFGSTORED": str(BUILD / "cfgstored"), "CFGSTORE_TEST_MEMBERS": "3"}
    rust.run(ROOT / "core/client/tests/client/main.rs", f"{module}::", **cluster)
