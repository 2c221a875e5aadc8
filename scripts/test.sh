#!/usr/bin/env bash
# Installs what is missing, builds everything and runs every test, with a progress line for each step and a count at the end.
# Each step's whole output is in target/test-logs/; a failed step prints its end, and the others still run.
# Without root, the runners leave out the tests in tests/needs-root.txt, and this script names them at the end.
set -uo pipefail
cd "$(dirname "$0")/.."
# Debian leaves these folders, which hold php-fpm, nginx and Apache, out of an ordinary user's PATH.
PATH=$PATH:/usr/sbin:/sbin
scripts/setup.sh test || exit 1
export CARGO_TERM_COLOR=never CFGSTORE_BUILD_DIR=$PWD/build CFGSTORE_FOREIGN_DIR=$PWD/target/foreign
target=${CARGO_TARGET_DIR:-$PWD/target}
# A single build is faster without incremental compilation.
export CARGO_INCREMENTAL=0
logs=$target/test-logs
export CFGSTORE_TEST_PROGRAMS=$target/test-programs.json
mkdir -p "$logs"
left_out=$logs/left-out.txt
: >"$left_out"
passed=0 failed=0 started=$SECONDS

# timed NAME COMMAND…: writes the step's log, and beside it the seconds on the clock, in user mode and in the kernel
timed() {
    local log="$logs/${1// /-}.log" TIMEFORMAT='%0R %0U %0S'
    shift
    { time "$@" >"$log" 2>&1 </dev/null; } 2>"$log.seconds"
}

