#!/usr/bin/env bash
# Runs cargo for `make test`, with checked-rustc.sh as the compiler of our own packages.
# usage: cargo-checked.sh ARGUMENT…
set -euo pipefail
RUSTC_WORKSPACE_WRAPPER=$(realpath "$(dirname "$0")")/checked-rustc.sh
export RUSTC_WORKSPACE_WRAPPER
exec cargo "$@"
