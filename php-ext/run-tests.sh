#!/usr/bin/env bash
# Runs tests/*.phpt with PHP's own run-tests.php against a fresh store. tests/run and phpize's `make test` call it.
# usage: run-tests.sh [--valgrind] [TEST.phpt …]
#   --valgrind          runs under memcheck
#   CFGSTORE_BUILD_DIR  directory with cfgstore.so, cfgstored and cfgctl; default: build/ of the repository
#   PHP_CONFIG          php-config of the PHP to test; default: php-config
set -uo pipefail
cd "$(dirname "$0")"
build=$(cd "${CFGSTORE_BUILD_DIR:-../build}" && pwd) || exit 2
php_config=${PHP_CONFIG:-php-config}
export CFGSTORE_SO=$build/cfgstore.so CFGSTORED=$build/cfgstored
export TEST_PHP_EXECUTABLE TEST_PHP_CGI_EXECUTABLE
TEST_PHP_EXECUTABLE=$("$php_config" --php-binary)
TEST_PHP_CGI_EXECUTABLE=$(PATH="${TEST_PHP_EXECUTABLE%/*}:$PATH" && command -v "php-cgi${TEST_PHP_EXECUTABLE##*/php}" || command -v php-cgi) || {
    echo "run-tests: no php-cgi for $TEST_PHP_EXECUTABLE; install it" >&2; exit 2; }
extension_dir=$("$php_config" --extension-dir)
for runner in "$extension_dir/build/run-tests.php" "${extension_dir%/*}/build/run-tests.php" "$("$php_config" --prefix)"/{lib/php,share/php*}/build/run-tests.php; do
    [ -e "$runner" ] && break
done
[ -e "$runner" ] || { echo "run-tests: no run-tests.php; install PHP's development files" >&2; exit 2; }

directory=$(mktemp -d) && chmod 755 "$directory" || exit 2
export CFGSTORE_TEST_DIR=$directory CFGSTORE_DATA_DIR=$directory/store
finish() {
    for store in "$directory"/*/; do "$build/cfgctl" stop --all --data-dir "$store" >/dev/null; done
    rm -rf "$directory"
}
trap finish EXIT

options=(-n -q --show-diff --show-mem -j"$(nproc)" --set-timeout 600
    -d "extension=$CFGSTORE_SO" -d "cfgstore.cfgstored=$CFGSTORED" -d "cfgstore.timeout=20")
[ -e "$extension_dir/posix.so" ] && options+=(-d extension=posix)
tests=()
for argument; do
    case $argument in
        --valgrind)
            options+=(-m --show-slow 20000 -d pcre.jit=0)
            export CFGSTORE_VALGRIND=1
            # The runner finds valgrind through PATH, so the wrapper must come first there.
            CFGSTORE_REAL_VALGRIND=$(command -v valgrind) || { echo "run-tests: no valgrind; install it" >&2; exit 2; }
            export CFGSTORE_REAL_VALGRIND
            mkdir "$directory/bin" && ln -s "$PWD/valgrind.sh" "$directory/bin/valgrind" && PATH=$directory/bin:$PATH
            export VALGRIND_OPTS="--trace-children-skip=*/cfgstored,*/etcd,*/php*-fpm*,*/mount,*/umount --num-callers=30 --vgdb=no" ;;
        *) tests+=("$argument") ;;
    esac
done

# The runner writes files next to itself and the tests, so concurrent runs need separate copies.
mkdir "$directory/copy"
cp -r tests tracing cfgstore.stub.php ../docs/reference/settings.md "$directory/copy"
# Under valgrind the runner kills a test after 300 s, regardless of --set-timeout, and a busy machine may need longer.
# The runner would also repeat a failed test that reads a clock or reports a timeout.
sed 's/$timeout = $valgrind ? 300 :/$timeout = $valgrind ? 3000 :/; /goto retry;/d' "$runner" >"$directory/copy/run-tests.php"
cd "$directory/copy"
[ "$EUID" -eq 0 ] || { echo "NOT CHECKED: mirror_full.phpt needs root" && rm tests/mirror_full.phpt; }
"$TEST_PHP_EXECUTABLE" -n run-tests.php "${options[@]}" -W results "${tests[@]:-tests}" || exit
# A skipped test counts as a failure.
[ -s results ] && ! grep -v ^PASSED results
