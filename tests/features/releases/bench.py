#!/usr/bin/python3
"""Measures how long a harmful release lasts under php-fpm, at 100 requests a second and a share of 10 %.

usage: bench.py [ROUNDS]
"""

import statistics
import sys
import time

import harness
from features.releases import shop

ROUNDS = int(sys.argv[1]) if len(sys.argv) > 1 else 7


def once(hosts, pools, mode, cluster=None):
    """Returns the seconds until all hosts show the withdrawal, and the number of failed requests."""
    release, leader = shop.Release(hosts[0], mode), cluster and shop.leader_of(cluster)
    with shop.Traffic(pools) as traffic:
        began = time.monotonic()
        release.start("10%")
        if leader:
            leader.kill()
        while True:
            try:
                if (status := release.call("status"))["state"] == "WITHDRAWN":
                    break
            except AssertionError:
                pass
            assert time.monotonic() < began + harness.PATIENCE_SECS, "the release was not withdrawn"
            time.sleep(0.05)
        shop.wait_until_shown(hosts, status["revision"])
        took = time.monotonic() - began
    if leader:
        leader.start()
    return took, traffic.pages.count(None)


def row(what, target_secs, measure):
    times, failures = zip(*(measure() for _ in range(ROUNDS)))
    median = statistics.median(times)
    verdict = "" if target_secs is None else f"at most {target_secs} s: {'met' if median <= target_secs else 'MISSED'}"
    print(f"{what:44}{median:8.2f}{max(times):9.2f}{statistics.median(failures):9.0f}  {verdict}", flush=True)


def hang(world, host):
    pool = shop.Pool(world, host, workers=16)
    try:
        return once([host], [pool], "hang")
    finally:
        harness.kill_group(pool.process)


def main():
    print(f"{f'seconds, in {ROUNDS} rounds':44}{'median':>8}{'longest':>9}{'failed':>9}")
    with harness.World() as world:
        host = world.store()
        host.ctl("put", "/shop/mode", '"good"')
        row("one host, hang with a limit of 1 s", None, lambda: hang(world, host))
        pool = shop.Pool(world, host)
        for mode in "throw", "crash":
            row(f"one host, {mode}", 3, lambda mode=mode: once([host], [pool], mode))
    with harness.World() as world:
        cluster, agents, pools = shop.fleet(world, 10)
        for mode in "throw", "crash":
            row(f"ten hosts, {mode}", 5, lambda mode=mode: once(agents, pools, mode))
            what = f"ten hosts, {mode}, the leader is killed"
            row(what, 15, lambda mode=mode: once(agents, pools, mode, cluster))


main()
