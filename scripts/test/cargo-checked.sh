#!/usr/bin/env bash
# Runs cargo for `make test-full`, with the flags of checked-rustc.sh. Clippy compiles our own crates, because a separate lint
# run would check every dependency again.
# usage: cargo-checked.sh ARGUMENT…
set -euo pipefail
CFGSTORE_OTHER_WRAPPER=${RUSTC_WRAPPER:-${CARGO_BUILD_RUSTC_WRAPPER:-}}
RUSTC_WRAPPER=$(realpath "$(dirname "$0")")/checked-rustc.sh
RUSTC_WORKSPACE_WRAPPER=$(rustc --print sysroot)/bin/clippy-driver
export CFGSTORE_OTHER_WRAPPER RUSTC_WRAPPER RUSTC_WORKSPACE_WRAPPER
exec cargo "$@"
