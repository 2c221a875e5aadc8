#!/usr/bin/env python3
"""Runs the test programs of one package from a build of the whole workspace.

`cargo test -p` would choose other features of the dependencies, and compile many of them again.
usage: test-package.py [--jobs N] [--except] PACKAGE [[--without] TARGET…] [-- ARGUMENT…]
  --jobs N                 run N programs at a time, and print the output of each when it ends
  --except                 run the tests of all other packages
  --without                run all targets except these
  CFGSTORE_TEST_PROGRAMS   a file with the output of `cargo test --message-format=json`; if unset, this script runs cargo, which
                           waits for every other cargo in the same target folder
"""
import json
import os
import subprocess
import sys
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor

command = ["cargo", "test", "--locked", "--workspace", "--no-run", "--message-format=json"]


def name_of(manifest):
    with open(manifest, "rb") as file:
        return tomllib.load(file)["package"]["name"]


def messages():
    if listing := os.environ.get("CFGSTORE_TEST_PROGRAMS"):
        with open(listing) as file:
            return file.read()
    build = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    if build.returncode != 0:
        sys.exit(build.returncode)
    return build.stdout


def run(test):
    """Runs one test program, and returns whether it passed."""
    manifest, target, program = test
    title = f"     Running {target} of {name_of(manifest)}"
    call = {"args": [program, *arguments], "cwd": os.path.dirname(manifest)}
    if jobs == 1:
        print(title, flush=True)
        return subprocess.call(**call) == 0
    # A pipe would stay open for as long as any server that the test started.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        status = subprocess.call(**call, stdout=output, stderr=output)
        output.seek(0)
        print(f"{title}\n{output.read()}", end="", flush=True)
    return status == 0


words = sys.argv[1:]
jobs, words = (int(words[1]), words[2:]) if words[:1] == ["--jobs"] else (1, words)
all_but = words[:1] == ["--except"]
words = words[1:] if all_but else words
arguments = words[words.index("--") + 1 :] if "--" in words else []
package, *targets = words[: words.index("--")] if "--" in words else words
without = targets[:1] == ["--without"]
targets = targets[1:] if without else targets
# A binary and an integration test of one package may have the same name.
chosen = []
for line in messages().splitlines():
    message = json.loads(line)
    is_program = message["reason"] == "compiler-artifact" and message["profile"]["test"] and message["executable"]
    # Benchmarks are only compiled, and linted, with the tests.
    if is_program and message["target"]["kind"] != ["bench"]:
        if (name_of(message["manifest_path"]) == package) != all_but:
            chosen.append((message["manifest_path"], message["target"]["name"], message["executable"]))
missing = [target for target in targets if target not in {target for _, target, _ in chosen}]
if missing or not chosen:
    sys.exit(f"test-package: {package} has no test programs {missing or ''}".rstrip())
chosen = [test for test in chosen if not targets or (test[1] in targets) != without]
# Large programs tend to run longest, so they start first.
chosen.sort(key=lambda test: os.path.getsize(test[2]), reverse=True)
with ThreadPoolExecutor(jobs) as pool:
    failed = [target for (_, target, _), passed in zip(chosen, pool.map(run, chosen)) if not passed]
if failed:
    sys.exit(f"test-package: failed: {', '.join(failed)}")
