#!/usr/bin/env python3
"""Builds what the demo needs (cfgstored, cfgctl, cfgstore.so) without optimisation, and reports progress.

usage: build-demo.py DIRECTORY
"""
import json
import os
import pathlib
import subprocess
import sys
import threading
import time

PACKAGES = ["--locked", "-p", "cfgstore-server", "-p", "cfgstore-cli", "-p", "cfgstore-php"]
OUTPUTS = {"cfgstored": "cfgstored", "cfgctl": "cfgctl", "libcfgstore_php.so": "cfgstore.so"}
# CPU seconds of the large crates on one machine, and of any other crate. Only the estimate uses them.
WEIGHTS = {
    "cfgstore-server-core": 25, "cfgstore-host": 10, "cfgstore-server-base": 3,
    "cfgstore-server": 6, "cfgstore-replica": 23, "cfgstore-cli": 12,
    "openraft": 11, "cfgstore-client": 9,
    "prost-reflect": 9, "cfgstore-proto": 8, "regex-automata": 9, "syn": 11, "bindgen": 7, "tokio": 7, "rustls": 6,
    "cfgstore-php": 7, "cfgstore-store": 6, "rustix": 6, "ring": 8, "ext-php-rs": 6, "clang-sys": 5, "nom": 5,
    "itertools": 4, "h2": 4, "sled": 4, "serde_derive": 4, "aho-corasick": 4, "libmimalloc-sys": 3,
}
OTHER_WEIGHT = 0.62
# The last crates depend on each other, so this much of the work keeps only this many cores busy.
TAIL_WEIGHT, TAIL_CORES = 45, 1.3
REPORT_SECONDS = 10


def package_name(package_id):
    """Returns the name in an id of the form `source#name@version`."""
    return package_id.rpartition("#")[2].partition("@")[0]


def weight(names):
    return sum(WEIGHTS.get(name, OTHER_WEIGHT) for name in names)


def cpu_seconds(cargo):
    """Returns the CPU time of cargo's children that have ended, and of those that still run."""
    ended = running = 0
    for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = stat.read_text(errors="replace").rpartition(")")[2].split()
        except OSError:
            continue
        if stat.parent.name == str(cargo):
            ended = sum(map(int, fields[13:15]))
        elif fields[1:2] == [str(cargo)]:
            running += sum(map(int, fields[11:15]))
    return ended / os.sysconf("SC_CLK_TCK"), running / os.sysconf("SC_CLK_TCK")


def report(cargo, crates, finished, compiled, elapsed):
    line = f"build: {len(finished)} of {len(crates)} crates after {elapsed:.0f} s"
    ended, running = cpu_seconds(cargo)
    # A few crates say too little about the speed of the machine.
    if ended and weight(compiled) >= weight(crates) / 8:
        slowness, cores = ended / weight(compiled), (ended + running) / elapsed
        left = max(0, slowness * weight(crates - finished) - running)
        tail = min(left, slowness * TAIL_WEIGHT)
        seconds = (left - tail) / cores + tail / min(cores, TAIL_CORES)
        line += f", about {round(seconds / 5) * 5} s left" if seconds >= 25 else ", almost done"
    print(line, flush=True)


def build():
    print("build: fetching dependencies", flush=True)
    tree = ["cargo", "tree", "--quiet", "--edges", "normal,build", "--prefix", "none", *PACKAGES]
    crates = {line.split()[0] for line in subprocess.check_output(tree, text=True).splitlines() if line}
    command = ["cargo", "build", "--quiet", "--profile", "demo", "--message-format", "json-render-diagnostics", *PACKAGES]
    cargo = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    finished, compiled, started = set(), set(), time.monotonic()

    def read_messages():
        for message in map(json.loads, cargo.stdout):
            if message["reason"] == "compiler-artifact" and message["target"]["kind"] != ["custom-build"]:
                name = package_name(message["package_id"])
                finished.add(name)
                if not message["fresh"]:
                    compiled.add(name)

    reader = threading.Thread(target=read_messages, daemon=True)
    reader.start()
    reader.join(REPORT_SECONDS)
    while reader.is_alive():
        report(cargo.pid, crates, finished.copy(), compiled.copy(), time.monotonic() - started)
        reader.join(REPORT_SECONDS)
    if cargo.wait() != 0:
        raise subprocess.CalledProcessError(cargo.returncode, command)
    print(f"build: finished in {time.monotonic() - started:.0f} s. This build is not optimised; use `make build` for production.")


def main(directory):
    os.chdir(pathlib.Path(__file__).resolve().parents[2])
    subprocess.run(["scripts/build/check-tools.sh"], check=True)
    if "PHP_CONFIG" in os.environ:
        os.environ.setdefault("PHP", subprocess.check_output(["scripts/find-program.sh", "php"], text=True).strip())
    build()
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", "target")) / "demo"
    for built, name in OUTPUTS.items():
        # `install` replaces the file, so a running process keeps the one it has mapped.
        subprocess.run(["install", "-D", target / built, directory / name], check=True)


if len(sys.argv) != 2:
    sys.exit(__doc__)
try:
    main(pathlib.Path(sys.argv[1]).resolve())
except subprocess.CalledProcessError as error:
    sys.exit(f"build: {error.cmd[0]} failed; see its messages above")
