#!/usr/bin/env bash
# Checks that the demo can run twice and leaves no process behind when it is stopped.
set -euo pipefail
cd "$(dirname "$0")/.."
export CFGSTORE_DEMO_DIR; CFGSTORE_DEMO_DIR=$(mktemp -d)
trap 'examples/shop/demo.sh stop; rm -rf "$CFGSTORE_DEMO_DIR"' EXIT
examples/shop/demo.sh start
examples/shop/demo.sh start
# `make demo` leaves its programs in a subfolder of the build, and `make demo-stop` must find them there.
mkdir "$CFGSTORE_DEMO_DIR/build"
ln -s "$(realpath "${CFGSTORE_BUILD_DIR:-build}")" "$CFGSTORE_DEMO_DIR/build/demo"
CFGSTORE_BUILD_DIR=/nonexistent make --no-print-directory demo-stop BUILD="$CFGSTORE_DEMO_DIR/build"
if pgrep -f -- "$CFGSTORE_DEMO_DIR"; then
    echo "the demo left these processes behind" >&2
    exit 1
fi
