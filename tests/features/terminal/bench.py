#!/usr/bin/python3
"""Measures `cfgctl search` and `ls` on a temporary store, and what searches cost another client.

Each time includes the start of cfgctl. The other client uses the JSON gateway on a connection that stays open.
"""

import argparse
import base64
import http.client
import json
import os
import random
import statistics
import subprocess
import threading
import time
from collections.abc import Callable

import harness

VALUE_BYTES = 1024
TXN_KEYS = 128
ABSENT = "db-absent.example"


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Gateway:
    def __init__(self, port: int) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", port)

    def call(self, path: str, request: object) -> None:
        self.connection.request("POST", f"/v3/kv/{path}", json.dumps(request).encode())
        response = self.connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise RuntimeError(f"{path}: {body!r}")


def document(numbers: random.Random) -> str:
    """Returns about 1 KiB of JSON as PHP writes it, with many texts that begin like the absent one."""
    members: dict[str, object] = {"timeout": numbers.randrange(60)}
    for index in range(VALUE_BYTES // 100):
        host = f"db-{numbers.getrandbits(32):08x}.example"
        members[f"server{index}"] = {"host": host, "url": f"https://{host}/api/v1", "port": 5432}
    return json.dumps(members, separators=(",", ":")).replace("/", "\\/").ljust(VALUE_BYTES)


def load(gateway: Gateway, count: int) -> None:
    numbers = random.Random(1)
    for first in range(0, count, TXN_KEYS):
        keys = (f"/bench/app{index // 1000:03}/key{index:06}" for index in range(first, min(first + TXN_KEYS, count)))
        puts = [{"request_put": {"key": encoded(key), "value": encoded(document(numbers))}} for key in keys]
        gateway.call("txn", {"success": puts})


def times_ms(work: Callable[[], object], runs: int, pause_secs: float = 0) -> list[float]:
    times = []
    for _ in range(runs):
        began = time.perf_counter()
        work()
        times.append((time.perf_counter() - began) * 1000)
        time.sleep(pause_secs)
    return times


def run(line: str, code: int = 0) -> None:
    done = subprocess.run(line, shell=True, capture_output=True, check=False)
    if done.returncode != code:
        raise RuntimeError(f"{line} exited with {done.returncode}: {done.stderr!r}")


def median_ms(line: str, runs: int, code: int = 0) -> float:
    return statistics.median(times_ms(lambda: run(line, code), runs))


def measure_commands(count: int, runs: int) -> None:
    print(f"{'command':<42} {'median':>10} {'get | grep':>12} {'ratio':>7}")
    for text, options, code in [
        (ABSENT, "", 1),
        ("timeout", "", 0),
        ("timeout", " --limit 0", 0),
        (f"key{count - 1:06}", "", 0),
    ]:
        own = median_ms(f"cfgctl search {text}{options}", runs, code)
        peer = median_ms(f"cfgctl --timeout 600 get --prefix '' | grep -ciF {text}", runs, code)
        print(f"{'search ' + text + options:<42} {own:>7.1f} ms {peer:>9.1f} ms {own / peer:>7.3f}")
    for command in ["ls /", "ls -l /bench", "ls -l /bench/app000", "tree"]:
        print(f"{command:<42} {median_ms('cfgctl ' + command, runs):>7.1f} ms")


def measure_other_client(gateway: Gateway, searchers: int, calls: int) -> None:
    is_done = threading.Event()

    def search() -> None:
        while not is_done.is_set():
            run(f"cfgctl --timeout 600 search {ABSENT}", 1)

    threads = [threading.Thread(target=search) for _ in range(searchers)]
    for thread in threads:
        thread.start()
    try:
        key = {"key": encoded("/other")}
        puts = times_ms(lambda: gateway.call("put", key | {"value": encoded("1")}), calls, 0.002)
        gets = times_ms(lambda: gateway.call("range", key), calls, 0.002)
    finally:
        is_done.set()
        for thread in threads:
            thread.join()
    figures = [
        f"{name} median {statistics.median(times):.2f} ms, p99 {statistics.quantiles(times, n=100)[-1]:.2f} ms"
        for name, times in [("get", gets), ("put", puts)]
    ]
    print(f"another client, with {searchers} searching: {'; '.join(figures)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--runs", type=int, default=7)
    arguments = parser.parse_args()
    with harness.World() as world:
        port = harness.free_port()
        host = world.store("--listen-client-urls", f"http://127.0.0.1:{port}")
        os.environ.update(PATH=f"{harness.BUILD}:{os.environ['PATH']}", CFGSTORE_ENDPOINTS=host.url)
        load(Gateway(port), arguments.keys)
        print(f"{arguments.keys} keys of {VALUE_BYTES} bytes, {arguments.runs} runs, {os.cpu_count()} cores")
        measure_commands(arguments.keys, arguments.runs)
        for searchers in (0, 1, 4):
            measure_other_client(Gateway(port), searchers, 100 * arguments.runs)


if __name__ == "__main__":
    main()
