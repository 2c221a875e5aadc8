#!/usr/bin/env bash
# Installs and builds what tests/run needs: the programs in build/test, Rust's tests, and the clients of other projects.
set -euo pipefail
cd "$(dirname "$0")/../.."
scripts/setup.sh test
mkdir -p build/test

# The compiler uses the time in which these downloads wait for the network.
scripts/fetch/foreign.sh "${CFGSTORE_FOREIGN_DIR:-target/foreign}" >build/test/foreign.log 2>&1 &
trap wait EXIT
scripts/build-console.sh --with-tools
scripts/test/cargo-checked.sh build --locked --profile checked --workspace --all-targets \
    --message-format=json-render-diagnostics 2>&1 >build/test/test-programs.json | tee build/test/compiler.log >&2
CARGO=$PWD/scripts/test/cargo-checked.sh CFGSTORE_PROFILE=checked scripts/build.sh build/test
wait $! || { cat build/test/foreign.log >&2 && exit 1; }
