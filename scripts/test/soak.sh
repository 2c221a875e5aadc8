#!/usr/bin/env bash
# Runs the randomised tests with many more cases, and the crash and load tests for longer.
# CFGSTORE_SOAK_ROUNDS is the number of rounds (default 20); one takes about ten minutes on 2 cores. Each round simulates
# a cluster with new seeds for CFGSTORE_SIMULATION_HOURS of virtual time (default 10).
set -euo pipefail
cd "$(dirname "$0")/../.."
export CFGSTORE_BUILD_DIR=$PWD/build PROPTEST_CASES=${PROPTEST_CASES:-20000} CFGSTORE_LOAD_SECONDS=300 CFGSTORE_CHAOS_STEPS=${CFGSTORE_CHAOS_STEPS:-100}
export CFGSTORE_SIMULATION_HOURS=${CFGSTORE_SIMULATION_HOURS:-10} CFGSTORE_TEST_LONG=1
scripts/build.sh build
scripts/fetch/foreign.sh etcd-clients more-etcd-clients zookeeper zookeeper-clients
# Checks php-fpm for leaks of memory and descriptors over half an hour. CFGSTORE_SOAK_RATE sets the requests per second.
CFGSTORE_SOAK_SECONDS=${CFGSTORE_SOAK_SECONDS:-1800} cargo test --locked --release -p cfgstore-tests --test system soak:: -- --nocapture
php-ext/run-tests.sh --valgrind tests
scripts/test/test-php-debug.sh
scripts/test/test-etcd-e2e.sh
tests/run --long tests/foreign/zookeeper
tests/run --long tests/foreign/monitoring
for round in $(seq "${CFGSTORE_SOAK_ROUNDS:-20}"); do
    echo "== round $round"
    export CFGSTORE_SIMULATION_SEED=$((SRANDOM * 1000))
    cargo test --locked --release -p cfgstore-store -p cfgstore-replica -p cfgstore-mirror -- --nocapture
    cargo test --locked --release -p cfgstore-tests -- --test-threads=1 --nocapture
done
