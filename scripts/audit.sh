#!/usr/bin/env bash
# Checks the dependencies against deny.toml with cargo-deny: licences, sources, banned crates and advisories.
# The advisories need the RustSec database from GitHub. If it cannot be fetched, the script fails, or with
# --allow-offline prints a line that begins with "NOT CHECKED".
# usage: audit.sh [--allow-offline]
set -euo pipefail
cd "$(dirname "$0")/.."
version=0.19.0
prefix=$(realpath -m "${CARGO_TARGET_DIR:-target}")/cargo-deny-$version
PATH=$prefix/bin:$PATH

# conda-forge's build saves the minutes that compiling takes.
from_conda() {
    command -v micromamba >/dev/null &&
        micromamba create -qy -p "$prefix" --override-channels -c conda-forge "cargo-deny==$version"
}

if [ "$(cargo-deny --version 2>/dev/null)" != "cargo-deny $version" ]; then
    echo "audit: installing cargo-deny $version in $prefix"
    from_conda || cargo install --locked --root "$prefix" "cargo-deny@$version"
fi

cargo-deny --locked check licenses sources bans
if timeout 120 cargo-deny fetch db; then
    cargo-deny --locked check --disable-fetch advisories
else
    echo "NOT CHECKED: security advisories, because the RustSec database could not be fetched." \
        "Run \`make audit\` on a machine that reaches GitHub."
    [ "${1:-}" = --allow-offline ]
fi
