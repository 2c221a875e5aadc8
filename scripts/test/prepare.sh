#!/usr/bin/env bash
# Builds the programs in build/test and all of Rust's tests, and installs what the named tests need (default: all).
# usage: prepare.sh [PYTEST-ARGUMENT…]
set -euo pipefail
root=$(realpath "$(dirname "$0")/../..")
"$root/scripts/setup.sh" test
read -ra needs < <(python3 "$root/tests/harness/suites.py" "$@")
cd "$root"
scripts/setup.sh console test "${needs[@]}"
mkdir -p build/test
# Some tests run cargo with this PATH, and ext-php-rs compiles again whenever it changes.
PATH=$PATH:/usr/sbin:/sbin

# The compiler uses the time in which these downloads wait for the network.
scripts/fetch/foreign.sh "${needs[@]}" >build/test/foreign.log 2>&1 &
trap wait EXIT
scripts/build-console.sh --with-tools
scripts/test/cargo-checked.sh build --locked --profile checked --workspace --all-targets \
    --message-format=json-render-diagnostics 2>&1 >build/test/test-programs.json | tee build/test/compiler.log >&2
CARGO=$PWD/scripts/test/cargo-checked.sh CFGSTORE_PROFILE=checked scripts/build.sh build/test
wait $! || { cat build/test/foreign.log >&2 && exit 1; }
