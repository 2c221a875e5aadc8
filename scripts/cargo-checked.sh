#!/usr/bin/env bash
# Runs cargo for the tests, with assertions and overflow checks in our own packages. Clippy acts as the compiler, because a
# separate lint run would make cargo check every dependency again.
# usage: cargo-checked.sh PROFILE COMMAND ARGUMENT…    PROFILE is a file with the output of checked-profile.py
set -euo pipefail
profile=$1 command=$2
shift 2
RUSTC_WORKSPACE_WRAPPER=$(rustc --print sysroot)/bin/clippy-driver
export RUSTC_WORKSPACE_WRAPPER
exec cargo "$command" --release --config "$profile" --locked --workspace "$@"