# report NAME OK: adds up the counts that test runners printed; a step without a runner counts as one test
report() {
    local name=$1 ok=$2 log="$logs/${1// /-}.log" p f seconds user kernel
    read -r seconds user kernel < <(tail -n 1 "$log.seconds")
    read -r p f < <(awk '
        /^test result: /                  { p += $4; f += $6; seen = 1 }            # cargo test
        /^[0-9]+ passed, [0-9]+ failed$/  { p += $1; f += $3; seen = 1 }            # our own runners
        /^LEFT OUT /                      { seen = 1 }                              # needs_root.py
        END                               { print seen ? p : -1, f + 0 }' "$log")
    sed -n 's/^LEFT OUT /    /p' "$log" >>"$left_out"
    if [ "$p" -lt 0 ]; then p=$ok f=$((1 - ok)); fi
    if [ "$ok" -eq 0 ] && [ "$f" -eq 0 ]; then f=1; fi
    passed=$((passed + p)) failed=$((failed + f))
    if [ "$ok" -eq 1 ]; then
        printf ' ok    %4d passed  %4ds  CPU %4ds\n' "$p" "$seconds" $((user + kernel))
    else
        printf ' FAILED  %d passed, %d failed  %ds, %s:\n' "$p" "$f" "$seconds" "$log"
        # Print the failures in the log, then its last lines.
        { grep -aE -A30 '(^|\t)(FAIL|---- |========DIFF|error(\[|:)|thread .* panicked|.*\.\.\. FAILED)' "$log" | head -n 90; echo …; tail -n 15 "$log"; } | sed 's/^/    /'
    fi
}

# step NAME COMMAND…
step() {
    local name=$1 ok=1
    printf '%-44s' "$name …"
    # In a subshell, `time` does not count the background steps that end meanwhile.
    (timed "$@") || ok=0
    report "$name" "$ok"
}

# beside AFTER NAME COMMAND…: the same in the background, once the background step AFTER has ended (-: at once).
# `join` waits and reports. Steps that only compute run under `nice`, so they use the time in which other tests wait
# and hardly slow those tests. Their priority is not the lowest, because other busy programs would then starve them.
declare -A beside_pid
beside() {
    local after=$1 name=$2
    local before=${beside_pid[$after]:-}
    shift
    (
        [ -z "$before" ] || tail --pid="$before" -f /dev/null
        timed "$@"
    ) &
    beside_pid[$name]=$!
}
join() {
    local name=$1 ok=1
    printf '%-44s' "$name …"
    wait "${beside_pid[$name]}" || ok=0
    report "$name" "$ok"
}

# build_tests: builds every test program, benchmark and example, and lists them for test-package.py
workspace=(--release --locked --workspace)
build_tests() {
    nice -n 5 scripts/test/cargo-checked.sh build "${workspace[@]}" --all-targets --message-format=json-render-diagnostics \
        >"$CFGSTORE_TEST_PROGRAMS"
}

# no_warnings LOG: succeeds if clippy, which compiled everything, printed no warning
no_warnings() { ! grep -A12 '^warning' "$1"; }

# These whole-system tests load both cores themselves, so they run last.
loaded="agent_kills apache fpm lock mirror_in_php soak stored_copy"

step "format"                      cargo fmt --all --check
# The linters and the release build both use its result.
step "page of the console"         scripts/build-console.sh --with-tools
beside - "lint"                    scripts/lint/lint.py
beside "lint" "tests of the linters" scripts/lint/test_lint.py
beside - "dependency policy"       scripts/lint/audit.sh --allow-offline
# The release build leaves a core idle while it compiles the server.
beside - "build of foreign clients" nice -n 15 scripts/fetch/foreign.sh "$CFGSTORE_FOREIGN_DIR"
step "release build with assertions" env CARGO="$PWD/scripts/test/cargo-checked.sh" scripts/build.sh build
join "lint"
join "tests of the linters"
join "dependency policy"

# Cargo locks its target folder, so the steps that use it run in sequence, and foreground steps do not use cargo.
beside - "build of the tests"      build_tests
beside "build of the tests" "documentation and its examples" \
    nice -n 10 env RUSTDOC="$PWD/scripts/test/rustdoc-and-tests.sh" scripts/test/cargo-checked.sh test "${workspace[@]}" --doc
# The simulation runs in virtual time, so its priority cannot change its result.
beside "build of the tests" "simulation" nice -n 10 scripts/test-package.py --except cfgstore-tests -- simulation::
# These tests are about the lifetime of values and objects. `make test-php-memory` runs the others too.
beside "build of the tests" "extension tests under valgrind" nice -n 5 php-ext/run-tests.sh --valgrind \
    tests/{hazards_immutable,hazards_refcounted,json_immutable,layers,memory_limit,path,read,reentrant,requests,watch_lifetime}.phpt
beside - "Composer package and frameworks" scripts/test-frameworks.sh
beside "Composer package and frameworks" "monitoring" scripts/test-monitoring.sh
step "extension tests"             php-ext/run-tests.sh
step "php examples"                scripts/test-examples.sh
step "cfgctl in a terminal"        tests/terminal/run.py
step "python tests"                scripts/test-python.sh
step "interfaces of earlier releases" scripts/test-compat.sh surface
step "data of earlier releases"    scripts/test-compat.sh stored
step "checks of compatibility"     scripts/test-compat.sh checker
step "remedies of the upgrade page" scripts/test-compat.sh remedies
step "README and deployment guide" scripts/test-guides.py
step "references of the programs"  scripts/generate/references.py --check
step "packages and make install"   scripts/test-packages.py --quick build
step "extension from source"       tests/packages/php_source.sh --quick build
step "demo"                        scripts/test-demo.sh
step "demo against an etcd"        scripts/test-demo-endpoints.sh

join "Composer package and frameworks"
join "build of the tests"
step "clippy"                      no_warnings "$logs/build-of-the-tests.log"
# Most tests wait for elections, leases and processes, so several programs run at a time.
step "unit and property tests"     scripts/test-package.py --jobs 3 --except cfgstore-tests -- --skip=simulation::
step "console in a browser"        npm --prefix core/console/web test
step "client against three members" env CFGSTORE_TEST_CFGSTORED="$PWD/build/cfgstored" CFGSTORE_TEST_MEMBERS=3 \
    scripts/test-package.py --jobs 4 cfgstore-client failover kv lock watch
join "build of foreign clients"
beside - "ZooKeeper clients and Kafka" nice -n 5 scripts/test-zookeeper.sh
step "whole-system tests"          scripts/test-package.py --jobs 3 cfgstore-tests --without $loaded -- --test-threads=1
join "extension tests under valgrind"
join "monitoring"
join "ZooKeeper clients and Kafka"
step "tests under load"            scripts/test-package.py --jobs 2 cfgstore-tests $loaded -- --test-threads=1 --skip fresh::
# These four mostly wait for leases, checks and steps.
beside - "service discovery"       tests/discovery/run.py
step "releases in php-fpm"         tests/releases/run.py
step "table of situations"         tests/situations/run.py
step "conformance of PHP, C and Python" tests/conformance/run.py
join "service discovery"
join "simulation"
join "documentation and its examples"
# These tests compare the times of writes and reads, so nothing else runs beside them.
step "freshness in php-fpm"        scripts/test-package.py cfgstore-tests fpm -- --test-threads=1 fresh::

echo
grep -h '^NOT CHECKED' "$logs"/{dependency-policy,interfaces-of-earlier-releases,build-of-foreign-clients,service-discovery}.log
if [ -s "$left_out" ]; then
    echo "LEFT OUT, because it needs root:"
    sort -u "$left_out"
    echo "$(sort -u "$left_out" | wc -l) left out; run \`make test\` as root, in a container or a virtual machine, to include them"
    if [ "$(id -u)" -eq 0 ]; then echo "FAILED: root must leave nothing out" && failed=$((failed + 1)); fi
fi
if [ "$failed" -gt 0 ] && [ "$(id -u)" -ne 0 ]; then
    echo "If a test failed only because it needs root, add it to tests/needs-root.txt."
fi
echo "took $((SECONDS - started)) s"
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
