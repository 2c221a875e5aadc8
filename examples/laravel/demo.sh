#!/usr/bin/env bash
# Shows live configuration, a unique job and maintenance mode, in a temporary copy of this application with its own store.
#   CFGSTORE_BUILD_DIR  directory with cfgstore.so, cfgstored and cfgctl; default: build/ of the repository
set -euo pipefail
root=$(realpath "$(dirname "$0")/../..")
build=$(realpath -e "${CFGSTORE_BUILD_DIR:-$root/build}")
php=${CFGSTORE_PHP:-php}
"$root/scripts/setup.sh" test-frameworks
folder=$(mktemp -d)
export CFGSTORE_DATA_DIR=$folder/store PATH=$build:$PATH
finish() {
    [ -z "${server:-}" ] || kill "$server"
    mirror=$(readlink "$CFGSTORE_DATA_DIR/mirror" || true)
    cfgctl stop --all >/dev/null || true
    rm -rf "$folder" "$mirror"
}
trap finish EXIT

"$root/examples/laravel/install.sh" "$folder/shop" >"$folder/log" 2>&1 || { cat "$folder/log"; exit 1; }
cd "$folder/shop"
settings=(-d "cfgstore.cfgstored=$build/cfgstored")
"$php" -r 'exit((int) extension_loaded("cfgstore"));' && settings+=(-d "extension=$build/cfgstore.so")

"$php" "${settings[@]}" -S 127.0.0.1:0 -t public >"$folder/log" 2>&1 &
server=$!
until url=$(grep -om1 'http://127.0.0.1:[0-9]*' "$folder/log"); do kill -0 "$server"; sleep 0.1; done

artisan() { "$php" "${settings[@]}" artisan "$@"; }
page() { curl -sS --noproxy '*' -H 'Accept: application/json' -w ' (status %{http_code})\n' "$url"; }
show() { printf '\n$ %s\n' "$*" && "$@"; }

show artisan config:cache
show artisan cfgstore:import shop --force
show page
show cfgctl put /shop/prod/shop/theme/colour '"red"'
show page
show artisan shop:report
show artisan shop:report
show artisan queue:work --stop-when-empty --sleep=0
show artisan down
show page
show artisan up
