#!/usr/bin/env bash
# Prints the path of a php-config for the given PHP version. Its --php-binary runs on this machine, and its phpize is
# in the same folder. A PHP that the machine lacks is put into target/ once:
#   8.2, 8.4, 8.6       the packages of Debian 12, 13 and experimental. For musl, the headers of their source, and a build
#                       of 8.2 for this machine's processor
#   those with -zts     a minimal thread-safe command line, compiled from that source
#   8.2-debug           a thread-safe build with the engine's checks for leaks, reference counts and immutable values
#   others              conda-forge, which has 8.1 and 8.5 and needs micromamba
# To use a version that no source has, such as 8.3, install it with the prefix target/php-versions/VERSION.
# usage: get-php.sh VERSION[-zts | -debug] [PLATFORM]
set -euo pipefail
[[ $# -le 2 && ${1:-} =~ ^[0-9]+\.[0-9]+(-zts|-debug)?$ ]] ||
    { echo "usage: get-php.sh VERSION[-zts] [PLATFORM], for example 8.4" >&2; exit 2; }
cd "$(dirname "$0")/.."
# shellcheck source=scripts/fetch/platform.sh
. scripts/fetch/platform.sh
use_platform "${2:-$own_platform}"
name=$1 version=${1%-*}
prefix=$(realpath -m "${CARGO_TARGET_DIR:-target}")/php-versions/$name
[ "$platform" = "$own_platform" ] || prefix=$platform_folder/php-$name
declare -A debian_suites=([8.2]=bookworm [8.4]=trixie [8.6]=experimental)

# Unpacks PHP with its libraries, and writes wrappers that run it with that suite's C library.
# shellcheck disable=SC2016 # the wrappers expand these
from_debian() {
    local root=$prefix/root libraries package program
    use_debian deb "${debian_suites[$version]}" "$work" "${debian_arch:-}"
    local packages=("php$version"-{cli,cgi,fpm,intl,mbstring,xml,sqlite3,mysql})
    # Debian builds APCu only for a suite's default PHP.
    [ "${debian_suites[$version]}" = experimental ] || packages+=("php$version-apcu")
    "${apt[@]}" install --download-only --no-install-recommends "${packages[@]}"
    (cd "$work/archives" && "${apt[@]}" download "php$version-dev")
    mkdir -p "$root" "$prefix/bin"
    for package in "$work"/archives/*.deb; do dpkg-deb -x "$package" "$root"; done
    libraries=$root/usr/lib/$arch-linux-gnu
    for program in bin/php bin/php-cgi sbin/php-fpm; do
        printf '#!/bin/sh\nexec %s "%s" --argv0 "$0" --library-path "%s" "%s" -d "extension_dir=%s" "$@"\n' "${runner[0]:-}" \
            "$(find "$root" -type f -name 'ld-linux*')" "$libraries:$root/lib/$arch-linux-gnu" \
            "$root/usr/$program$version" "$root"/usr/lib/php/20* >"$prefix/bin/${program#*/}"
    done
    printf '#!/bin/sh\n[ "$1" != --php-binary ] || exec echo "%s"\n"%s" "$@" | sed "s|/usr|%s|g"\n' \
        "$prefix/bin/php" "$root/usr/bin/php-config$version" "$root/usr" >"$prefix/bin/php-config"
    # This phpize takes PHP's files from the unpacked packages, and libtool's from the machine.
    sed -E 's#^(phpdir|includedir)="#&'"$root#" "$root/usr/bin/phpize$version" >"$prefix/bin/phpize"
    chmod +x "$prefix"/bin/*
}

# compile OPTION…: runs configure with these options, and make, in the current folder.
compile() {
    quietly ./configure --prefix="$prefix" "$@"
    # `make bench-musl` needs an engine as fast as Debian's. The rest of PHP is not worth the time.
    [[ ! -d Zend || $libc != musl ]] ||
        quietly make -j"$(nproc)" EXTRA_CFLAGS=-O2 Zend/zend_{execute,hash,alloc,variables}.lo
    quietly make -j"$(nproc)"
    quietly make install
}

# Neither Debian nor conda-forge has a PHP with threads or with musl.
from_source() {
    local options=(--disable-all --disable-phpdbg --without-pear)
    echo "get-php: compiling PHP $name for $platform, which takes a few minutes"
    use_debian deb-src "${debian_suites[$version]}" "$work"
    cd "$work"
    debian_source "php$version"
    # The machine's libraries, and valgrind's headers, do not fit musl.
    export CFLAGS=-O0 PKG_CONFIG_LIBDIR=$prefix/lib/pkgconfig
    case $name in
        *-zts) options+=(--enable-zts --disable-cgi) ;;
        *-debug) CFLAGS="-O0 -g1 -DZEND_RC_DEBUG=1" options+=(--enable-zts --enable-debug) ;;
    esac
    [ "$libc" = gnu ] || export CC=$platform_folder/cc
    if [[ $name != *-zts ]]; then
        # The extension's tests need these.
        options+=(--enable-{fpm,posix,pcntl,opcache,ctype,session,tokenizer} --disable-opcache-jit --with-sodium)
        debian_source libsodium
        (cd libsodium && quietly autoreconf -i && compile --disable-shared --with-pic)
    fi
    (cd "php$version" && compile "${options[@]}")
    [[ $name != *-zts ]] || return 0
    debian_source php-apcu
    # APCu's release has its sources in a folder of its own.
    cd "$(dirname "$(find php-apcu -name config.m4 | head -1)")"
    quietly "$prefix/bin/phpize"
    compile --with-php-config="$prefix/bin/php-config"
}

# A build of the extension needs the headers for its platform, but asks the program only for its version.
headers_only() {
    local config
    config=$(scripts/get-php.sh "$version")
    use_debian deb-src "${debian_suites[$version]}" "$work"
    cd "$work"
    debian_source "php$version"
    cd "php$version"
    CC=$platform_folder/cc PKG_CONFIG_LIBDIR=/nonexistent quietly ./configure --prefix="$prefix" --host="$triple" --disable-all
    quietly make install-headers install-programs install-build
    ln -s "$("$config" --php-binary)" "$prefix/bin/php"
}

from_conda() {
    command -v micromamba >/dev/null || { echo "get-php: install micromamba to get PHP $version"; exit 2; }
    micromamba create -qy -p "$prefix" --override-channels -c conda-forge "php=$version"
}

if [[ ! -x $prefix/bin/php-config && $name/$platform = "$version/$own_platform" ]] && command -v "php-config$version"; then exit 0; fi
mkdir -p "${prefix%/*}"
exec 9>"$prefix.lock" && flock 9
if [ ! -x "$prefix/bin/php-config" ]; then
    work=$prefix.work
    # A failed attempt must leave nothing that looks like an installation.
    trap 'rm -rf "$work" "$prefix"' EXIT
    rm -rf "$work" "$prefix"
    fetch_libc >&2
    case $name/$platform in
        8.[246]/*-gnu) from_debian ;;
        8.2/"$(uname -m)"-musl | 8.[246]-*/"$own_platform") from_source ;;
        8.[246]/*-musl) headers_only ;;
        *.[0-9]/"$own_platform") from_conda ;;
        *) echo "get-php: there is no source for PHP $name on $platform: install it with the prefix $prefix" && exit 1 ;;
    esac >&2
    trap 'rm -rf "$work"' EXIT
fi
echo "$prefix/bin/php-config"
