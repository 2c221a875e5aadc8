#!/usr/bin/env bash
# Compiles a crate for `make test-full`, and our own with assertions and overflow checks. Each library is optimised and compiled
# once, for both the programs and the tests. Cargo does not notice a change of this file, so remove target/checked after one.
# usage: checked-rustc.sh [CLIPPY] RUSTC ARGUMENT…
set -euo pipefail
# Cargo's profiles cannot distinguish a library from its tests, which take longer to optimise than to run.
case "${CARGO_CRATE_NAME:-} $* " in
    # The simulation is among this crate's unit tests, and runs long enough.
    "cfgstore_replica "*) ;;
    *" --test "* | */benches/*.rs" "* | */examples/*.rs" "*) set -- "${@/#opt-level=s/opt-level=0}" -Ccodegen-units=16 ;;
esac
# The tests start the two programs thousands of times, and relocating them is much of a start.
[[ ${CARGO_CRATE_NAME:-} != @(cfgctl|cfgstored) ]] || set -- "$@" -Crelocation-model=static
# These few passes of LLVM compile a quarter faster than all, and their code is only a tenth slower.
passes='always-inline function(sroa,simplifycfg)'
passes+=' cgscc(inline,function(sroa,early-cse<memssa>,instcombine<no-verify-fixpoint>,memcpyopt,simplifycfg)) globaldce'
[[ " $* " != *" opt-level=s "* ]] || set -- "$@" -Cno-prepopulate-passes "-Cpasses=$passes"
[[ $1 != */clippy-driver ]] || set -- "$@" -Cdebug-assertions=on -Coverflow-checks=on
exec ${CFGSTORE_OTHER_WRAPPER:+"$CFGSTORE_OTHER_WRAPPER"} "$@"
