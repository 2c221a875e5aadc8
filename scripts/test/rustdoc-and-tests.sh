#!/usr/bin/env bash
# Wraps rustdoc for `cargo test --doc`: builds the documentation with warnings as errors, then runs the examples.
# CFGSTORE_DOCUMENTED is a pattern for the names of the crates whose documentation it builds (default: all).
set -euo pipefail
documentation=()
run_tests=0
skip=0
for argument; do
    if [ "$skip" -eq 1 ]; then skip=0; continue; fi
    case $argument in
        --test) run_tests=1 ;;
        --test-run-directory | --test-args) skip=1 ;;
        *) documentation+=("$argument") ;;
    esac
done
if [ "$run_tests" -eq 1 ]; then
    if [[ $CARGO_PKG_NAME =~ ${CFGSTORE_DOCUMENTED:-.} ]]; then
        # In a shared folder, each crate would write the search index of all others again.
        rustdoc "${documentation[@]}" -D warnings --out-dir "${CARGO_TARGET_DIR:-target}/checked/doc/$CARGO_PKG_NAME"
    fi
    # Few crates have an example, and the search for one would compile the crate again.
    grep -rqE '^\s*//[/!] +(```|    )' "$CARGO_MANIFEST_DIR/src" || exit 0
fi
exec rustdoc "$@"
