#!/usr/bin/env bash
# Fuzzes the parsers of documents and frames, the compiler of flags and the mirror's journal with libFuzzer, two at a time.
# Inputs that it has learnt from, logs and failing inputs stay in target/fuzz/. Turn each failing input into a test.
# usage: fuzz.sh [SECONDS-PER-FORMAT [FORMAT…]]
set -euo pipefail
cd "$(dirname "$0")/../.."
export SECONDS_EACH=${1:-600} OUT=$PWD/target/fuzz
formats=("${@:2}")
[ ${#formats[@]} -gt 0 ] || formats=(php ini env yaml json properties toml flag frames journal)

host=$(rustc --print host-tuple)
export FUZZER=$OUT/$host/release/cfgstore-documents-fuzz
flags=(-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-{level=4,pc-table,inline-8bit-counters,trace-compares})
# With --target, build scripts get no instrumentation.
RUSTFLAGS=${flags[*]} cargo build --quiet --release --target "$host" --target-dir "$OUT" \
    --manifest-path core/documents/fuzz/Cargo.toml

fuzz() {
    mkdir -p "$OUT/$1"
    cp "core/documents/fuzz/seeds/$1.txt" "$OUT/$1"
    if FORMAT=$1 "$FUZZER" -max_total_time="$SECONDS_EACH" -max_len=2048 -timeout=10 -rss_limit_mb=1024 \
        -artifact_prefix="$OUT/$1-" "$OUT/$1" >"$OUT/$1.log" 2>&1; then
        echo "$1: $(tail -n 1 "$OUT/$1.log")"
    else
        echo "$1: FAILED, see $OUT/$1.log"
        return 1
    fi
}
export -f fuzz
# shellcheck disable=SC2016 # The inner shell expands its argument.
printf '%s\n' "${formats[@]}" | xargs -P 2 -n 1 bash -c 'fuzz "$0"'
