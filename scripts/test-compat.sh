#!/usr/bin/env bash
# Runs one program of tests/compat against the build in $CFGSTORE_BUILD_DIR (default: build).
# usage: test-compat.sh surface|stored|remedies|checker|freeze|upgrade [ARGUMENT…]
set -euo pipefail
root=$(realpath "$(dirname "$0")/..")
program=$root/tests/compat/${1:?name a program of tests/compat}.py
export CFGSTORE_BUILD_DIR=${CFGSTORE_BUILD_DIR:-$root/build} PATH=$PATH:/usr/sbin:/sbin
if [ "$(id -u)" -ne 0 ]; then
    [[ $1 == @(freeze|upgrade) ]] || exec python3 -B -u "$program" "${@:2}"
    echo "test-compat: run this as root, because it creates a network namespace" >&2
    exit 1
fi
# The stored clusters and rules name fixed ports, which are free only in a network of their own.
exec unshare --net --mount sh -ec 'ip link set lo up; mount -t tmpfs tmpfs /dev/shm; exec python3 -B -u "$@"' \
    sh "$program" "${@:2}"
