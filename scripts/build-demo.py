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
# Compile time of the large crates, as multiples of an average dependency. Only the estimate uses it.
WEIGHTS = {"cfgstore-server": 60, "cfgstore-replica": 40, "cfgstore-client": 15, "cfgstore-cli": 15, "cfgstore-php": 10}
REPORT_SECONDS = 10


def package_name(package_id):
    """Returns the name in an id of the form `source#name@version`."""
    return package_id.rpartition("#")[2].partition("@")[0]


def weight(names):
    return sum(WEIGHTS.get(name, 1) for name in names)


def report(crates, finished, compiled, elapsed):
    line = f"build: {len(finished)} of {len(crates)} crates after {elapsed:.0f} s"
    if len(crates - finished) == 1:
        line += ", compiling the last one"
    # A few crates say too little about the speed of the machine.
    elif len(compiled) >= 20:
        remaining = elapsed * weight(crates - finished) / weight(compiled)
        line += f", about {max(10, round(remaining, -1)):.0f} s left"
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
        report(crates, finished.copy(), compiled.copy(), time.monotonic() - started)
        reader.join(REPORT_SECONDS)
    if cargo.wait() != 0:
        raise subprocess.CalledProcessError(cargo.returncode, command)
    print(f"build: finished in {time.monotonic() - started:.0f} s. This build is not optimised; use `make build` for production.")


def main(directory):
    os.chdir(pathlib.Path(__file__).resolve().parent.parent)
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
