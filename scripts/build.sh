#!/usr/bin/env bash
# Builds the release and copies the files that users install into one directory.
# usage: build.sh DIRECTORY [--lto | --pgo]
# --lto builds cfgstored again with link-time optimisation, and --pgo adds profile-guided optimisation to that.
set -euo pipefail
cd "$(dirname "$0")/.."
out=${1:-build}
target=${CARGO_TARGET_DIR:-target}/release

packages=(--workspace --exclude cfgstore-tests)
server=$target/cfgstored
if [ "${2:-}" = --lto ]; then
    cargo build --profile server --locked -p cfgstore-server --bin cfgstored
    server=$target/../server/cfgstored
elif [ "${2:-}" = --pgo ]; then
    server=$(scripts/build-pgo.sh)
fi
cargo build --release --locked "${packages[@]}"
mkdir -p "$out/python"
# install replaces the file: a running process keeps the one it has mapped
install -m 755 "$server" "$target/cfgctl" "$out/"
install -m 755 "$target/libcfgstore.so" "$out/libcfgstore.so"
install -m 644 "$target/libcfgstore.a" "$out/libcfgstore.a"
install -m 755 "$target/libcfgstore_php.so" "$out/cfgstore.so"
install -m 644 include/cfgstore.h "$out/cfgstore.h"
install -m 755 "$target/libcfgstore_python.so" "$out/python/cfgstore.abi3.so"
install -m 644 bindings/python/cfgstore.pyi "$out/python/"
scripts/sbom.py "${packages[@]}" >"$out/cfgstore.cdx.json"
