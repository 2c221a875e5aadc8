#!/usr/bin/env bash
# Gives link-time optimisation to cfgstored alone, because cfgctl mostly waits for the network. A profile cannot do that
# for one package, and a second profile would compile every dependency again.
# usage: rustc-lto.sh RUSTC ARGUMENT…
set -- "${@/#embed-bitcode=no/embed-bitcode=yes}"
case ${CARGO_CRATE_NAME:-} in
    cfgstored) set -- "$@" -Clto=fat ;;
    # Nothing else links these crates, so they need no machine code of their own.
    cfgstore_daemon | cfgstore_consul | cfgstore_dns | hickory_proto) set -- "$@" -Clinker-plugin-lto ;;
esac
exec ${CFGSTORE_OTHER_WRAPPER:+"$CFGSTORE_OTHER_WRAPPER"} "$@"
