#!/usr/bin/env bash
# Prints the path of Mago, PHP's type checker, which it first installs below $CFGSTORE_FOREIGN_DIR (default: target/foreign).
# Debian has no build of it or of PHPStan. Without optimisation, it compiles in four CPU minutes.
set -euo pipefail
version=1.29.0
prefix=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-$(dirname "$0")/../../target/foreign}/mago-$version")

if [ ! -x "$prefix/bin/mago" ]; then
    echo "mago: installing version $version in $prefix"
    cargo install --quiet --locked --debug --config=profile.dev.{debug,debug-assertions,incremental}=false \
        --root "$prefix" --target-dir "$prefix/build" "mago@$version"
    rm -r "$prefix/build"
fi >&2
echo "$prefix/bin/mago"
