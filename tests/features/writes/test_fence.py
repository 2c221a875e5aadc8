"""The store's own check of a writer's locks, which matters when the holder has not heard of a loss."""

import base64
import shutil
from concurrent.futures import ThreadPoolExecutor

import cfgstore
import pytest
from harness import BUILD, eventually, run
from harness.jobs import Job

from features.situations.clients import python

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


@pytest.mark.parametrize("write", ["rollback", "publication"])
def test_a_write_that_races_with_the_loss_never_commits_after_it(world, write):
    (member,) = world.cluster(1)
    key, lock_key = encoded("/n"), encoded("/lock")

    def put(key, value):
        return int(member.call("kv/put", {"key": key, "value": encoded(value)})["header"]["revision"])

    with ThreadPoolExecutor(2) as threads:
        for number in range(40):
            before = put(key, "0")
            put(key, "1")
            if write == "rollback":
                route, request = "history/rollback", {"key": key, "revision": before}
            else:
                proposal = {"description": "race", "apply": {"entries": [{"key": key, "value": encoded("0")}]}}
                route = "changesets/publish"
                request = {"id": member.call("changesets/propose", proposal)["change_set"]["id"]}
            request["fence"] = [{"key": lock_key, "token": put(lock_key, str(number))}]

            loss = threads.submit(member.call, "kv/deleterange", {"key": lock_key})
            response = threads.submit(member.request, "POST", f"/v3/{route}", request).result()
            lost_at = int(loss.result()["header"]["revision"])
            (stored,) = member.call("kv/range", {"key": key})["kvs"]
            assert int(stored["mod_revision"]) < lost_at
            assert (stored["value"] == encoded("0")) != ("is no longer held" in response.text)


def test_a_rollback_under_a_lock_may_exceed_the_size_of_a_request(world):
    client = python(world, world.store())
    before = max(client.put_bytes(f"big/{number}", bytes(700_000)) for number in range(4))
    for number in range(4):
        client.delete(f"big/{number}")
    with client.lock("big", ttl=3600):
        client.rollback("big/", before, prefix=True)
    assert client.has("big/3")


def test_a_restored_store_is_fenced_at_another_address_too(world):
    (member,) = world.cluster(1)
    lock = python(world, member).lock("a", ttl=3)
    member.ctl("snapshot", "save", world.dir / "backup")
    member.remove()
    shutil.rmtree(member.dir)
    run(BUILD / "cfgctl", "snapshot", "restore", world.dir / "backup", "--data-dir", member.dir)
    member.start()
    eventually(lambda: not lock.is_held())

    other = python(world, member.url)
    pytest.raises(cfgstore.LockLost, other.put, "n", 1)
    pytest.raises(cfgstore.LockLost, lock.release)
    other.put("n", 2)
