"""The store's own check of a writer's locks, which matters when the holder has not heard of a loss."""

import base64

import pytest
from harness.jobs import Job

WRITES = [
    "$c->put('/n', 1)",
    "$c->put('/n', 1, ttl: 600)",
    "$c->expire('/n', 600)",
    "$c->set('/doc.a', 2)",
    "$c->rollback('/doc', $first)",
    "array_reduce(range(1, 128), fn ($t, $n) => $t->ifAbsent(\"/no/$n\"), $c->transaction())->put('/n', 2)->commit()",
]


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def holder(world, host, locks):
    job = Job(world, host)
    job("$first = $c->put('/doc', ['a' => 1])")
    job(f'count($locks = array_map(fn ($n) => $c->lock("/lock/$n", 3600), range(1, {locks})))')
    return job


def outcome(job, call):
    return job(f"(function () use ($c, $first) {{ try {{ {call}; }} catch (Exception $e) {{ return $e::class; }} }})()")


@pytest.mark.parametrize("lost", [0, 199])
@pytest.mark.parametrize("server", ["member", "etcd"])
def test_each_of_many_locks_fences(world, server, lost):
    host = world.store() if server == "member" else world.agent(world.etcd())
    job = holder(world, host, 200)
    writes = [call for call in WRITES if server == "member" or "rollback" not in call]
    assert [outcome(job, call) for call in writes] == [None] * len(writes)

    # The lock ends, but the renewals of its lease go on succeeding.
    host.call("kv/deleterange", {"key": encoded(job(f"$locks[{lost}]->key"))})
    revision = job("$c->sync()")
    outcomes = {outcome(job, call) for call in [*writes, "$c->put('/n', 1, ifRevision: 1)"]}
    assert outcomes == {"Cfgstore\\Exception\\LockLostException"}
    assert job("$c->sync()") == revision


def test_a_low_limit_on_operations_stops_no_holder(world):
    job = holder(world, world.store("--max-txn-ops=8"), 30)
    assert [outcome(job, call) for call in WRITES[:5]] == [None] * 5
