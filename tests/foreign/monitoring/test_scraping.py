"""The metrics page, as promtool and Datadog's checks read it."""
import gzip
import json
import os
import re
import signal
import socket

import pytest

from foreign.monitoring import fpm
from foreign.monitoring.servers import FETCH, PROMTOOL, Server, equal, eventually, fetch, samples, tag_names
from foreign.monitoring.system import put
from harness import BUILD, PATIENCE_SECS, ROOT, run

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(FETCH)]


def test_pages_are_valid_small_and_compressed(system):
    for server in system.leader(), system.agent, system.embedded:
        page = gzip.decompress(fetch(server.page, headers={"Accept-Encoding": "gzip"})).decode()
        lint = run(PROMTOOL, "check", "metrics", stdin=page, check=False)
        # Status 3 reports unconventional names, which etcd has.
        assert lint.returncode in (0, 3) and "cfgstore_" not in lint.stdout + lint.stderr, lint
        assert len(samples(server.page)) <= 1000


def test_etcd_check_gets_every_metric_and_one_leader(system, datadog):
    @eventually
    def _():
        leaders = []
        for member in system.members:
            series = datadog.collect(datadog.Etcd, prometheus_url=f"{member.client_url}/metrics")
            names = {name.removesuffix(".sum") for name, _, _ in series}
            equal(datadog.lacking_of_etcd(names), [])
            datadog.aggregator.assert_service_check("etcd.prometheus.health", datadog.Etcd.OK)
            leaders += {tag for _, _, tags in series for tag in tags if tag.startswith("is_leader")}
        equal(sorted(leaders), ["is_leader:false", "is_leader:false", "is_leader:true"])

    datadog.datadog_agent.assert_metadata("", {"version.major": "3", "version.minor": "6"})


def test_etcd_check_sees_the_types_and_tags_of_etcd(world, system, datadog):
    def shapes(url):
        return {name: (kind, tag_names(tags)) for name, kind, tags in datadog.collect(datadog.Etcd, prometheus_url=f"{url}/metrics")}

    # A single member would report nothing about peers.
    cluster = "21=http://127.0.0.21:2380,22=http://127.0.0.22:2380"
    for number in 21, 22:
        client, peer = f"http://127.0.0.{number}:2379", f"http://127.0.0.{number}:2380"
        world.spawn(
            "etcd", f"--name={number}", f"--data-dir={world.dir}/etcd{number}", f"--initial-cluster={cluster}",
            f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
        )

    @eventually
    def _():
        put(client, b"key", b"value")
        theirs, ours = shapes(client), shapes(system.members[0].client_url)
        assert "etcd.network.peer.sent.bytes.total" in theirs
        equal({name: (shape, ours.get(name)) for name, shape in theirs.items() if ours.get(name) != shape}, {})


def test_etcd_check_works_with_tls_and_users(world, datadog):
    tls, url = world.dir / "tls", "https://127.0.0.1:2479"
    run(BUILD / "cfgctl", "tls", "init", f"--dir={tls}", "--member=a", "--client=datadog")
    server = Server(
        world, 13, f"--listen-client-urls={url}", f"--cert-file={tls}/a.crt", f"--key-file={tls}/a.key",
        f"--trusted-ca-file={tls}/ca.crt", "--client-cert-auth",
    ).ready()
    server.ctl("user", "add", "root", "--no-password")
    server.ctl("user", "grant-role", "root", "root")
    server.ctl("auth", "enable")
    files = {"tls_ca_cert": f"{tls}/ca.crt", "tls_cert": f"{tls}/datadog.crt", "tls_private_key": f"{tls}/datadog.key"}
    for page in f"{url}/metrics", server.page:
        eventually(lambda: datadog.collect(datadog.Etcd, prometheus_url=page, **files))
        datadog.aggregator.assert_metric("etcd.server.is_leader", 1)


def test_openmetrics_check_gets_every_documented_metric(system, datadog):
    pages = [server.page for server in system.servers]
    documented = set(re.findall(r"\| `(cfgstore\.\S+)` \| [gch]", (ROOT / "docs/reference/metrics.md").read_text()))
    eventually(lambda: equal({name for name, _, _ in datadog.scraped(*pages)} ^ documented, set()))


def test_openmetrics_check_reads_urls_and_sockets(system, datadog):
    for role, settings in [
        ("member", {}),
        ("agent", {"openmetrics_endpoint": f"{system.agent.socket}/metrics"}),
        ("embedded", {"openmetrics_endpoint": f"{system.embedded.socket}/metrics"}),
    ]:
        eventually(lambda: datadog.collect(datadog.OpenMetrics, **settings))
        datadog.aggregator.assert_metric_has_tag("cfgstore.build_info", f"role:{role}")
        datadog.aggregator.assert_service_check("cfgstore.openmetrics.health", datadog.OpenMetrics.OK)


def test_peers_agree_on_their_traffic(system):
    def member_id(member):
        return f"{int(json.loads(fetch(f'{member.client_url}/v3/maintenance/status', {}))['header']['member_id']):x}"

    @eventually
    def _():
        leader = system.leader()
        follower = next(member for member in system.members if member is not leader)
        put(leader.client_url, b"traffic", os.urandom(200_000))
        sent = leader[f'etcd_network_peer_sent_bytes_total{{To="{member_id(follower)}"}}']
        received = follower[f'etcd_network_peer_received_bytes_total{{From="{member_id(leader)}"}}']
        assert sent > 200_000 and abs(sent - received) < sent / 10, (sent, received)


def test_pools_are_reported_with_busy_and_killed_workers(system, datadog):
    def reports(**values):
        datadog.collect(datadog.OpenMetrics, openmetrics_endpoint=system.agent.page)
        for name, value in values.items():
            datadog.aggregator.assert_metric(f"cfgstore.php.{name.replace('_', '.')}", value, ["pool:counted"])

    for number in range(100):
        fpm.request(fpm.COUNTED, "fail" if number < 5 else "")
    with socket.create_server(("127.0.0.1", 9003)) as gate:
        gate.settimeout(PATIENCE_SECS)
        with fpm.send(fpm.COUNTED, "block"), fpm.send(fpm.COUNTED, "block"):
            workers = [gate.accept()[0].makefile() for _ in range(2)]

            @eventually
            def _():
                datadog.collect(datadog.PhpFpm)
                datadog.aggregator.assert_metric("php_fpm.active_processes", 2, ["pool:counted"])
                datadog.aggregator.assert_service_check("php_fpm.can_ping", datadog.PhpFpm.OK)
                reports(processes=2, requests_count=100, request_errors_count=5)

            for worker in workers:
                os.kill(int(worker.readline()), signal.SIGKILL)
    eventually(lambda: reports(processes=0, requests_count=100, request_errors_count=5))
