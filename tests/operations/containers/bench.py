"""Measures what the entrypoint adds to the start and the stop of a container, with three members and 1,000 keys.

usage: python3 -m operations.containers.bench [ROUNDS]
"""

import base64
import json
import os
import signal
import statistics
import subprocess
import sys
import time

import harness
from operations.join.joining import three_members

from operations.containers.containers import ENTRYPOINT, Container, folder
from operations.containers.deployment import SECRET, Shop

ROUNDS = int(sys.argv[1]) if len(sys.argv) > 1 else 21
TARGET_MS = 500
APPLICATION = "sh", "-c", 'trap "exit 0" TERM; echo "ready $DB_PASSWORD"; read line'


def fill(member):
    def put(number):
        entry = {"key": f"/shop/settings/{number}", "value": json.dumps(f"{number:098}")}
        return {"request_put": {name: base64.b64encode(text.encode()).decode() for name, text in entry.items()}}

    for first in range(0, 1_000, 100):
        member.call("kv/txn", {"success": [put(first + number) for number in range(100)]})


def once(shop, wrapper, volume):
    """Returns the milliseconds until the application's first line, and from SIGTERM until the container has ended."""
    pipes, began = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}, time.monotonic()
    container = Container(shop.world, *wrapper, *APPLICATION, env=shop.env, volume=volume, text=True, **pipes)
    line, started = container.process.stdout.readline(), time.monotonic()
    assert line == f"ready {SECRET if wrapper == ENTRYPOINT else ''}\n", container.log()
    # The shell would postpone its trap if the signal came just before it reads.
    time.sleep(0.1)
    pid, signalled = container.pid, time.monotonic()
    os.kill(pid, signal.SIGTERM)
    # With a timeout, Python would poll.
    assert container.process.wait() == 0, container.log()
    return 1_000 * (started - began), 1_000 * (time.monotonic() - signalled)


def main():
    if os.geteuid():
        sys.exit("run this as root, because it creates namespaces")
    with harness.World() as world:
        member = three_members(world)[0]
        shop, volume = Shop(world, member), folder(world)
        fill(member)
        cases = {
            "the application alone": lambda: once(shop, (), volume),
            "tini": lambda: once(shop, ("tini", "--"), volume),
            "entrypoint, first start": lambda: once(shop, ENTRYPOINT, folder(world)),
            "entrypoint, with its volume": lambda: once(shop, ENTRYPOINT, volume),
        }
        # The first round fills the volume and the caches.
        rounds = [{name: case() for name, case in cases.items()} for _ in range(ROUNDS + 1)][1:]
    print(f"{f'ms, in {ROUNDS} rounds':28}" + "".join(f"{it:>8}{'added':>8}{'longest':>8}" for it in ("start", "stop")))
    for name in cases:
        cells = []
        for phase in 0, 1:
            own, alone = ([it[case][phase] for it in rounds] for case in (name, "the application alone"))
            cells += statistics.median(own), statistics.median(own) - statistics.median(alone), max(own)
        verdict = f"  at most {TARGET_MS} added: {'met' if max(cells[1::3]) <= TARGET_MS else 'MISSED'}"
        print(f"{name:28}" + "".join(f"{it:z8.0f}" for it in cells) + verdict * name.startswith("entrypoint"))


main()
