#!/usr/bin/env bash
# Installs what is missing, builds everything and runs every test, with a progress line for each step and a count at the end.
# Each step's whole output is in target/test-logs/; a failed step prints its end, and the others still run.
set -uo pipefail
cd "$(dirname "$0")/.."
if [ "$(id -u)" -ne 0 ]; then
    echo "test: the tests need root, as they mount small file systems, become other users and make network namespaces:" >&2
    echo "      run \`make test\` as root, in a container or a virtual machine" >&2
    exit 1
fi
scripts/setup.sh test || exit 1
export CARGO_TERM_COLOR=never CFGSTORE_BUILD_DIR=$PWD/build CFGSTORE_FOREIGN_DIR=$PWD/target/foreign
target=${CARGO_TARGET_DIR:-$PWD/target}
# A single build is faster without incremental compilation.
export CARGO_INCREMENTAL=0
logs=$target/test-logs checked=$target/checked
export CFGSTORE_TEST_PROGRAMS=$checked/programs.json
mkdir -p "$logs"
passed=0 failed=0 started=$SECONDS

# report NAME OK SECONDS: adds up the counts that test runners printed; a step without a runner counts as one test
report() {
    local name=$1 ok=$2 seconds=$3 log="$logs/${1// /-}.log" p f
    read -r p f < <(awk '
        /^test result: /                  { p += $4; f += $6; seen = 1 }            # cargo test
        /^[0-9]+ passed, [0-9]+ failed$/  { p += $1; f += $3; seen = 1 }            # our own runners
        END                               { print seen ? p : -1, f + 0 }' "$log")
    if [ "$p" -lt 0 ]; then p=$ok f=$((1 - ok)); fi
    if [ "$ok" -eq 0 ] && [ "$f" -eq 0 ]; then f=1; fi
    passed=$((passed + p)) failed=$((failed + f))
    if [ "$ok" -eq 1 ]; then
        printf ' ok    %4d passed  %4ds\n' "$p" "$seconds"
    else
        printf ' FAILED  %d passed, %d failed  %ds, %s:\n' "$p" "$f" "$seconds" "$log"
        # Print the failures in the log, then its last lines.
        { grep -aE -A12 '(^|\t)(FAIL|---- |========DIFF|error(\[|:)|thread .* panicked|.*\.\.\. FAILED)' "$log" | head -n 60; echo …; tail -n 15 "$log"; } | sed 's/^/    /'
    fi
}

# step NAME COMMAND…
step() {
    local name=$1 from=$SECONDS ok=1
    shift
    printf '%-44s' "$name …"
    "$@" >"$logs/${name// /-}.log" 2>&1 </dev/null || ok=0
    report "$name" "$ok" $((SECONDS - from))
}

# beside AFTER NAME COMMAND…: the same in the background, at lower priority, once the background step AFTER has ended (-: at once).
# This keeps the cores busy and hardly slows the foreground step. `join` waits and reports. The priority is
# not the lowest, because other busy programs would then starve these steps.
declare -A beside_pid
beside() {
    local after=$1 name=$2 log="$logs/${2// /-}.log"
    local before=${beside_pid[$after]:-}
    shift 2
    (
        [ -z "$before" ] || tail --pid="$before" -f /dev/null
        from=$SECONDS
        nice -n 5 "$@" >"$log" 2>&1 </dev/null
        ok=$?
        echo $((SECONDS - from)) >"$log.seconds"
        exit $ok
    ) &
    beside_pid[$name]=$!
}
join() {
    local name=$1 ok=1
    printf '%-44s' "$name …"
    wait "${beside_pid[$name]}" || ok=0
    report "$name" "$ok" "$(cat "$logs/${name// /-}.log.seconds")"
}

# no_warnings LOG: succeeds if clippy, which compiled the tests, printed no warning
no_warnings() { ! grep -A12 '^warning' "$1"; }

# These whole-system tests keep both cores busy, so they run last, when nothing runs in the background.
loaded="agent_kills apache fpm lock mirror_in_php soak stored_copy"

step "format"                      cargo fmt --all --check
step "lint"                        scripts/lint/lint.py
step "tests of the linters"        scripts/lint/test_lint.py
step "dependency policy"           scripts/audit.sh --allow-offline
# The release build leaves a core idle while it compiles the server.
beside - "build of foreign clients" nice -n 10 scripts/foreign.sh "$CFGSTORE_FOREIGN_DIR"
step "release build"               scripts/build.sh build

# Everything below uses the release profile, so that dependencies are compiled once.
# Cargo locks its target folder, so the steps that use it run in sequence, and foreground steps do not use cargo.
beside - "build of the tests"      scripts/build-tests.sh "$checked"
# Valgrind runs the release build, which is faster there. The build with assertions runs without it.
# These tests are about the lifetime of values and objects. `make test-php-memory` runs the others too.
beside "build of the tests" "extension tests under valgrind" php-ext/run-tests.sh --valgrind \
    tests/{hazards_immutable,hazards_refcounted,json_immutable,layers,memory_limit,path,read,reentrant,requests,watch_lifetime}.phpt
beside "build of the tests" "extension tests with assertions" env CFGSTORE_BUILD_DIR="$checked" php-ext/run-tests.sh
beside "build of the tests" "documentation and its examples" \
    env RUSTDOC="$PWD/scripts/rustdoc-and-tests.sh" scripts/cargo-checked.sh "$checked/profile.toml" test --doc
beside "build of the tests" "monitoring" scripts/test-monitoring.sh
step "extension tests"             php-ext/run-tests.sh
step "php examples"                scripts/test-examples.sh
step "Composer package and frameworks" scripts/test-frameworks.sh
step "python tests"                scripts/test-python.sh
step "interfaces of earlier releases" scripts/test-compat.sh surface
step "data of earlier releases"    scripts/test-compat.sh stored
step "checks of compatibility"     scripts/test-compat.sh checker
step "remedies of the upgrade page" scripts/test-compat.sh remedies
step "README and deployment guide" scripts/test-guides.py
step "packages and make install"   scripts/test-packages.py --quick build
step "extension from source"       tests/packages/php_source.sh --quick build
step "demo"                        scripts/test-demo.sh
step "demo against an etcd"        scripts/test-demo-endpoints.sh

join "build of the tests"
step "clippy"                      no_warnings "$logs/build-of-the-tests.log"
# Most tests wait for elections, leases and processes, so several programs run at a time.
step "unit and property tests"     env CFGSTORE_SIMULATION_HOURS=1 scripts/test-package.py --jobs 3 --except cfgstore-tests
step "client against three members" env CFGSTORE_TEST_CFGSTORED="$PWD/build/cfgstored" CFGSTORE_TEST_MEMBERS=3 \
    scripts/test-package.py --jobs 4 cfgstore-client failover kv lock watch
join "build of foreign clients"
beside - "ZooKeeper clients and Kafka" scripts/test-zookeeper.sh
step "whole-system tests"          scripts/test-package.py --jobs 3 cfgstore-tests --without $loaded -- --test-threads=1
join "extension tests with assertions"
join "extension tests under valgrind"
join "documentation and its examples"
join "monitoring"
join "ZooKeeper clients and Kafka"
step "tests under load"            scripts/test-package.py --jobs 2 cfgstore-tests $loaded -- --test-threads=1 --skip fresh::
step "conformance of PHP, C and Python" tests/conformance/run.py
# These tests compare the times of writes and reads, so nothing else runs beside them.
step "freshness in php-fpm"        scripts/test-package.py cfgstore-tests fpm -- --test-threads=1 fresh::

echo
grep -h '^NOT CHECKED' "$logs/dependency-policy.log" "$logs/interfaces-of-earlier-releases.log"
echo "took $((SECONDS - started)) s"
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
