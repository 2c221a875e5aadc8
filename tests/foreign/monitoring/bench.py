#!/usr/bin/env python3
"""Prints the share of a busy member's CPU time that scraping, DogStatsD and OTLP use (make bench-monitoring).

One per cent is below the noise between two runs. Each export therefore runs at least 100 times as often as
usual, and its cost is scaled down to the usual rate. The counters themselves cannot be turned off and are not measured.
usage: unshare --net --mount bench.py [ROUNDS [SECONDS]]
"""
import collections
import http.server
import shutil
import socket
import statistics
import sys
import time

from harness import Server, background, equal, eventually, fetch, kill, session, spawn

OFTEN, OTLP = "--metrics-push-interval=100ms", "--otlp-endpoint=http://127.0.0.1:4318"
# Each export has its flags, and a function from the puts per second to its usual number per second.
EXPORTS = {
    "scrape, every 15 s": ([], lambda puts: 1 / 15),
    "DogStatsD, every 10 s": (["--dogstatsd-url=udp://127.0.0.1:8125", OFTEN], lambda puts: 1 / 10),
    "OTLP metrics, every 60 s": ([OTLP, OFTEN], lambda puts: 1 / 60),
    "span, for 1 % of the calls": ([OTLP, "--distributed-tracing-sampling-rate=1000000"], lambda puts: puts / 100),
}
SCRAPE, DOGSTATSD, METRICS, SPAN = EXPORTS
counts = collections.Counter()


class Collector(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        counts[METRICS] += self.path == "/v1/metrics"
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


def receive_dogstatsd():
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 8125))
    while True:
        datagram = server.recv(65536)
        counts[DOGSTATSD] += b"cfgstore.build_info" in datagram


def measure(export, flags, seconds):
    """Returns a new member's CPU seconds, puts and exports per second."""
    def totals():
        counts[SPAN] = puts = member["etcd_mvcc_put_total"]
        # This is Linux's id of the CPU clock of a process, which counts nanoseconds.
        return time.monotonic(), time.clock_gettime(~member.process.pid << 3 | 2), puts, counts[export]

    member = Server(1, "--listen-client-urls=http://127.0.0.1:2379", *flags).ready()
    # etcdctl makes up to 8,000 puts per second, for one minute.
    load = spawn("load", "etcdctl", "check", "perf", "--load=l", ETCDCTL_API="3")
    eventually(lambda: equal(member["etcd_mvcc_put_total"] > 1000, True))
    before = totals()
    while time.monotonic() < before[0] + seconds:
        time.sleep(0.1)
        if export == SCRAPE:
            fetch(member.page, headers={"Accept-Encoding": "gzip"})
            counts[SCRAPE] += 1
    elapsed, *growth = (now - then for now, then in zip(totals(), before))
    assert load.poll() is None, "the load ended early: use fewer seconds"
    kill(load)
    kill(member.process)
    shutil.rmtree(member.dir)
    return [value / elapsed for value in growth]


def main(rounds=5, seconds=10):
    background(http.server.ThreadingHTTPServer(("127.0.0.1", 4318), Collector).serve_forever)
    background(receive_dogstatsd)
    shares = collections.defaultdict(list)
    for _ in range(rounds):
        base_cpu, base_puts, _ = measure(None, [], seconds)
        print(f"without exports: {base_puts:.0f} puts/s with {base_cpu:.0%} of a core", flush=True)
        for export, (flags, usual_rate) in EXPORTS.items():
            cpu, puts, exports = measure(export, flags, seconds)
            cost_secs = (cpu - puts * base_cpu / base_puts) / exports
            shares[export].append(cost_secs * usual_rate(base_puts) / base_cpu)
    shares["together"] = [sum(parts) for parts in zip(*shares.values())]
    print(f"\n{'share of the CPU time':28}{'median':>9}{'lowest':>9}{'highest':>9}")
    for export, values in shares.items():
        print(f"{export:28}{statistics.median(values):9.3%}{min(values):9.3%}{max(values):9.3%}")


with session():
    main(*map(int, sys.argv[1:]))
