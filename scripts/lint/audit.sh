#!/usr/bin/env bash
# Checks the dependencies against deny.toml with cargo-deny: licences, sources, banned crates and advisories.
# Also checks that the crates in patches/ replace those of the registry, and checks the console's npm packages.
# The advisories need the RustSec database from GitHub, and npm's registry. If they cannot be fetched, the script fails, or with
# --allow-offline prints a line that begins with "NOT CHECKED".
# usage: audit.sh [--allow-offline]
set -euo pipefail
cd "$(dirname "$0")/../.."
version=0.19.0
prefix=$(realpath -m "${CARGO_TARGET_DIR:-target}")/cargo-deny-$version
PATH=$prefix/bin:$PATH

# Cargo only warns if a patch no longer fits the version that a dependency asks for, and then takes the registry's crate.
for patch in patches/*/; do
    name=$(basename "$patch")
    if grep -A2 -Fx "name = \"$name\"" Cargo.lock | grep '^source = ' >/dev/null; then
        echo "audit: Cargo.lock has the registry's $name; give $patch the version that is asked for there" >&2
        exit 1
    fi
done

# conda-forge's build saves the minutes that compiling takes.
from_conda() {
    command -v micromamba >/dev/null &&
        micromamba create -qy -p "$prefix" --override-channels -c conda-forge "cargo-deny==$version"
}

if [ "$(cargo-deny --version 2>/dev/null)" != "cargo-deny $version" ]; then
    echo "audit: installing cargo-deny $version in $prefix"
    from_conda || cargo install --locked --root "$prefix" "cargo-deny@$version"
fi

scripts/build/npm-packages.mjs check
cargo-deny --locked check licenses sources bans
if timeout 120 cargo-deny fetch db; then
    cargo-deny --locked check --disable-fetch advisories
else
    echo "NOT CHECKED: security advisories, because the RustSec database could not be fetched." \
        "Run \`make audit\` on a machine that reaches GitHub."
    [ "${1:-}" = --allow-offline ]
fi

# npm fails both for a finding and for a registry that does not respond. Only the former gives a report.
report=$(cd core/console/web && timeout 120 npm audit --package-lock-only --omit=dev --json 2>/dev/null) && is_clean=yes || is_clean=
if [[ $report != *'"auditReportVersion"'* ]]; then
    echo "NOT CHECKED: security advisories of the console's packages, because npm's registry gave none."
    [ "${1:-}" = --allow-offline ]
elif [ -z "$is_clean" ]; then
    printf '%s\naudit: update these packages in core/console/web\n' "$report" >&2
    exit 1
fi
