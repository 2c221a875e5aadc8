#!/usr/bin/env bash
# The quick check for contributors: formatting, lints, and the unit tests of the crates that changed.
# usage: check.sh [COMMIT]    compares the work tree with COMMIT (default: HEAD)
set -euo pipefail
cd "$(dirname "$0")/../.."
changed=$(git diff --no-renames --name-only "${1:-HEAD}" -- && git ls-files --others --exclude-standard)

echo "check: formatting"
cargo fmt --all --check
# Every command selects the whole workspace. With `-p`, cargo would enable other features of the dependencies for each
# crate and compile them again.
echo "check: lints"
cargo clippy --locked --workspace --all-targets -- -D warnings

sources=()
for manifest in $(git ls-files --cached --others --exclude-standard '*/Cargo.toml'); do
    if [ -d "${manifest%Cargo.toml}src" ] && grep -qE "^(${manifest%Cargo.toml}|Cargo\.(toml|lock)$)" <<<"$changed"; then
        sources+=("${manifest%Cargo.toml}src")
    fi
done
if [ ${#sources[@]} -eq 0 ]; then
    echo "check: passed in $SECONDS s. No crate differs from ${1:-HEAD}, so no tests ran; try \`make check BASE=HEAD~1\`."
    exit 0
fi

# Simulated clusters take minutes, so the long runs need a change of the code that they simulate.
simulation=core/replica/src/lib.rs::simulation
left_out=(--deselect="$simulation"::{runs,scenarios})
if grep -qE '^core/(replica|store)/' <<<"$changed"; then
    # These two test the simulation itself.
    left_out=(--deselect="$simulation"::runs::{a_seed_repeats_a_run_exactly,injected_client_bugs_are_found})
    [[ " ${sources[*]} " == *" core/replica/src "* ]] || sources+=("$simulation")
fi

echo "check: unit tests of ${sources[*]}"
export CFGSTORE_BUILD_DIR=${CARGO_TARGET_DIR:-target}/debug
cargo test --locked --workspace --lib --bins --no-run --message-format=json-render-diagnostics >"$CFGSTORE_BUILD_DIR/test-programs.json"
# Only `make test-full` runs real clusters. The status 5 means that these crates have no unit tests.
tests/run -q -n auto "${sources[@]}" "${left_out[@]}" -k 'not cluster_tests' || [ $? -eq 5 ]
echo "check: passed in $SECONDS s"
