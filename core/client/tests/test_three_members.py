"""The client's tests use one etcd by default. These run them against a cluster of cfgstored."""

import pytest
from harness import BUILD, ROOT, rust

# A single member can only restart, so these tests prove a failover only here.
LOSING_A_MEMBER = [
    "failover::watches_and_locks_survive_the_loss_of_any_member",
    "recipes::candidates_lead_in_order_across_the_loss_of_each_member",
]


def run_on_cluster(*arguments):
    cluster = {"CFGSTORE_TEST_CFGSTORED": str(BUILD / "cfgstored"), "CFGSTORE_TEST_MEMBERS": "3"}
    rust.run(ROOT / "core/client/tests/client/main.rs", *arguments, **cluster)


@pytest.mark.parametrize("test", LOSING_A_MEMBER, ids=["failover", "recipes"])
def test_loss_of_a_member(test):
    run_on_cluster("--exact", test)


@pytest.mark.parametrize("module", ["failover", "security", "kv", "lock", "recipes", "watch"])
def test_client(module):
    run_on_cluster(f"{module}::", *(f"--skip={test}" for test in LOSING_A_MEMBER))
