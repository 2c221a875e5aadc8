#!/usr/bin/env bash
# Leaves cfgctl, which mostly waits for the network, out of link-time optimisation. A profile cannot do that for one
# package, and a second profile would compile every dependency again.
# usage: rustc-lto.sh RUSTC ARGUMENT…
[ "${CARGO_BIN_NAME:-}" != cfgctl ] || set -- "$@" -Clto=off
exec "$@"
