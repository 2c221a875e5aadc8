#!/usr/bin/env bash
# Prints the path of a php-config for the given PHP version. Its --php-binary runs on this machine, and its phpize is
# in the same folder. A PHP that the machine lacks is put into target/php-versions/VERSION once:
#   8.2, 8.4            Debian 12's and Debian 13's packages
#   8.2-zts, 8.4-zts    a minimal thread-safe command line, compiled from the source of those packages
#   others              conda-forge, which has 8.1 and 8.5 and needs micromamba
# To use a version that no source has, such as 8.3, install it with that folder as its prefix.
# usage: get-php.sh VERSION[-zts]
set -euo pipefail
[[ $# -eq 1 && $1 =~ ^[0-9]+\.[0-9]+(-zts)?$ ]] || { echo "usage: get-php.sh VERSION[-zts], for example 8.4" >&2; exit 2; }
cd "$(dirname "$0")/.."
name=$1 version=${1%-zts}
prefix=$(realpath -m "${CARGO_TARGET_DIR:-target}")/php-versions/$name
declare -A debian_suites=([8.2]=bookworm [8.4]=trixie)

# shellcheck source=scripts/fetch/debian-suite.sh
. scripts/fetch/debian-suite.sh

# Unpacks PHP with its libraries, and writes wrappers that run it with that suite's C library.
# shellcheck disable=SC2016 # the wrappers expand these
from_debian() {
    local root=$prefix/root libraries package program
    use_debian deb "${debian_suites[$version]}" "$work"
    "${apt[@]}" install --download-only --no-install-recommends "php$version"-{cli,cgi,fpm,apcu,intl,mbstring,xml,sqlite3,mysql}
    (cd "$work/archives" && "${apt[@]}" download "php$version-dev")
    mkdir -p "$root" "$prefix/bin"
    for package in "$work"/archives/*.deb; do dpkg-deb -x "$package" "$root"; done
    libraries=$root/usr/lib/$(uname -m)-linux-gnu
    for program in bin/php bin/php-cgi sbin/php-fpm; do
        printf '#!/bin/sh\nexec "%s" --argv0 "$0" --library-path "%s" "%s" -d "extension_dir=%s" "$@"\n' "$libraries"/ld-linux* \
            "$libraries" "$root/usr/$program$version" "$root"/usr/lib/php/20* >"$prefix/bin/${program#*/}"
    done
    printf '#!/bin/sh\n[ "$1" != --php-binary ] || exec echo "%s"\n"%s" "$@" | sed "s|/usr|%s|g"\n' \
        "$prefix/bin/php" "$root/usr/bin/php-config$version" "$root/usr" >"$prefix/bin/php-config"
    # This phpize takes PHP's files from the unpacked packages, and libtool's from the machine.
    sed -E 's#^(phpdir|includedir)="#&'"$root#" "$root/usr/bin/phpize$version" >"$prefix/bin/phpize"
    chmod +x "$prefix"/bin/*
}

# Neither Debian nor conda-forge has a thread-safe PHP.
from_source() {
    echo "get-php: compiling PHP $name, which takes a few minutes"
    use_debian deb-src "${debian_suites[$version]}" "$work"
    cd "$work"
    "${apt[@]}" source --download-only --tar-only "php$version"
    mkdir php && tar xf php*.orig.tar.?z -C php --strip-components=1 && cd php
    { CFLAGS=-O0 ./configure --prefix="$prefix" --disable-all --enable-zts --disable-cgi --disable-phpdbg --without-pear &&
        make -j"$(nproc)" && make install; } >log 2>&1 || { tail -40 log; exit 1; }
}

from_conda() {
    command -v micromamba >/dev/null || { echo "get-php: install micromamba to get PHP $version"; exit 2; }
    micromamba create -qy -p "$prefix" --override-channels -c conda-forge "php=$version"
}

if [ ! -x "$prefix/bin/php-config" ] && [ "$name" = "$version" ] && command -v "php-config$version"; then exit 0; fi
mkdir -p "${prefix%/*}"
exec 9>"$prefix.lock" && flock 9
if [ ! -x "$prefix/bin/php-config" ]; then
    work=$prefix.work
    # A failed attempt must leave nothing that looks like an installation.
    trap 'rm -rf "$work" "$prefix"' EXIT
    rm -rf "$work" "$prefix"
    case $name in
        8.2 | 8.4) from_debian ;;
        8.2-zts | 8.4-zts) from_source ;;
        *-zts) echo "get-php: there is no source for PHP $name: install it with the prefix $prefix" && exit 1 ;;
        *) from_conda ;;
    esac >&2
    trap 'rm -rf "$work"' EXIT
fi
echo "$prefix/bin/php-config"
