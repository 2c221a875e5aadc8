#!/usr/bin/env bash
# Tests the Composer package in bindings/php, alone and in the real frameworks, and prints "N passed, M failed".
# usage: test-frameworks.sh [--all] [PART[:SUITE]…] [-- PHPUNIT-ARGUMENT…]
#   PART                package, laravel, symfony or wordpress; default: all of them
#   SUITE               the Debian suite whose version of the framework is tested: bookworm, trixie or forky
#   --all               tests the version of every suite, instead of one version of each framework
#   CFGSTORE_BUILD_DIR  directory with cfgstore.so, cfgstored and cfgctl; default: build/ of the repository
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
build=$(realpath -e "${CFGSTORE_BUILD_DIR:-build}") || exit 2
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
declare -A folders=([package]=Package [laravel]=Laravel [symfony]=Symfony [wordpress]=WordPress)
declare -A usual_suites=([laravel]=trixie [symfony]=forky [wordpress]=trixie)
# The others run in PHP 8.2.
declare -A php_versions=([laravel:forky]=8.4)

all='' parts=()
while [ $# -gt 0 ]; do
    case $1 in
        --) shift && break ;;
        --all) all=1 ;;
        *) [[ $1 == [a-z]* && -n ${folders[${1%%:*}]:-} ]] || { sed -n '3,7s/^# //p' "scripts/${0##*/}" >&2; exit 2; }
            parts+=("$1") ;;
    esac
    shift
done
[ ${#parts[@]} -gt 0 ] || parts=(package laravel symfony wordpress)
runs=()
for part in "${parts[@]}"; do
    if [ -z "${usual_suites[$part]:-}" ]; then runs+=("$part")
    elif [ -n "$all" ]; then runs+=("$part":{bookworm,trixie,forky})
    else runs+=("$part:${usual_suites[$part]}")
    fi
done

scripts/setup.sh test-frameworks || exit 2
directory=$(mktemp -d) && chmod 755 "$directory" || exit 2
trap 'rm -rf "$directory"' EXIT

# extension_for VERSION PHP_CONFIG: prints the path of the extension for that PHP, and builds it if the build has none.
extension_for() {
    local built=$target/php-versions/$1/build/cfgstore.so
    if [ "$1" = 8.2 ]; then echo "$build/cfgstore.so"
    elif [ -e "$build/php-$1/cfgstore.so" ]; then echo "$build/php-$1/cfgstore.so"
    else
        PHP_CONFIG=$2 PHP=$("$2" --php-binary) cargo build --locked -p cfgstore-php >&2 &&
            install -D "$target/debug/libcfgstore_php.so" "$built" && echo "$built"
    fi
}

# A store outlives the process that started it, and its mirror in shared memory outlives the store.
remove_stores() {
    find "$scratch" -name mirror -lname '/dev/shm/cfgstore-*' | while read -r link; do
        "$build/cfgctl" stop --all --data-dir "${link%/*}" >/dev/null || true
        rm -rf "$(readlink "$link")"
    done
}

# run PART[:SUITE] PHPUNIT-ARGUMENT…
run() (
    set -e
    part=${1%%:*} version=${php_versions[$1]:-8.2}
    framework=
    [ -z "${usual_suites[$part]:-}" ] || framework=$(scripts/fetch/get-framework.sh "$part" "${1#*:}")
    shift
    php_config=$(scripts/get-php.sh "$version")
    php=$("$php_config" --php-binary)
    extension=$(extension_for "$version" "$php_config")

    # Settings come from these files and not from the machine's, also in the processes that a framework starts.
    mkdir -p "$scratch"/ini/{php,cfgstore}
    printf '%s\n' error_reporting=E_ALL display_errors=stderr log_errors=0 html_errors=0 memory_limit=512M >"$scratch/ini/php.ini"
    for name in ctype dom fileinfo iconv intl mbstring mysqlnd mysqli pdo pdo_sqlite phar posix simplexml sqlite3 tokenizer xml xmlwriter; do
        echo "extension=$name"
    done >"$scratch/ini/php/extensions.ini"
    printf '%s\n' "extension=$extension" "cfgstore.cfgstored=$build/cfgstored" cfgstore.timeout=30 >"$scratch/ini/cfgstore/cfgstore.ini"
    export PHPRC=$scratch/ini/php.ini PHP_INI_SCAN_DIR=$scratch/ini/php:$scratch/ini/cfgstore
    export CFGSTORE_BUILD_DIR=$build CFGSTORE_SO=$extension CFGSTORE_FRAMEWORK=$framework CFGSTORE_PHP=$php
    export CFGSTORE_TEST_DIR=$scratch CFGSTORE_DATA_DIR=$scratch/store
    trap remove_stores EXIT
    "$php" /usr/bin/phpunit --no-configuration --do-not-cache-result --bootstrap bindings/php/tests/Support/bootstrap.php \
        --fail-on-warning --fail-on-risky --fail-on-skipped --fail-on-incomplete --log-junit "$scratch/results.xml" \
        "$@" "bindings/php/tests/${folders[$part]}"
)

passed=0 failed=0
for name in "${runs[@]}"; do
    echo "== $name"
    # The name is short, because the path of a unix socket has at most 107 bytes.
    scratch=$(mktemp -d "$directory/XXX") && chmod 755 "$scratch" || exit 2
    run "$name" "$@"
    status=$?
    tests=$(grep -sc '<testcase ' "$scratch/results.xml")
    faults=$(grep -scE '^ *<(failure|error|warning|skipped)[ />]' "$scratch/results.xml")
    passed=$((passed + ${tests:-0} - ${faults:-0})) failed=$((failed + ${faults:-0}))
    # A run that ends early, or finds no test, is a failure too.
    if [[ ${faults:-0} -eq 0 && ($status -ne 0 || ${tests:-0} -eq 0) ]]; then failed=$((failed + 1)); fi
done
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
