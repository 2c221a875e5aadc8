"""Each fault raises exactly the right alerts in Prometheus, and they end with it."""
import contextlib
import json
import os
import re
import shutil

import pytest

from foreign.monitoring import fpm
from foreign.monitoring.servers import FETCH, equal, eventually, rules, texts
from foreign.monitoring.system import put, query, start_prometheus
from harness import LONG, run

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(FETCH)]

FAILURES = "Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"
SIZE, IN_USE = "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"
# The conditions of etcd's standard alerts, with shorter windows.
ETCD_ALERTS = {
    "members down": "up == 0 or rate(etcd_network_peer_sent_failures_total[10s]) > 0.01",
    "no majority": 'avg(up{job="cfgstore-member"}) <= 0.5',
    "no leader": "etcd_server_has_leader == 0",
    "elections": "increase(etcd_server_leader_changes_seen_total[30s]) >= 4",
    "failed calls": f'rate(grpc_server_handled_total{{job="cfgstore-member", grpc_code=~"{FAILURES}"}}[10s]) > 0',
    "failed proposals": "rate(etcd_server_proposals_failed_total[30s]) > 5",
    "quota": f"{SIZE} > 0.95 * etcd_server_quota_backend_bytes",
    "growth": f"predict_linear({SIZE}[1m], 60) > etcd_server_quota_backend_bytes",
    "fragmentation": f"{IN_USE} < {SIZE} / 2",
}
# These conditions are rightly true on an overloaded machine, so only the long run checks them.
if LONG:
    for metric, limit in ("network_peer_round_trip_time", 0.15), ("disk_wal_fsync_duration", 0.5), ("disk_backend_commit_duration", 0.25):
        ETCD_ALERTS[metric] = f"histogram_quantile(0.99, rate(etcd_{metric}_seconds_bucket[10s])) > {limit}"


@pytest.fixture(scope="module", autouse=True)
def prometheus(shared_world, system):
    start_prometheus(shared_world)


def etcd_alerts():
    return {name for name, condition in ETCD_ALERTS.items() if query(condition)}


def firing(**expected):
    """Asserts that these alerts fire for these servers or pools, and that no other alert is even pending."""
    equal(len(query("up")), 5)
    # tests/operations/join/test_health.py checks the alerts that repeat the status, which have a topic.
    alerts = query('ALERTS{topic=""}' if expected else "ALERTS")
    equal(
        {(alert["alertname"], alert.get("instance", alert.get("pool")), alert["alertstate"]) for alert in alerts},
        {(f"Cfgstore{name}", getattr(where, "instance", where), "firing") for name in expected for where in expected[name]},
    )


@contextlib.contextmanager
def stopped(*servers):
    for server in servers:
        server.kill()
    try:
        yield
    finally:
        for server in servers:
            server.start(wait=False)
    eventually(firing)


def test_prometheus_queries_have_data(system):
    # Without its threshold, a rule has data on a healthy system.
    pending = [(re.sub(r" (==|<|>) [\d.]+", "", rule["expr"]), []) for rule in rules()]
    for text in texts("grafana/*.json"):
        board = json.loads(re.sub(r"\$(job|instance)", ".+", text).replace("$__rate_interval", "5m"))
        for target in board["annotations"]["list"] + [target for panel in board["panels"] for target in panel["targets"]]:
            pending.append((target["expr"], re.findall(r"\w+", target.get("legendFormat", ""))))
        for variable in board["templating"]["list"]:
            pending += [(series, [label]) for series, label in re.findall(r"label_values\((.*), (\w+)\)", variable["query"])]

    @eventually
    def _():
        system.agent.ctl("lock", "job", "--", "true")
        pending[:] = [(expr, labels) for expr, labels in pending if not any(set(labels) <= set(s) for s in query(expr))]
        equal(pending, [])


def test_a_healthy_cluster_raises_no_alert(system):
    megabytes = 150 if LONG else 2
    for number in range(2 * megabytes):
        eventually(lambda: put(system.members[number % 3].client_url, b"data/%d" % number, os.urandom(500_000)))

    @eventually
    def _():
        equal(len(query(f"{SIZE} > {megabytes}e6")), 3)
        firing()
        equal(etcd_alerts(), set())


def test_a_killed_leader_is_only_a_member_that_is_down(system, datadog):
    leader = system.leader()
    with stopped(leader):
        assert datadog.attempt(datadog.Etcd, prometheus_url=f"{leader.client_url}/metrics")
        datadog.aggregator.assert_service_check("etcd.prometheus.health", datadog.Etcd.CRITICAL)

        @eventually
        def _():
            firing(MemberDown=[leader])
            equal(etcd_alerts(), {"members down"})
            equal(len(query('etcd_server_is_leader{job="cfgstore-member"} == 1')), 1)
            equal(len(query('rate(etcd_server_heartbeat_send_failures_total[6s]) == 0 and up{job="cfgstore-member"} == 1')), 2)


def test_a_lost_majority_raises_alerts_on_member_and_agent(system):
    # A new member takes its first backup only while it has a majority.
    eventually(firing)
    survivor, agents = system.leader(), [system.agent]
    others = [member for member in system.members if member is not survivor]
    with stopped(*others):
        eventually(lambda: firing(MemberDown=others, NoLeader=[survivor], MembersUnreachable=agents, OldConfiguration=agents))
        eventually(lambda: equal({"members down", "no majority", "no leader"} - etcd_alerts(), set()))


def test_a_full_disk_raises_alerts_on_its_member(system):
    member = system.members[2]

    def resize(size):
        run("mount", "-o", f"remount,size={size}", member.dir)

    try:
        @eventually
        def _():
            # The member deletes files to gain space, and its current log segment is allocated in advance.
            resize(shutil.disk_usage(member.dir).used)
            if not member['cfgstore_alarm{kind="nospace"}']:
                for _ in range(4):
                    put(system.members[0].client_url, b"filler", os.urandom(1_000_000))
            firing(DiskLow=[member], NoSpace=[member])
    finally:
        resize("4g")
    eventually(firing)


@pytest.mark.long
def test_failing_requests_raise_an_alert_for_their_pool():
    @eventually
    def _():
        fpm.request(fpm.COUNTED, "fail")
        firing(PhpErrors=["counted"])

    eventually(firing)


@pytest.mark.long
def test_a_stopped_agent_raises_one_alert(system):
    with stopped(system.agent):
        eventually(lambda: firing(AgentDown=[system.agent]))
