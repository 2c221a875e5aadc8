"""The test suites of ZooKeeper's clients pass, apart from the tests that README.md lists."""
import functools
import os
import re
import warnings
from collections import Counter

import pytest

from foreign.zookeeper import suites
from foreign.zookeeper.ensemble import BASELINE, HERE, needs
from harness import World

pytestmark = pytest.mark.isolated

REQUIRED_SHARE = 0.95
SELECTED = os.environ.get("CFGSTORE_ZOOKEEPER_TESTS", "").split()

KAZOO_MODULES = """
    barrier build cache client connection counter election eventlet_handler exceptions gevent_handler hosts
    interrupt lease lock partitioner party paths queue retry sasl security selectors_select threading_handler
    utils watchers
"""

# These classes test the client's requests against one server with the default configuration.
ZOOKEEPER_CLASSES = {
    "org.apache.zookeeper": """
        GetAllChildrenNumberTest GetEphemeralsTest RemoveWatchesCmdTest RemoveWatchesTest ZooKeeperTest
    """,
    "org.apache.zookeeper.test": """
        ACLRootTest ACLTest AsyncOpsTest AuthTest CheckTest ChrootAsyncTest ChrootClientTest ChrootTest ClientTest
        CreateTest DisconnectedWatcherTest FourLetterWordsTest GetChildren2Test
        MultiAsyncTransactionTest MultiOperationTest NullDataTest PersistentRecursiveWatcherTest
        PersistentWatcherACLTest PersistentWatcherTest SessionInvalidationTest SessionTest SessionTimeoutTest
        StatTest SyncCallTest WatcherFuncTest WatcherTest
    """,
}

CURATOR_CLASSES = {
    "org.apache.curator.framework.imps": """
        TestCreate TestCreateReturningStat TestDelete TestEnabledSessionExpiredState TestEnsureContainers
        TestExistsBuilder TestFramework TestFrameworkBackground TestFrameworkEdges TestSetData TestTransactionsNew
        TestTtlNodes TestWatcherRemovalManager TestWatchesBuilder TestWithCluster
    """,
    "org.apache.curator.framework.recipes": """
        atomic.TestDistributedAtomicLong barriers.TestDistributedBarrier barriers.TestDistributedDoubleBarrier
        cache.TestCuratorCache cache.TestCuratorCacheEdges cache.TestPathChildrenCache cache.TestTreeCache
        leader.TestLeaderLatch leader.TestLeaderLatchCluster leader.TestLeaderSelector locks.TestInterProcessMutex
        locks.TestInterProcessReadWriteLock locks.TestInterProcessSemaphore nodes.TestPersistentEphemeralNode
        nodes.TestPersistentTtlNode queue.TestDistributedQueue shared.TestSharedCount watch.TestPersistentWatcher
    """,
}

# go-zookeeper cannot parse the `srvr` output of ZooKeeper 3.9.
needs_go = needs("go-zookeeper", baseline="zookeeper-3.6")
needs_junit = needs("zookeeper", "junit", "adapters")


def junit_parts(suite, classes):
    return {
        f"{suite}/{name.split('.')[-1]}": (suites.junit, f"{package}.{name}")
        for package, names in classes.items() for name in names.split()
    }


PARTS = {
    "go": (suites.go_zookeeper, "zk"),
    **{f"kazoo/test_{name}": (suites.kazoo, f"test_{name}") for name in KAZOO_MODULES.split()},
    **junit_parts("curator", CURATOR_CLASSES),
    **junit_parts("java", ZOOKEEPER_CLASSES),
}


def documented(heading, part):
    """Returns the part's tests in the table below a heading of README.md."""
    section = (HERE / "README.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall("`(.*?)`", "".join(re.findall(rf"^\| `{part}` \|(.*?)\|", section, re.MULTILINE)))


@functools.cache
def outcomes(part, *tests):
    """Returns the outcome of each test. A test with parameters counts once, and fails if any variant fails."""
    known = dict.fromkeys(documented("Tests that also fail against ZooKeeper", part), "not applicable")
    if not BASELINE:
        known |= dict.fromkeys(documented("Exceptions", part), "excepted")
    run, name = PARTS[part]
    with World() as world:
        reported = list(run(world, name, tests))
    results = {test: outcome for outcome, test in reported}
    results |= {test: known.get(test, "failed") for outcome, test in reported if outcome == "failed"}
    for test in known:
        if results.get(test) == "passed":
            warnings.warn(f"{part}/{test} passed, although README.md lists it as failing", stacklevel=1)
    return results


# These two have no short deadline, so they pass on a busy machine.
@needs("kazoo")
def test_transactions_of_kazoo():
    assert set(outcomes("kazoo/test_client", "TestClientTransactions").values()) == {"passed"}


@needs_go
@pytest.mark.parametrize("name", ["Auth", "Create", "GetSetACL", "Multi", "MultiFailures"])
def test_calls_of_go(name):
    assert set(outcomes("go", f"TestIntegration_{name}").values()) == {"passed"}


def suite(name):
    parts = [part for part in PARTS if part.split("/")[0] == name]

    @pytest.mark.long
    class Suite:
        @pytest.mark.parametrize("part", parts)
        def test_part(self, part):
            results = outcomes(part, *SELECTED)
            assert results, "no test ran"
            assert [test for test, outcome in results.items() if outcome == "failed"] == []

        # Alone, this runs all parts, each of which has its own limit.
        @pytest.mark.timeout(0)
        def test_share(self):
            counts = Counter(outcome for part in parts for outcome in outcomes(part).values())
            print(counts)
            assert counts["passed"] / (counts["passed"] + counts["excepted"] + counts["failed"]) >= REQUIRED_SHARE

    return Suite


TestCurator = needs_junit(suite("curator"))
TestJava = needs_junit(suite("java"))
TestKazoo = needs("kazoo")(suite("kazoo"))
TestGo = needs_go(suite("go"))
