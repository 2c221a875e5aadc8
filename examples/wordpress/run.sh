#!/usr/bin/env bash
# Runs WordPress on loopback until Ctrl-C, with a database and a store of its own in a temporary folder.
# It needs `make build` and `scripts/setup.sh test-frameworks`.
# usage: run.sh [PORT]    default: 8080
set -euo pipefail
example=$(dirname "$(realpath "$0")") && repository=$(realpath "$example/../..")
build=$(realpath "${CFGSTORE_BUILD_DIR:-$repository/build}")
address=127.0.0.1:${1:-8080}
wordpress=${CFGSTORE_FRAMEWORK:-$("$repository/scripts/fetch/get-framework.sh" wordpress trixie)}/usr/share/wordpress
folder=$(mktemp -d) && site=$folder/site
export CFGSTORE_DATA_DIR=$folder/store PATH=$PATH:/usr/sbin
unset CFGSTORE_ENDPOINTS
cfgctl=("$build/cfgctl" --timeout 60)
php=("${CFGSTORE_PHP:-php}" -d "cfgstore.cfgstored=$build/cfgstored")
php -r 'exit((int) !extension_loaded("cfgstore"));' || php+=(-d "extension=$build/cfgstore.so")

servers=()
finish() {
    kill "${servers[@]}" 2>/dev/null || true
    wait
    "${cfgctl[@]}" stop --all >/dev/null
    rm -rf "$(readlink "$CFGSTORE_DATA_DIR/mirror")" "$folder"
}
trap finish EXIT
trap exit INT TERM

# The database accepts every user, so it has only a socket in the private folder.
mkdir -p "$folder/database/wordpress" "$site"
mariadbd --no-defaults --datadir="$folder/database" --socket="$folder/database.sock" --skip-networking --skip-grant-tables \
    --skip-innodb --default-storage-engine=MyISAM --user="$(id -un)" >"$folder/database.log" 2>&1 &
servers+=($!)

# PHP resolves links, so the files that look for wp-config.php are copied.
cp -r "$wordpress"/{*.php,wp-admin} "$site"
cp -r "$example"/{wp-config.php,wp-content} "$site"
ln -s "$wordpress/wp-includes" "$site/wp-includes"
ln -s "$repository/bindings/php" "$site/cfgstore"
cp "$site/cfgstore/wordpress/cfgstore.php" "$site/wp-content/mu-plugins"

"${cfgctl[@]}" apply -f "$example/config" --prefix /blog/base/ >/dev/null
"${cfgctl[@]}" put /blog/local/constants/DB_HOST "\"localhost:$folder/database.sock\"" >/dev/null

until [ -S "$folder/database.sock" ]; do
    kill -0 "${servers[0]}" 2>/dev/null || { cat "$folder/database.log" >&2; exit 1; }
    sleep 0.05
done
password=$(cd "$site" && "${php[@]}" "$example/install.php" "http://$address")

"${php[@]}" -q -S "$address" -t "$site" &
servers+=($!)
cat <<TEXT
The site's files are in $site
Log in at http://$address/wp-admin/tools.php?page=cfgstore as admin, with the password $password
Change the title, and reload http://$address/:
    $build/cfgctl --data-dir $CFGSTORE_DATA_DIR put /blog/local/options/blogname '"A new title"'
TEXT
wait -n
