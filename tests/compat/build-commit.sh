#!/usr/bin/env bash
# Builds a commit into FOLDER/build, unless that exists.
# usage: build-commit.sh COMMIT FOLDER
set -euo pipefail
commit=$1 cache=$2
[ ! -d "$cache/build" ] || exit 0
mkdir -p "$cache/source"
git archive "$commit" | tar -x -C "$cache/source"
CARGO_TARGET_DIR=$cache/source/target "$cache/source/scripts/build.sh" "$cache/source/build"
# The build gets its name only when it is complete.
mv "$cache/source/build" "$cache/build"
rm -rf "$cache/source"
