#!/usr/bin/env bash
# Prints the path of a rustc that compiles for a platform: this machine's, if `rustup target add` has given it the target,
# and otherwise conda-forge's. That has no standard library for musl, so the script compiles one.
# usage: rust-target.sh PLATFORM
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/fetch/platform.sh
. scripts/fetch/platform.sh
use_platform "${1:?usage: rust-target.sh PLATFORM}"
version=1.94.0 prefix=${platform_folder%/*}/rust
if [ -d "$(rustc --print target-libdir --target "$triple")" ]; then command -v rustc && exit; fi

mkdir -p "${prefix%/*}"
exec 9>"$prefix.lock" && flock 9
libraries=$prefix/lib/rustlib/$triple/lib
if [ ! -d "$libraries" ]; then
    command -v micromamba >/dev/null ||
        { echo "Rust lacks the target for $platform. Run: rustup target add $triple" >&2 && exit 1; }
    # The packages' dependencies are a C compiler and its libraries, which the machine has.
    [ -d "$prefix" ] || quietly micromamba create -qy -p "$prefix" --override-channels -c conda-forge --no-deps \
        {rust,rust-src,rust-std-{x86_64,aarch64}-unknown-linux-gnu}="$version"
fi
if [ ! -d "$libraries" ]; then
    echo "rust-target: compiling Rust's standard library for $platform" >&2
    work=$(mktemp -d) && trap 'rm -rf "$work"' EXIT
    cd "$work"
    export PATH=$prefix/bin:$PATH RUSTC_BOOTSTRAP=1 CARGO_TARGET_DIR=target
    quietly cargo init --lib --vcs none --name empty
    # Link-time optimisation needs the bitcode.
    RUSTFLAGS="-Ctarget-feature=-crt-static -Cembed-bitcode=yes" CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 \
        quietly cargo build --release --target "$triple" -Zbuild-std=std,panic_abort,panic_unwind
    rm "target/$triple"/release/deps/libempty-*
    install -D -m 644 -t "$libraries" "target/$triple"/release/deps/*.{rlib,rmeta}
fi
echo "$prefix/bin/rustc"
