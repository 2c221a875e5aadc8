#!/usr/bin/env bash
# Prints the path of mdBook, which it first installs below $CFGSTORE_FOREIGN_DIR (default: target/foreign).
set -euo pipefail
version=0.5.2
prefix=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-$(dirname "$0")/../../target/foreign}/mdbook-$version")

# conda-forge's build saves the minute that compiling takes.
from_conda() {
    command -v micromamba >/dev/null && micromamba create -qy -p "$prefix" --override-channels -c conda-forge "mdbook==$version"
}

from_source() {
    command -v cargo >/dev/null || { echo "mdbook: install Rust from https://rustup.rs, or micromamba" && return 1; }
    cargo install --quiet --locked --debug --no-default-features --features search --root "$prefix" "mdbook@$version"
}

if [ ! -x "$prefix/bin/mdbook" ]; then
    echo "mdbook: installing version $version in $prefix"
    from_conda || from_source
fi >&2
echo "$prefix/bin/mdbook"
