#!/usr/bin/env bash
# Bundles core/console/web into core/console/page, which the programs embed. If that is up to date, the script needs no
# Node.js and changes no file, so cargo compiles nothing again. Several calls may run at the same time.
# usage: build-console.sh [--optional | --with-tools]
# --optional    succeeds without a page if Node.js is missing or its packages cannot be downloaded
# --with-tools  also provides node_modules and the generated types, for the type checker and the tests
set -euo pipefail
mode=${1:-}
[[ $mode == @(|--optional|--with-tools) ]] || { echo "usage: $0 [--optional | --with-tools]" >&2 && exit 2; }
cd "$(dirname "$0")/../core/console"
exec 9<.
flock 9

# give_up REASON: a page of an older source must not stay, because it may not fit the server.
give_up() {
    if [ "$mode" != --optional ]; then echo "console: $1" >&2 && exit 1; fi
    rm -f page/*.gz
    echo "console: this build has no web console, because $1" >&2
    exit 0
}
has_packages() { cmp -s web/package-lock.json web/node_modules/.made-from; }

source=$(find web ../proto/{proto,src/rpc.rs} ../../scripts/{build-console.sh,build/npm-packages.mjs} \
    \( -name node_modules -o -path web/dist -o -path web/src/gen -o -path web/tests \) -prune -o -type f -print0 |
    LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum)
if [ -e page/index.html.gz ] && [ "$source" = "$(cat page.sha256 2>/dev/null)" ]; then
    if [ "$mode" != --with-tools ] || { has_packages && [ -d web/src/gen ]; }; then exit 0; fi
fi

if ! command -v npm >/dev/null || ! node -e 'process.exit(parseInt(process.versions.node) < 18 ? 1 : 0)' 2>/dev/null; then
    give_up "Node.js 18 or later and npm were not found; install them (on Debian: apt-get install npm), and build again"
fi
echo "console: building the page" >&2
export npm_config_update_notifier=false
rm -f page.sha256
if ! has_packages; then
    (cd web && npm ci --ignore-scripts --include=dev --include=optional --no-audit --no-fund --loglevel=error >/dev/null) ||
        give_up "npm could not install the page's packages; see its messages above"
    cp web/package-lock.json web/node_modules/.made-from
fi
(cd web && npm run --silent build >&2)
node ../../scripts/build/npm-packages.mjs notices >web/dist/licenses.txt

mkdir -p page
# index.html is the last, because build.rs takes it as the sign of a complete page.
for name in console.js console.css icon.svg licenses.txt index.html; do
    zcat "page/$name.gz" 2>/dev/null | cmp -s - "web/dist/$name" || gzip -9n <"web/dist/$name" >"page/$name.gz"
done
echo "$source" >page.sha256
