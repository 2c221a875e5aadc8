#!/usr/bin/env bash
# Runs cargo for `make test`, with checked-rustc.sh as the compiler.
# usage: cargo-checked.sh ARGUMENT…
set -euo pipefail
wrapper=$(realpath "$(dirname "$0")")/checked-rustc.sh
export CFGSTORE_OTHER_WRAPPER=${RUSTC_WRAPPER:-}
RUSTC_WRAPPER=$wrapper exec cargo "$@"
