#!/usr/bin/env bash
# Builds the extension for other PHP versions and runs its tests with each. Needs cfgstored in $CFGSTORE_BUILD_DIR (default: build).
# get-php.sh fetches them.
# usage: test-php-versions.sh [VERSION…]    default: 8.1 8.4 8.5 (`make test` covers 8.2)
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
[ $# -gt 0 ] || set -- 8.1 8.4 8.5

# Prints the tests for which this PHP has the required extensions, and reports the others.
runnable_tests() {
    local -A used_by=([pcntl]='pcntl_|SIG[A-Z]{3}' [apcu]=apcu_ [sodium]=keyring.inc)
    local modules test extension
    modules=$("$PHP" -n -m; ls "$("$PHP_CONFIG" --extension-dir)" 2>/dev/null || true)
    for test in php-ext/tests/*.phpt; do
        if [ "$version" = 8.1 ] && grep -q memory_reset_peak_usage "$test"; then
            echo "PHP 8.1 has no memory_reset_peak_usage(): skipping $test" >&2
            continue
        fi
        for extension in "${!used_by[@]}"; do
            if [[ $modules != *"$extension"* ]] && grep -qE "${used_by[$extension]}" "$test"; then
                echo "PHP $version has no $extension: skipping $test" >&2
                continue 2
            fi
        done
        echo "$test::plain"
    done
}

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
    mapfile -t tests < <(runnable_tests)
    CFGSTORE_BUILD_DIR=$prefix/build tests/run -n auto "${tests[@]}" || failed+=("$version")
done
[ ${#failed[@]} -eq 0 ] || { echo "test-php-versions: failed with PHP ${failed[*]}" >&2; exit 1; }
