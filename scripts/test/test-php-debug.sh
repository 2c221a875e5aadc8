#!/usr/bin/env bash
# Runs the extension's tests in a debug build of PHP. There a test fails on a leak, a wrong reference count
# or a write to an immutable value. Needs cfgstored and cfgctl in $CFGSTORE_BUILD_DIR (default: build).
set -euo pipefail
cd "$(dirname "$0")/../.."
scripts/setup.sh php-debug
PHP_CONFIG=$(scripts/get-php.sh 8.2-debug)
folder=${PHP_CONFIG%/bin/*}
export PHP=$folder/bin/php PHP_CONFIG
mkdir -p "$folder/build"
CFLAGS=-DZEND_RC_DEBUG=1 CARGO_TARGET_DIR=$folder/target cargo build --locked -p cfgstore-php
install -m 755 "$folder/target/debug/libcfgstore_php.so" "$folder/build/cfgstore.so"
install -m 755 "${CFGSTORE_BUILD_DIR:-build}"/{cfgstored,cfgctl} "$folder/build/"
CFGSTORE_BUILD_DIR=$folder/build tests/run -n auto php-ext/tests -k "not valgrind"
