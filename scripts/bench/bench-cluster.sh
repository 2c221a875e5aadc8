#!/usr/bin/env bash
# Measures three members of cfgstored beside Debian's etcd, the newest etcd and ZooKeeper, and compares the ratios with
# their targets. scripts/bench/README.md lists the sections and explains the method.
# usage: bench-cluster.sh [smoke|short|full] [alone|baseline] [SECTION…]
# CFGSTORE_BUILD_DIR is the directory with a release build of cfgstored (default: build/).
set -euo pipefail
cd "$(dirname "$0")/../.."
CFGSTORE_BUILD_DIR=$(cd "${CFGSTORE_BUILD_DIR:-build}" && pwd)
CFGSTORE_FOREIGN_DIR=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-target/foreign}")
export CFGSTORE_BUILD_DIR CFGSTORE_FOREIGN_DIR

if [[ " $* " != *" alone "* && " $* " != *" baseline "* ]]; then
    tests/foreign/zookeeper/fetch.sh zookeeper
    scripts/fetch/etcd.sh >/dev/null
fi
# The load generator shares the cores with the servers, so it must be fast.
CARGO_PROFILE_RELEASE_OPT_LEVEL=3 cargo build --locked --release --quiet -p cfgstore-tests --bin bench-cluster
exec "${CARGO_TARGET_DIR:-target}/release/bench-cluster" "$@"
