#!/usr/bin/python3
"""Measures get, put, watch and lock from PHP beside the newest etcd, with one server and with three members.

Both sync every write. PHP reaches etcd as its PHP clients do, with JSON over a kept curl connection.
$TMPDIR must be on a real disk.

usage: bench_etcd.py [one] [three]
"""

import json
import sys
from pathlib import Path
from statistics import median

import harness
from harness import eventually, free_port, run

CALLS = Path(__file__).with_name("calls_beside_etcd.php")
RUNS = 3
TARGETS = {
    "one": {"put": 0.55, "put to watcher": 0.55, "lock and release": 0.5},
    "three": {"put": 0.7, "put to watcher": 0.6, "lock and release": 0.6},
}


def loopback_url():
    return f"http://127.0.0.1:{free_port()}"


def leads(url):
    try:
        status = harness.request("POST", f"{url}/v3/maintenance/status", {}).json()
    except OSError:
        return False
    return "leader" in status and status["leader"] == status["header"]["member_id"]


def start_members(world, program, count):
    """Starts a cluster of etcd or cfgstored, which take the same flags. Returns its URLs, with the leader last."""
    peers = {f"member{next(world.numbers)}": loopback_url() for _ in range(count)}
    cluster = ",".join(f"{name}={peer}" for name, peer in peers.items())

    urls = []
    for name, peer in peers.items():
        url = loopback_url()
        flags = ["--name", name, "--data-dir", world.dir / name, "--initial-cluster", cluster]
        flags += ["--listen-client-urls", url, "--advertise-client-urls", url]
        flags += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        # The scheduler shares the processors among sessions, and the server that PHP starts has its own too.
        world.spawn(program, *flags, start_new_session=True, process_group=None)
        urls.append(url)

    eventually(lambda: any(map(leads, urls)), "a leader")
    return sorted(urls, key=leads)


def measure(etcd, size):
    """Returns the median microseconds of each call in cfgstore and in etcd."""
    with harness.World() as world:
        settings = [
            "extension=curl",
            "extension=posix",
            f"extension={harness.BUILD}/cfgstore.so",
            f"cfgstore.cfgstored={harness.BUILD}/cfgstored",
            f"cfgstore.data_dir={world.dir}/host",
        ]
        # With three members, PHP's first endpoint is a follower, as for two hosts of three.
        etcd_url = start_members(world, etcd, 3 if size == "three" else 1)[0]
        if size == "three":
            members = start_members(world, harness.BUILD / "cfgstored", 3)
            settings.append(f'cfgstore.endpoints="{",".join(members)}"')

        options = [f"-d{setting}" for setting in settings]
        return json.loads(run("php", "-n", *options, CALLS, etcd_url).stdout)


def report(size, runs):
    print(f"  {size + ' of each, µs':<20}{'cfgstore':>10}{'etcd':>10}{'ratio':>8}")
    for call in runs[0]:
        times = [found[call] for found in runs]
        ours = median(time["cfgstore"] for time in times)
        theirs = median(time["etcd"] for time in times)
        ratio = median(time["cfgstore"] / time["etcd"] for time in times)

        limit = TARGETS[size].get(call)
        verdict = "" if limit is None else f"  (target {limit}: {'met' if ratio <= limit else 'MISSED'})"
        print(f"  {call:<20}{ours:>10,.1f}{theirs:>10,.1f}{ratio:>8.3f}{verdict}", flush=True)


if __name__ == "__main__":
    etcd = run(harness.ROOT / "scripts/fetch/etcd.sh", timeout=None).stdout.strip()
    for size in sys.argv[1:] or TARGETS:
        report(size, [measure(etcd, size) for _ in range(RUNS)])
