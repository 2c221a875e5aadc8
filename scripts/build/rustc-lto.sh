#!/usr/bin/env bash
# Gives link-time optimisation to cfgstored alone, because cfgctl mostly waits for the network. A profile cannot do that
# for one package, and a second profile would compile every dependency again.
# usage: rustc-lto.sh RUSTC ARGUMENT…
set -- "${@/#embed-bitcode=no/embed-bitcode=yes}"
[ "${CARGO_BIN_NAME:-}" != cfgstored ] || set -- "$@" -Clto=fat
exec ${CFGSTORE_OTHER_WRAPPER:+"$CFGSTORE_OTHER_WRAPPER"} "$@"
