#!/usr/bin/env python3
"""Prints a cargo configuration in which the release profile has assertions and overflow checks on in our own packages only.

Dependencies keep the release settings, so cargo compiles them once for both builds. A `[profile.release]` with an exception
for `package."*"` would be shorter, but it also applies to build scripts, so everything would be compiled again.
usage: checked-profile.py >FILE; cargo build --release --config FILE
"""
import json
import subprocess

metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--locked", "--no-deps", "--format-version", "1"]))
for package in metadata["packages"]:
    print(f"[profile.release.package.{package['name']}]")
    # Our packages compile quickly this way. The tests spend most of their time in optimised dependencies.
    print("opt-level = 0\ncodegen-units = 16")
    print("debug-assertions = true\noverflow-checks = true\n")
# The test of the generated header parses only a few files, so these crates take far longer to compile than to run.
for package in ["cbindgen", "syn", "toml"]:
    print(f"[profile.release.package.{package}]\nopt-level = 0\n")
