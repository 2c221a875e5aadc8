#!/usr/bin/env bash
# Builds every test program, benchmark and example, the extension and cfgstored with cargo-checked.sh.
# usage: build-tests.sh DIRECTORY
# DIRECTORY receives programs.json (for test-package.py), profile.toml (the cargo configuration), cfgstore.so, cfgstored
# and cfgctl.
set -euo pipefail
cd "$(dirname "$0")/.."
folder=${1:?usage: build-tests.sh FOLDER}
target=${CARGO_TARGET_DIR:-target}/release
mkdir -p "$folder"
scripts/checked-profile.py >"$folder/profile.toml"
scripts/cargo-checked.sh "$folder/profile.toml" build --all-targets \
    --message-format=json-render-diagnostics >"$folder/programs.json"
install -m 755 "$target/libcfgstore_php.so" "$folder/cfgstore.so"
install -m 755 "$target/cfgstored" "$target/cfgctl" "$folder/"
