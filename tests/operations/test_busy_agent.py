"""An agent that writes often uses the leader, and all others stay at their endpoints."""

import re

import pytest
from harness import Host, eventually
from harness.jobs import Job


@pytest.fixture
def members(world):
    """Two followers and the leader. Their elections are slow, so that a busy machine causes none."""
    cluster = world.cluster(3, "--election-timeout=2000")
    eventually(lambda: any(map(Host.leads, cluster)))
    return sorted(cluster, key=Host.leads)


def start_agent(world, members):
    return world.agent(",".join(member.url for member in members))


def metric(member, pattern):
    found = re.search(rf"^{pattern} (\d+)", member.request("GET", "/metrics").text, re.M)
    return int(found[1]) if found else 0


def watches(member):
    return metric(member, "etcd_debugging_mvcc_watcher_total")


def puts(member):
    return metric(member, r'grpc_server_started_total\{grpc_method="Write",grpc_service="cfgstore.v1.Names".*\}')


def write_often(job):
    """Counts up, which works only if the host reads its own writes."""
    job("array_map(fn () => $c->put('/count', $c->get('/count', 0) + 1), range(1, 50))")


def write_until_moved(job, members, local_watches=0):
    """The watches of local processes stay at the first member."""

    def has_moved():
        write_often(job)
        return [watches(member) for member in members[:2]] == [local_watches, 0] and puts(members[2]) > 0

    eventually(has_moved)


def test_a_busy_agent_moves_to_the_leader_and_its_watchers_miss_nothing(world, members):
    agent = start_agent(world, members)
    writer, watcher = Job(world, agent), Job(world, agent)
    first = writer("$c->put('/count', 0)")
    writer.lock()
    collect = "foreach ($c->watch('/count', fromRevision: %d) as $change) { if ($change->value < 0) return $seen; "
    watcher.send(f"(function () use ($c) {{ {collect % first} $seen[] = $change->value; }} }})()")
    eventually(lambda: watches(members[0]) == 2)
    assert (puts(members[0]), puts(members[2])) == (1, 0)

    write_until_moved(writer, members, local_watches=1)
    at_follower = puts(members[0])
    write_often(writer)
    assert puts(members[0]) == at_follower
    assert writer("$job->isHeld()")

    total = sum(map(puts, members)) - 1
    assert writer("$c->get('/count')") == total
    writer("$c->put('/count', -1)")
    assert watcher.process.stdout.readline().strip() == str(list(range(total + 1))).replace(" ", "")


def test_a_moved_agent_keeps_its_lock_and_its_mirror_when_the_leader_is_killed(world, members):
    writer = Job(world, start_agent(world, members), "cfgstore.timeout=60").lock(ttl=60)
    write_until_moved(writer, members)

    members[2].kill()
    eventually(lambda: any(map(Host.leads, members[:2])))
    members[0].ctl("put", "/after", "1")
    eventually(lambda: writer("$c->get('/after', 0)") == 1)
    write_often(writer)
    assert writer("$job->isHeld()")


def test_an_agent_stays_away_from_a_leader_that_serves_many_watches(world, members):
    for number in range(2):
        watches_before = watches(members[2])
        job = Job(world, members[2])
        job(f"count($watches = array_map(fn ($n) => $c->watchValue(\"/k{number}/$n\", null), range(1, 32)))")

        def are_open(job=job, expected=watches_before + 32):
            job("array_map(fn ($watch) => $watch->poll(), $watches)")
            return watches(members[2]) >= expected

        eventually(are_open)

    writer = Job(world, start_agent(world, members))
    lists = r'grpc_server_started_total\{grpc_method="MemberList".*\}'
    lists_before = metric(members[2], lists)

    def has_asked_the_leader():
        write_often(writer)
        return metric(members[2], lists) > lists_before

    eventually(has_asked_the_leader)
    write_often(writer)
    assert (puts(members[2]), watches(members[0])) == (0, 1)
