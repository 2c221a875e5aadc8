#!/usr/bin/env bash
# Runs the same load against three members of cfgstored and three of Debian's etcd, in turns. Prints throughput, latency,
# and the servers' CPU time and memory. Absolute figures depend on the machine, so compare the ratios.
# Puts are also measured with TLS for clients and peers, as a user without the root role.
# A second table compares cfgstored with three servers of ZooKeeper, both over ZooKeeper's protocol.
# usage: bench-cluster.sh [short|full|zookeeper]
# short takes a few minutes; full runs longer and loads a million keys; zookeeper measures only the second table.
# CFGSTORE_BUILD_DIR is the directory with a release build of cfgstored (default: build/).
set -euo pipefail
cd "$(dirname "$0")/.."
CFGSTORE_BUILD_DIR=$(cd "${CFGSTORE_BUILD_DIR:-build}" && pwd)
export CFGSTORE_BUILD_DIR
tests/foreign/zookeeper/fetch.sh zookeeper
cargo build --locked --release --quiet -p cfgstore-tests --bin bench-cluster
"${CARGO_TARGET_DIR:-target}/release/bench-cluster" "${1:-short}"
