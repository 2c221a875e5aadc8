#!/usr/bin/env python3
"""Measures reads in C and Python beside a dictionary look-up and Redis. Usage: bench.py BUILD_DIRECTORY

Each number is the median of 41 rounds, and each target is a ratio to a peer in the same rounds.
Local reads are measured in CPU time, and requests in elapsed time.
Redis is used through a bare socket, which is faster than a client library.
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


def report(costs, targets):
    """`costs` has the nanoseconds of each round by name, and `targets` the peer and the highest ratio."""
    for name, rounds in costs.items():
        verdict = ""
        if name in targets:
            peer, limit = targets[name]
            ratio = statistics.median(own / theirs for own, theirs in zip(rounds, costs[peer]))
            verdict = f"{ratio:>7.2f} × {peer}, target {limit}: {'met' if ratio <= limit else 'MISSED'}"
        print(f"  {name:<52}{statistics.median(rounds):>10,.0f} ns{verdict}", flush=True)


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
    lines = subprocess.check_output([program, address, str(port)], text=True).splitlines()
    costs = {name: list(map(float, rounds.split())) for name, rounds in (line.split("\t") for line in lines)}
    report(costs, {"cfgstore_view_get": ("hsearch", 2), "cfgstore_get, item and free": ("hsearch", 7)})


def measure_python(**names):
    print("Python")
    names.update(document=DOCUMENT, nested=NESTED, copy=copy, json=json, document_json=json.dumps(DOCUMENT))
    look_up, flat_copy, deep_copy = "document['setting_1']", "document.copy()", "copy.deepcopy(nested)"
    targets = {
        "view['scalar']": (look_up, 2.5),
        "view['document.setting_0']": (look_up, 2.5),
        "view.get('scalar')": (look_up, 2.5),
        "config['scalar']": (look_up, 2.5),
        "config.get('scalar')": (look_up, 2.5),
        "config.get_int('document.setting_0')": (look_up, 2.5),
        "config.get('absent', None)": (look_up, 2.5),
        # Nothing else reads these two names.
        "config.has('other/0/0')": (look_up, 2.5),
        "config.has('document.setting_99')": (look_up, 2.5),
        "layered.get('scalar')": ("config.get('scalar')", 1.2),
        "config.get_bytes('scalar')": (look_up, 7),
        "config.get('document', frozen=True)": (look_up, 5),
        # A mutable document costs one look-up and one copy.
        "config.get('document')": (flat_copy, 2.5),
        "config.get('nested')": (deep_copy, 0.1),
    }
    requests = ["linearizable.get('scalar')", r"redis.send(b'GET scalar\r\n'); redis.recv(64)"]
    slow = [deep_copy, "json.loads(document_json)", "config.get('nested')", *requests]
    timers = {
        statement: timeit.Timer(
            statement, timer=time.perf_counter if statement in requests else time.thread_time, globals=names
        )
        for statement in [look_up, *targets, flat_copy, "config.view()", *slow]
    }
    costs = {statement: [] for statement in timers}
    # Each round measures every statement, so that a change in the machine's speed affects all alike.
    for _ in range(41):
        for statement, timer in timers.items():
            count = 100 if statement in slow else 20_000
            costs[statement].append(timer.timeit(count) / count * 1e9)
    report(costs, targets)


def measure_flags(config):
    from openfeature.contrib.tools.flagd.core import FlagdCore
    from openfeature.evaluation_context import EvaluationContext

    print("Flags in Python")
    rule = {"if": [{"==": [{"var": "country"}, "DE"]}, {"fractional": [["on", 90], ["off", 10]]}, "off"]}
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off", "targeting": rule}
    config.put("flags/checkout", flag)
    flagd, user = FlagdCore(), {"targetingKey": "user-1", "country": "DE"}
    flagd.set_flags({"flags": {"checkout": flag}})
    context = EvaluationContext("user-1", {"country": "DE"})
    calls = {
        "flagd's evaluator": lambda: flagd.resolve_boolean_value("checkout", False, context).value,
        "config.flag('checkout', False, user)": lambda: config.flag("checkout", False, user),
    }
    costs = {name: [] for name in calls}
    for _ in range(41):
        for name, call in calls.items():
            assert call()
            costs[name].append(timeit.timeit(call, timer=time.thread_time, number=1000) / 1000 * 1e9)
    report(costs, {"config.flag('checkout', False, user)": ("flagd's evaluator", 1)})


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
    layered = stack.enter_context(cfgstore.open(address, layers=["/prod/", "/stage/", "/bench/"]))
    config.put("small", {"host": "db1", "port": 15432})
    config.transaction().put("scalar", 12345).put("document", DOCUMENT).put("nested", NESTED).commit()
    for batch in range(10):
        transaction = config.transaction()
        for n in range(100):
            transaction.put(f"other/{batch}/{n}", n)
        transaction.commit()
    measure_c(directory, address, port)
    measure_python(config=config, view=config.view(), layered=layered, linearizable=linearizable, redis=redis)
    measure_flags(config)


with contextlib.ExitStack() as cleanup:
    main(cleanup)
