#!/usr/bin/env bash
# Builds cfgstored with link-time and profile-guided optimisation, and prints the path of the program.
# An instrumented server first runs the smallest size of the cluster benchmark, which records the profile. The
# profile is kept until the server changes. Further flags for rustc are taken only from $RUSTFLAGS.
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
work=$target/pgo
host=$(rustc -vV | sed -n 's/^host: //p')
server=$work/$host/server/cfgstored
profile=$work/cfgstored.profdata

# The format of a profile depends on the version of LLVM that rustc uses.
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata
if [ ! -x "$profdata" ]; then
    llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
    profdata=llvm-profdata-$llvm
    scripts/setup.sh llvm "$llvm" >&2 || {
        echo "build: $profdata cannot be installed; run \`rustup component add llvm-tools\`, or use PGO=no" >&2
        exit 1
    }
fi

# Builds the server with further flags. Because of --target, they do not apply to build scripts and macros.
build() {
    local flags
    read -ra flags <<<"${RUSTFLAGS:-}"
    flags+=("$@")
    CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") \
        cargo build --profile server --locked -p cfgstore-server --bin cfgstored --target "$host" --target-dir "$work"
}

echo "build: step 1 of 3, the instrumented server" >&2
build -Cprofile-generate

echo "build: step 2 of 3, the profile" >&2
if ! cmp -s "$server" "$work/instrumented/cfgstored" || [ ! -e "$profile" ]; then
    rm -rf "$profile" "$work/instrumented"
    install -D "$server" "$work/instrumented/cfgstored"
    cargo build --release --locked -p cfgstore-tests --bin bench-cluster
    CFGSTORE_BUILD_DIR=$work/instrumented LLVM_PROFILE_FILE=$work/instrumented/%m.profraw \
        "$target/release/bench-cluster" smoke alone >"$work/training.log" || {
        echo "build: the run that records the profile failed; see $work/training.log, or use PGO=no" >&2
        exit 1
    }
    "$profdata" merge -o "$profile" "$work"/instrumented/*.profraw
fi

echo "build: step 3 of 3, the optimised server" >&2
# The benchmark does not use every feature. By default, LLVM would optimise the other ones for size.
build "-Cprofile-use=$profile" -Cllvm-args=-pgso=false
echo "$server"
