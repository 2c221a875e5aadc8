#!/usr/bin/env bash
# Compiles one of our own crates for `make test`, with assertions and overflow checks. Each library is optimised and compiled
# once, for both the programs and the tests. Clippy acts as the compiler, because a separate lint run would check every
# dependency again. Cargo does not notice a change of this file, so remove target/checked after one.
# usage: checked-rustc.sh RUSTC ARGUMENT…
set -euo pipefail
flags=(-Cdebug-assertions=on -Coverflow-checks=on)
# Cargo's profiles cannot distinguish a library from its tests, which take longer to optimise than to run.
case "${CARGO_CRATE_NAME:-} $* " in
    # The simulation is among this crate's unit tests, and runs long enough.
    "cfgstore_replica "*) ;;
    *" --test "* | */benches/*.rs" "* | */examples/*.rs" "*) flags+=(-Copt-level=0 -Ccodegen-units=16) ;;
esac
exec "$("$1" --print sysroot)/bin/clippy-driver" "$@" "${flags[@]}"
