#!/usr/bin/env bash
# Prints the path of actionlint, which it first installs below $CFGSTORE_FOREIGN_DIR (default: target/foreign).
set -euo pipefail
here=$(dirname "$0")
version=1.7.12
prefix=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-$here/../../target/foreign}/actionlint-$version")

from_conda() {
    command -v micromamba >/dev/null &&
        micromamba create -qy -p "$prefix" --override-channels -c conda-forge --no-deps "actionlint==$version"
}

if [ ! -x "$prefix/bin/actionlint" ]; then
    from_conda || GOBIN=$prefix/bin "$here/go.sh" install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
fi >&2
echo "$prefix/bin/actionlint"
