#!/usr/bin/env python3
"""Runs the test programs of one package from a build of the whole workspace.

`cargo test -p` would choose other features of the dependencies, and compile many of them again.
Without root, it leaves out the tests in tests/needs-root.txt.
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

import needs_root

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


def tests_of(program, *filters):
    listing = subprocess.check_output([program, "--list", *filters], text=True)
    return [line.removesuffix(": test") for line in listing.splitlines() if line.endswith(": test")]


def source_of(message):
    return os.path.relpath(os.path.realpath(message["target"]["src_path"]), needs_root.ROOT)


def run(test):
    """Runs one test program, and returns whether it passed."""
    manifest, target, program, source = test
    selection = []
    if source in needs_root.entries():
        tests, wanted = tests_of(program), tests_of(program, *arguments)
        possible = needs_root.select(source, tests, wanted)
        if possible != wanted:
            # Without --exact, --skip would also drop every test whose name contains that of a listed one.
            skipped = [f"--skip={name}" for name in tests if name not in possible]
            selection = [*skipped, *possible, *([] if "--exact" in arguments else ["--exact"])]
    title = f"     Running {target} of {name_of(manifest)}"
    call = {"args": [program, *arguments, *selection], "cwd": os.path.dirname(manifest)}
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
chosen, programs = [], []
for line in messages().splitlines():
    message = json.loads(line)
    is_program = message["reason"] == "compiler-artifact" and message["profile"]["test"] and message["executable"]
    # Benchmarks are only compiled, and linted, with the tests.
    if is_program and message["target"]["kind"] != ["bench"]:
        programs.append(message)
        if (name_of(message["manifest_path"]) == package) != all_but:
            chosen.append((message["manifest_path"], message["target"]["name"], message["executable"], source_of(message)))
# `make check` builds only unit tests, so its listing cannot show that an entry is stale.
if any(message["target"]["kind"] == ["test"] for message in programs):
    if stale := {source for source in needs_root.entries() if source.endswith(".rs")} - set(map(source_of, programs)):
        sys.exit(f"FAIL {needs_root.LIST} names {', '.join(stale)}, which is not the main file of a test program")
missing = [target for target in targets if target not in {target for _, target, *_ in chosen}]
if missing or not chosen:
    sys.exit(f"test-package: {package} has no test programs {missing or ''}".rstrip())
chosen = [test for test in chosen if not targets or (test[1] in targets) != without]
# Programs with many tests tend to run longest, so they start first.
chosen.sort(key=lambda test: len(tests_of(test[2])), reverse=True)
with ThreadPoolExecutor(jobs) as pool:
    failed = [target for (_, target, *_), passed in zip(chosen, pool.map(run, chosen)) if not passed]
if failed:
    hint = f". If a test lacks only root's permissions, add it to {needs_root.LIST}." if os.geteuid() else ""
    sys.exit(f"test-package: failed: {', '.join(failed)}{hint}")
