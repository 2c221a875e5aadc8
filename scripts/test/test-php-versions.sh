#!/usr/bin/env bash
# Builds the extension for other PHP versions and runs its tests with each. Needs cfgstored in $CFGSTORE_BUILD_DIR (default: build).
# get-php.sh fetches them.
# usage: test-php-versions.sh [VERSION…]    default: 8.1 8.4 8.5 8.6 (`make test` covers the machine's own)
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
[ $# -gt 0 ] || set -- 8.1 8.4 8.5 8.6

failed=()
for version; do
    prefix=$target/php-versions/$version
    PHP_CONFIG=$(scripts/get-php.sh "$version")
    PHP=$("$PHP_CONFIG" --php-binary)
    export PHP PHP_CONFIG
    # All versions share the target directory, so only ext-php-rs and the extension are compiled again.
    cargo build --locked -p cfgstore-php
    install -D "$target/debug/libcfgstore_php.so" "$prefix/build/cfgstore.so"
    install "${CFGSTORE_BUILD_DIR:-build}"/{cfgstored,cfgctl} "$prefix/build/"
    CFGSTORE_BUILD_DIR=$prefix/build tests/run -n auto php-ext/tests -k "not valgrind" || failed+=("$version")
done
[ ${#failed[@]} -eq 0 ] || { echo "test-php-versions: failed with PHP ${failed[*]}" >&2; exit 1; }
