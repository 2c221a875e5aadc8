#!/usr/bin/python3
"""Prints the share of a busy member's CPU time that monitoring uses (make bench-monitoring).

One per cent is below the noise between two runs, so each part is measured by itself:
- An export runs at least 100 times as often as usual, and its cost is scaled down to the usual rate.
- The counters cannot be turned off, so perf samples their functions. That misses increments which are inlined
  elsewhere. Timers and Raft read the clock too, so all readings together are an upper bound for those of the counters.
- Hosts report to three idle members. Each report then wakes a member, which costs more than on a busy one.
usage: PYTHONPATH=tests unshare --net bench.py [ROUNDS [SECONDS]]
"""
import collections
import contextlib
import http.server
import json
import re
import resource
import shutil
import socket
import statistics
import sys
import time

from foreign.monitoring import fleet
from foreign.monitoring.servers import Server, background, equal, fetch
from foreign.monitoring.system import start_member
from harness import World, environment, eventually, kill_group, run

OFTEN, OTLP = "--metrics-push-interval=100ms", "--otlp-endpoint=http://127.0.0.1:4318"
# Each export has its flags, and a function from the puts per second to its usual number per second.
EXPORTS = {
    "scrape, every 15 s": ([], lambda puts: 1 / 15),
    "DogStatsD, every 10 s": (["--dogstatsd-url=udp://127.0.0.1:8125", OFTEN], lambda puts: 1 / 10),
    "OTLP metrics, every 60 s": ([OTLP, OFTEN], lambda puts: 1 / 60),
    "span, for 1 % of the calls": ([OTLP, "--distributed-tracing-sampling-rate=1000000"], lambda puts: puts / 100),
}
SCRAPE, DOGSTATSD, METRICS, SPAN = EXPORTS
COUNTERS = re.compile(r"(core::ptr::drop_in_place)?<?cfgstore_\w+::(\w+::)*(metrics|stats|trace|traffic)::")
CLOCK = re.compile(r"clock_gettime|std::time::Instant|::Timespec")
HOSTS = 1000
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


def cpu_seconds(server):
    # This is Linux's id of the CPU clock of a process, which counts nanoseconds.
    return time.clock_gettime(~server.process.pid << 3 | 2)


@contextlib.contextmanager
def busy_member(*flags):
    member = Server(world, 1, "--listen-client-urls=http://127.0.0.1:2379", *flags).ready()
    # etcdctl makes up to 8,000 puts per second, for one minute.
    load = world.spawn("etcdctl", "check", "perf", "--load=l", env=environment(ETCDCTL_API="3"))
    eventually(lambda: equal(member["etcd_mvcc_put_total"] > 1000, True))
    yield member
    assert load.poll() is None, "the load ended early: use fewer seconds"
    kill_group(load)
    member.remove()
    shutil.rmtree(member.dir)


def measure(export, flags, seconds):
    """Returns a new member's CPU seconds, puts and exports per second."""
    def totals():
        counts[SPAN] = puts = member["etcd_mvcc_put_total"]
        return time.monotonic(), cpu_seconds(member), puts, counts[export]

    with busy_member(*flags) as member:
        before = totals()
        while time.monotonic() < before[0] + seconds:
            time.sleep(0.1)
            if export == SCRAPE:
                fetch(member.page, headers={"Accept-Encoding": "gzip"})
                counts[SCRAPE] += 1
        elapsed, *growth = (now - then for now, then in zip(totals(), before))
    return [value / elapsed for value in growth]


def profile(seconds):
    """Returns the shares of the counters and of the clock in a busy member's CPU time."""
    data = world.dir / "perf.data"
    with busy_member() as member:
        run("perf", "record", "-N", "-ecpu-clock", "-F10000", f"-o{data}", f"-p{member.process.pid}", "sleep", str(seconds))
    symbols = [line.split(maxsplit=1)[1] for line in run("perf", "script", f"-i{data}", "-Fip,sym").stdout.splitlines()]
    shares = [statistics.mean(bool(test(symbol)) for symbol in symbols) for test in (COUNTERS.match, CLOCK.search)]
    assert all(shares), "perf found no symbols"
    return shares


def cost_of_hosts():
    """Returns the CPU seconds per second that a member spends on receiving, sharing and saving reports."""
    def usage(activity):
        began, before = time.monotonic(), sum(map(cpu_seconds, members))
        activity()
        return (sum(map(cpu_seconds, members)) - before) / (time.monotonic() - began) / len(members)

    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    members = [start_member(world, number) for number in (1, 2, 3)]
    for member in members:
        member.ready()
    idle = usage(lambda: time.sleep(3))
    hosts = fleet.connect([(f"127.0.0.{number}", 2379) for number in (1, 2, 3)], HOSTS)
    # The members finish accepting the connections.
    time.sleep(1)
    reporting = usage(lambda: fleet.keep_reporting(hosts, 2))
    listed = json.loads(members[0].ctl("hosts", "--json"))["hosts"]
    equal(sum(host["state"] != "silent" for host in listed), HOSTS)
    for member in members:
        member.remove()
        shutil.rmtree(member.dir)
    return reporting - idle


def main(rounds=3, seconds=2):
    hosts_cpu = cost_of_hosts()
    print(f"the reports of {HOSTS:,} hosts: {hosts_cpu:.3%} of a core on each of three members", flush=True)
    counters, clock = profile(2 * seconds)
    background(http.server.ThreadingHTTPServer(("127.0.0.1", 4318), Collector).serve_forever)
    background(receive_dogstatsd)
    shares = collections.defaultdict(list)
    for _ in range(rounds):
        base_cpu, base_puts, _ = measure(None, [], seconds)
        print(f"without exports: {base_puts:.0f} puts/s with {base_cpu:.0%} of a core", flush=True)
        shares["counters"].append(counters)
        shares["reports, per 100 hosts"].append(hosts_cpu * 100 / HOSTS / base_cpu)
        for export, (flags, usual_rate) in EXPORTS.items():
            cpu, puts, exports = measure(export, flags, seconds)
            cost_secs = (cpu - puts * base_cpu / base_puts) / exports
            shares[export].append(cost_secs * usual_rate(base_puts) / base_cpu)
    shares["together"] = [sum(parts) for parts in zip(*shares.values())]
    shares["with all clock readings"] = [share + clock for share in shares["together"]]
    print(f"\n{'share of the CPU time':28}{'median':>9}{'lowest':>9}{'highest':>9}")
    for export, values in shares.items():
        print(f"{export:28}{statistics.median(values):9.3%}{min(values):9.3%}{max(values):9.3%}")


run("ip", "link", "set", "lo", "up")
with World() as world:
    main(*map(int, sys.argv[1:]))
