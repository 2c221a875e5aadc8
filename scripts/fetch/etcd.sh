#!/usr/bin/env bash
# Prints the path of the etcd that tests/foreign/etcd/go.mod pins, which it first builds below $CFGSTORE_FOREIGN_DIR
# (default: target/foreign). Like etcd's releases, and unlike the programs of foreign.sh, this build is optimised.
set -euo pipefail
root=$(realpath "$(dirname "$0")/../..")
program=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-$root/target/foreign}/etcd/etcd")

cd "$root/tests/foreign/etcd"
CGO_ENABLED=0 "$root/scripts/fetch/go.sh" --optimised build -gcflags=all=-dwarf=false -ldflags=-w \
    -o "$program" go.etcd.io/etcd/server/v3 >&2
echo "$program"
