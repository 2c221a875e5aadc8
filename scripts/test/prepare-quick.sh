#!/usr/bin/env bash
# Adds the C library, the Python module and Rust's quick tests to the demo's build in build/demo.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$0")/../.."
scripts/setup.sh test
scripts/find-program.sh python3 >/dev/null
scripts/build-console.sh --optional
scripts/build/build-demo.py build/demo

# Without the two programs, cargo would choose other features of the dependencies and compile them again.
CFGSTORE_PROFILE=demo scripts/build.sh build/demo server c python
targets=(-p cfgstore-server -p cfgstore-cli --lib)
while read -r crate level; do
    [[ $level = quick && -e $crate/Cargo.toml ]] || continue
    targets+=(-p "cfgstore-${crate##*/}")
    for test in "$crate"/tests/{*,*/main}.rs; do targets+=(--test "$(basename "${test%/main.rs}" .rs)"); done
done <tests/suites.txt
cargo test --locked --profile demo --no-run "${targets[@]}" --message-format=json-render-diagnostics >build/demo/test-programs.json
