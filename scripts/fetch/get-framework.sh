#!/usr/bin/env bash
# Prints a folder with a framework from a Debian suite, which is unpacked into target/foreign/frameworks/NAME-SUITE once. Libraries are
# in its usr/share/php, and its autoload.php makes that the include path. Nothing is installed on the machine.
# The packages.txt beside its tests names the packages, one on each line. Suites after a name limit it to those suites.
# The PHP libraries that the packages depend on are unpacked too.
# usage: get-framework.sh laravel|symfony|wordpress|applications|environments bookworm|trixie|forky
set -euo pipefail
cd "$(dirname "$0")/../.."
list=$(find bindings/php/tests tests -ipath "*/${1:-}/packages.txt")
[[ $# -eq 2 && -f $list && $2 == @(bookworm|trixie|forky) ]] ||
    { echo "usage: get-framework.sh laravel|symfony|wordpress|applications|environments bookworm|trixie|forky" >&2; exit 2; }
suite=$2
folder=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-target/foreign}/frameworks")/$1-$suite
wanted=$(sed 's/#.*//' "$list" | awk -v suite="$suite" 'NF == 1 || $0 " " ~ "[ \t]" suite "[ \t]" { print $1 }' | sort -u)
# shellcheck source=scripts/fetch/debian-suite.sh
. scripts/fetch/debian-suite.sh

unpack() {
    local packages libraries package root=$work/root
    mapfile -t packages <<<"$wanted"
    use_debian deb "$suite" "$work"
    mapfile -t libraries < <("${apt[@]}" install --print-uris --no-install-recommends "${packages[@]}" |
        sed -nE 's/^[^ ]+ (php-[^_]+)_[^ ]+_all\.deb .*/\1/p')
    (cd "$work/archives" && "${apt[@]}" download "${packages[@]}" "${libraries[@]}")
    mkdir -p "$root/usr/share/php"
    for package in "$work"/archives/*.deb; do dpkg-deb -x "$package" "$root"; done
    # Debian's autoloaders and links name the place where the packages would be installed.
    { grep -rlZ --include='*.php' /usr/share/php "$root/usr/share" || true; } | xargs -0r sed -i "s#/usr/share/php#$folder&#g"
    find "$root" -type l -lname '/*' -print0 | while IFS= read -rd '' link; do ln -sfn "$folder$(readlink "$link")" "$link"; done
    cat >"$root/autoload.php" <<'PHP'
<?php
set_include_path(__DIR__ . '/usr/share/php');
// Symfony asks this class which packages exist. It is Composer's, and has no autoloader in Debian.
if (!class_exists(Composer\InstalledVersions::class)) {
    require_once stream_resolve_include_path('Composer/InstalledVersions.php') ?: '/usr/share/php/Composer/InstalledVersions.php';
}
PHP
    echo "$wanted" >"$root/packages.txt"
    rm -rf "$folder"
    mv "$root" "$folder"
}

mkdir -p "${folder%/*}"
exec 9>"$folder.lock" && flock 9
if [ "$(cat "$folder/packages.txt" 2>/dev/null)" != "$wanted" ]; then
    work=$folder.work
    trap 'rm -rf "$work"' EXIT
    rm -rf "$work"
    unpack >&2
fi
echo "$folder"
