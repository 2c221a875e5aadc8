#!/usr/bin/env bash
# Runs the benchmarks of the store, the log and the mirror. Absolute figures depend on the machine, so compare ratios.
set -euo pipefail
cd "$(dirname "$0")/.."
for part in store replica mirror; do
    echo "== core/$part"
    cargo bench --locked --quiet -p "cfgstore-$part" --benches
done
