#!/usr/bin/env python3
"""Measures reads in C and Python beside a dictionary look-up and Redis. Usage: bench.py BUILD_DIRECTORY

Each number is the median of 21 batches. Local reads are measured in CPU time, and requests in elapsed time.
Redis is used through a bare socket, which is faster than a client library. Exits with 1 if a target is missed.
"""

import contextlib
import copy
import json
import pathlib
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import timeit

BUILD = pathlib.Path(sys.argv[1]).resolve()
sys.path.insert(0, str(BUILD / "python"))
import cfgstore  # noqa: E402

DOCUMENT = {f"setting_{n}": [n, f"value {n}", True, n / 4][n % 4] for n in range(100)}
NESTED = {f"section_{n}": dict(list(DOCUMENT.items())[:10]) for n in range(10)}
missed = []


def report(name, cost_ns, target_ns=None):
    verdict = ""
    if target_ns:
        verdict = f"   target {target_ns:,.0f}: {'met' if cost_ns <= target_ns else 'MISSED'}"
        if cost_ns > target_ns:
            missed.append(name)
    print(f"  {name:<52}{cost_ns:>10,.0f} ns{verdict}", flush=True)


def start(stack, command, ready):
    """Starts a server, and waits until it prints a line that contains `ready`."""
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    stack.enter_context(process)
    stack.callback(process.terminate)
    if not any(ready in line for line in process.stdout):
        sys.exit(f"{command[0]} did not start")


def measure_c(directory, address, port):
    print("C")
    source, program = pathlib.Path(__file__).with_name("reads.c"), directory / "reads"
    library = [f"-I{BUILD}", f"-L{BUILD}", f"-Wl,-rpath,{BUILD}", "-lcfgstore"]
    subprocess.run(["cc", "-O2", "-Wall", "-o", program, source, *library], check=True)
    for line in subprocess.check_output([program, address, str(port)], text=True).splitlines():
        cost, name = line.split(" ", 1)
        report(name, float(cost), 100 if name.startswith("cfgstore") else None)


def measure_python(**names):
    print("Python")
    names.update(document=DOCUMENT, nested=NESTED, copy=copy, json=json, document_json=json.dumps(DOCUMENT))

    def measure(statement, target_ns=None, count=20_000, clock=time.thread_time):
        seconds = statistics.median(timeit.repeat(statement, timer=clock, repeat=21, number=count, globals=names))
        report(statement, seconds / count * 1e9, target_ns)
        return seconds / count * 1e9

    measure("document['setting_1']")
    for read in ["has('scalar')", "get_bytes('scalar')", "get('scalar')", "get('absent', None)"]:
        measure("config." + read, 300)
    measure("config.get('document', frozen=True)", 300)
    # A mutable document costs one look-up and one copy.
    measure("config.get('document')", 300 + measure("document.copy()"))
    measure("copy.deepcopy(document)", count=100)
    measure("json.loads(document_json)", count=500)
    measure("config.get('nested')", measure("copy.deepcopy(nested)", count=100))
    measure("linearizable.get('scalar')", count=100, clock=time.perf_counter)
    measure(r"redis.send(b'GET scalar\r\n'); redis.recv(64)", count=100, clock=time.perf_counter)


def main(stack):
    directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
    store = directory / "store"
    stack.callback(lambda: shutil.rmtree((store / "mirror").resolve(), ignore_errors=True))
    start(stack, [BUILD / "cfgstored", f"--data-dir={store}", "--listen-client-urls=http://127.0.0.1:0"], "socket=")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    start(stack, ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", "", "--dir", directory], "Ready")
    redis = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
    redis.send(b"SET scalar 12345\r\n")
    redis.recv(64)

    address = f"unix://{store}/cfgstore.sock"
    config = stack.enter_context(cfgstore.open(address, prefix="/bench/"))
    linearizable = stack.enter_context(cfgstore.open(address, prefix="/bench/", linearizable=True))
    config.transaction().put("scalar", 12345).put("document", DOCUMENT).put("nested", NESTED).commit()
    for batch in range(10):
        transaction = config.transaction()
        for n in range(100):
            transaction.put(f"other/{batch}/{n}", n)
        transaction.commit()
    measure_c(directory, address, port)
    measure_python(config=config, linearizable=linearizable, redis=redis)


with contextlib.ExitStack() as cleanup:
    main(cleanup)
sys.exit(bool(missed))
