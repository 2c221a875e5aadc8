#!/usr/bin/env bash
# Builds the extension for other PHP versions and runs its tests with each. Needs cfgstored in build/.
# PHP 8.4 comes from Debian 13, and other versions from conda-forge, which needs micromamba. Everything is unpacked in
# target/php-versions/VERSION. To test a version that neither source has, install it with that prefix.
# usage: test-php-versions.sh [VERSION…]    default: 8.1 8.4 8.5 (`make test` covers 8.2)
set -euo pipefail
cd "$(dirname "$0")/.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
[ $# -gt 0 ] || set -- 8.1 8.4 8.5

# from_debian SUITE: unpacks PHP with its libraries, and writes wrappers that run it with that suite's C library
from_debian() {
    local apt=$prefix/apt root=$prefix/root package program
    mkdir -p "$apt"/{lists/partial,archives/partial,parts} "$root" "$prefix/bin"
    local repository
    apt-get -qq update
    repository=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $repository $1 main" >"$apt/parts/php.list"
    touch "$apt/status"
    local options=(-qq -o Dir::Etc::sourcelist=/dev/null -o "Dir::Etc::sourceparts=$apt/parts" -o "Dir::State=$apt"
        -o "Dir::State::status=$apt/status" -o "Dir::Cache=$apt" -o APT::Sandbox::User=root)
    apt-get "${options[@]}" update
    apt-get "${options[@]}" install --download-only --no-install-recommends "php$version"-{cli,cgi,apcu}
    (cd "$apt/archives" && apt-get "${options[@]}" download "php$version-dev")
    for package in "$apt"/archives/*.deb; do dpkg-deb -x "$package" "$root"; done
    rm -r "$apt"
    local libraries=$root/usr/lib/$(uname -m)-linux-gnu
    for program in php php-cgi; do
        printf '#!/bin/sh\nexec "%s" --argv0 "$0" --library-path "%s" "%s" -d "extension_dir=%s" "$@"\n' "$libraries"/ld-linux* \
            "$libraries" "$root/usr/bin/$program$version" "$root"/usr/lib/php/20* >"$prefix/bin/$program"
    done
    printf '#!/bin/sh\n[ "$1" != --php-binary ] || exec echo "%s"\n"%s" "$@" | sed "s|/usr|%s|g"\n' \
        "$prefix/bin/php" "$root/usr/bin/php-config$version" "$root/usr" >"$prefix/bin/php-config"
    chmod +x "$prefix"/bin/*
}

from_conda() {
    command -v micromamba >/dev/null || { echo "test-php-versions: install micromamba to get PHP $version" >&2; exit 2; }
    micromamba create -qy -p "$prefix" --override-channels -c conda-forge "php=$version"
}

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
        echo "${test#php-ext/}"
    done
}

failed=()
for version; do
    prefix=$target/php-versions/$version
    export PHP=$prefix/bin/php PHP_CONFIG=$prefix/bin/php-config
    if [ ! -x "$PHP_CONFIG" ]; then
        if [ "$version" = 8.4 ]; then from_debian trixie; else from_conda; fi
    fi
    # All versions share the target directory, so only ext-php-rs and the extension are compiled again.
    cargo build --locked -p cfgstore-php
    install -D "$target/debug/libcfgstore_php.so" "$prefix/build/cfgstore.so"
    install "${CFGSTORE_BUILD_DIR:-build}"/{cfgstored,cfgctl} "$prefix/build/"
    mapfile -t tests < <(runnable_tests)
    CFGSTORE_BUILD_DIR=$prefix/build php-ext/run-tests.sh "${tests[@]}" || failed+=("$version")
done
[ ${#failed[@]} -eq 0 ] || { echo "test-php-versions: failed with PHP ${failed[*]}" >&2; exit 1; }
