"""The metrics page, as promtool and Datadog's checks read it."""
import gzip
import json
import os
import re
import signal
import socket
import subprocess

from datadog_checks.base.stubs import aggregator, datadog_agent

import fpm
from datadog import ETCD_NAMES, Etcd, OpenMetrics, PhpFpm, collect, scraped, tag_names
from harness import BUILD, PATIENCE_SECS, ROOT, SCRATCH, Server, equal, eventually, fetch, kill, run, samples, spawn
from system import put


def test_pages_are_valid_small_and_compressed(system):
    for server in system.leader(), system.agent, system.embedded:
        page = gzip.decompress(fetch(server.page, headers={"Accept-Encoding": "gzip"})).decode()
        lint = subprocess.run(["promtool", "check", "metrics"], input=page, capture_output=True, text=True)
        # Status 3 reports unconventional names, which etcd has.
        assert lint.returncode in (0, 3) and "cfgstore_" not in lint.stdout + lint.stderr, lint
        assert len(samples(server.page)) <= 1000


def test_etcd_check_gets_every_metric_and_one_leader(system):
    @eventually
    def _():
        leaders = []
        for member in system.members:
            series = collect(Etcd, prometheus_url=f"{member.client_url}/metrics")
            names = {name.removesuffix(".sum") for name, _, _ in series}
            equal([raw for raw, name in ETCD_NAMES.items() if f"etcd.{name}" not in names], [])
            aggregator.assert_service_check("etcd.prometheus.health", Etcd.OK)
            leaders += {tag for _, _, tags in series for tag in tags if tag.startswith("is_leader")}
        equal(sorted(leaders), ["is_leader:false", "is_leader:false", "is_leader:true"])

    datadog_agent.assert_metadata("", {"version.major": "3", "version.minor": "6"})


def test_etcd_check_sees_the_types_and_tags_of_etcd(system):
    def shapes(url):
        return {name: (kind, tag_names(tags)) for name, kind, tags in collect(Etcd, prometheus_url=f"{url}/metrics")}

    # A single member would report nothing about peers.
    cluster = "21=http://127.0.0.21:2380,22=http://127.0.0.22:2380"
    members = []
    for number in 21, 22:
        client, peer = f"http://127.0.0.{number}:2379", f"http://127.0.0.{number}:2380"
        members.append(spawn(
            f"etcd{number}", "etcd", f"--name={number}", f"--data-dir={SCRATCH}/etcd{number}", f"--initial-cluster={cluster}",
            f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
        ))

    @eventually
    def _():
        put(client, b"key", b"value")
        theirs, ours = shapes(client), shapes(system.members[0].client_url)
        assert "etcd.network.peer.sent.bytes.total" in theirs
        equal({name: (shape, ours.get(name)) for name, shape in theirs.items() if ours.get(name) != shape}, {})

    for member in members:
        kill(member)


def test_etcd_check_works_with_tls_and_users(_system):
    tls, url = SCRATCH / "tls", "https://127.0.0.1:2479"
    run(BUILD / "cfgctl", "tls", "init", f"--dir={tls}", "--member=a", "--client=datadog")
    server = Server(
        13, f"--listen-client-urls={url}", f"--cert-file={tls}/a.crt", f"--key-file={tls}/a.key",
        f"--trusted-ca-file={tls}/ca.crt", "--client-cert-auth",
    ).ready()
    server.ctl("user", "add", "root", "--no-password")
    server.ctl("user", "grant-role", "root", "root")
    server.ctl("auth", "enable")
    files = {"tls_ca_cert": f"{tls}/ca.crt", "tls_cert": f"{tls}/datadog.crt", "tls_private_key": f"{tls}/datadog.key"}
    for page in f"{url}/metrics", server.page:
        eventually(lambda: collect(Etcd, prometheus_url=page, **files))
        aggregator.assert_metric("etcd.server.is_leader", 1)
    kill(server.process)


def test_openmetrics_check_gets_every_documented_metric(system):
    documented = set(re.findall(r"\| `(cfgstore\.\S+)` \| [gch]", (ROOT / "docs/monitoring.md").read_text()))
    eventually(lambda: equal({name for name, _, _ in scraped(system.servers)} ^ documented, set()))


def test_openmetrics_check_reads_urls_and_sockets(system):
    for role, settings in [
        ("member", {}),
        ("agent", {"openmetrics_endpoint": f"{system.agent.socket}/metrics"}),
        ("embedded", {"openmetrics_endpoint": f"{system.embedded.socket}/metrics"}),
    ]:
        eventually(lambda: collect(OpenMetrics, **settings))
        aggregator.assert_metric_has_tag("cfgstore.build_info", f"role:{role}")
        aggregator.assert_service_check("cfgstore.openmetrics.health", OpenMetrics.OK)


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


def test_pools_are_reported_with_busy_and_killed_workers(system):
    def reports(**values):
        collect(OpenMetrics, openmetrics_endpoint=system.agent.page)
        for name, value in values.items():
            aggregator.assert_metric(f"cfgstore.php.{name.replace('_', '.')}", value, ["pool:counted"])

    for number in range(100):
        fpm.request(fpm.COUNTED, "fail" if number < 5 else "")
    with socket.create_server(("127.0.0.1", 9003)) as gate:
        gate.settimeout(PATIENCE_SECS)
        with fpm.send(fpm.COUNTED, "block"), fpm.send(fpm.COUNTED, "block"):
            workers = [gate.accept()[0].makefile() for _ in range(2)]

            @eventually
            def _():
                collect(PhpFpm)
                aggregator.assert_metric("php_fpm.active_processes", 2, ["pool:counted"])
                aggregator.assert_service_check("php_fpm.can_ping", PhpFpm.OK)
                reports(processes=2, requests_count=100, request_errors_count=5)

            for worker in workers:
                os.kill(int(worker.readline()), signal.SIGKILL)
    eventually(lambda: reports(processes=0, requests_count=100, request_errors_count=5))
