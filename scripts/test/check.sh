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

packages=()
for manifest in $(git ls-files --cached --others --exclude-standard '*/Cargo.toml'); do
    if [ -e "$manifest" ] && grep -qE "^(${manifest%Cargo.toml}|Cargo\.(toml|lock)$)" <<<"$changed"; then
        packages+=("$(sed -n '0,/^name = /s/^name = "\(.*\)"/\1/p' "$manifest")")
    fi
done
if [ ${#packages[@]} -eq 0 ]; then
    echo "check: passed in $SECONDS s. No crate differs from ${1:-HEAD}, so no tests ran; try \`make check BASE=HEAD~1\`."
    exit 0
fi

echo "check: unit tests of ${packages[*]}"
export CFGSTORE_TEST_PROGRAMS=${CARGO_TARGET_DIR:-$PWD/target}/unit-tests.json
cargo test --locked --workspace --lib --bins --no-run --message-format=json-render-diagnostics >"$CFGSTORE_TEST_PROGRAMS"
for package in "${packages[@]}"; do
    # A crate that disables unit tests has no test program.
    grep -q "#$package@.*\"test\":true},\"features\"" "$CFGSTORE_TEST_PROGRAMS" || continue
    # Simulated and real clusters take minutes, so only `make test` runs them.
    scripts/test-package.py "$package" -- --quiet --skip simulation::runs --skip simulation::scenarios --skip cluster_tests::
done
echo "check: passed in $SECONDS s"
