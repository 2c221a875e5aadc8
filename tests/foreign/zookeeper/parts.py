"""The parts that run.py can run. Each gets its own servers, namespaces and log."""
from functools import partial
from typing import Callable, NamedTuple

import jobs
import suites
import transcript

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

# The default selection contains no test with a short deadline, so it passes on a busy machine.
DEFAULT = [
    "kafka", "clients", "transcript", "kazoo/test_client/TestClientTransactions",
    *(f"go/TestIntegration_{name}" for name in ("Auth", "Create", "GetSetACL", "Multi", "MultiFailures")),
]


class Part(NamedTuple):
    run: Callable[[list[str]], None]
    # The arguments for fetch.sh.
    needs: list[str]
    # Whether another project wrote the tests.
    upstream: bool = False
    # The profile of pom.xml that replaces cfgstored with --baseline.
    baseline: str = "zookeeper"


def job(function, profile):
    return Part(lambda _tests: function(), [profile])


def junit_parts(suite, classes):
    return {
        f"{suite}/{name.split('.')[-1]}":
            Part(partial(suites.junit, f"{package}.{name}"), ["zookeeper", "junit"], upstream=True)
        for package, names in classes.items() for name in names.split()
    }


PARTS = {
    "kafka": job(jobs.kafka, "kafka"),
    "clients": job(jobs.clients, "zookeeper"),
    "transcript": Part(transcript.run, ["zookeeper"]),
    # go-zookeeper cannot parse the `srvr` output of ZooKeeper 3.9.
    "go": Part(suites.go_zookeeper, ["go-zookeeper"], upstream=True, baseline="zookeeper-3.6"),
    **{
        f"kazoo/test_{name}": Part(partial(suites.kazoo, f"test_{name}"), ["kazoo"], upstream=True)
        for name in KAZOO_MODULES.split()
    },
    **junit_parts("curator", CURATOR_CLASSES),
    **junit_parts("java", ZOOKEEPER_CLASSES),
    "solr": job(jobs.solr, "solr"),
    "hbase": job(jobs.hbase, "hbase"),
    "helix": job(jobs.helix, "helix"),
}
