#!/usr/bin/env bash
# Rolls a cluster with agents and php-fpm forward from an earlier commit to the build in $CFGSTORE_BUILD_DIR.
# usage: test-upgrade.sh [COMMIT]
# The commit is built once, below target/upgrade. $CFGSTORE_OLD_BUILD_DIR names a ready build of it instead.
set -euo pipefail
cd "$(dirname "$0")/.."
name=${1:-194d852a}
if ! commit=$(git rev-parse --verify --quiet "$name^{commit}"); then
    echo "test-upgrade: this clone has no commit $name; a shallow clone needs \`git fetch --unshallow\`" >&2
    exit 1
fi

if [ -z "${CFGSTORE_OLD_BUILD_DIR:-}" ]; then
    cache=$(realpath -m "${CARGO_TARGET_DIR:-target}/upgrade/$commit")
    if [ ! -d "$cache/build" ]; then
        echo "test-upgrade: building $name in $cache"
        mkdir -p "$cache/source"
        git archive "$commit" | tar -x -C "$cache/source"
        CARGO_TARGET_DIR=$cache/source/target "$cache/source/scripts/build.sh" "$cache/source/build"
        # The build gets its name only when it is complete.
        mv "$cache/source/build" "$cache/build"
        rm -rf "$cache/source"
    fi
    export CFGSTORE_OLD_BUILD_DIR=$cache/build
fi
exec scripts/test-compat.sh upgrade "$commit"
