#!/usr/bin/env bash
# Copies parts of a finished build (default: those that it has) into the system, or removes them. It compiles
# nothing, changes no setting and touches no data. For the server, root also gets the folder for backups.
# usage: install.sh [--remove] DIRECTORY [server] [php] [c | c-runtime | c-dev]
# DESTDIR, PREFIX (/usr/local) and LIBDIR (PREFIX/lib) have their usual meanings. PHP_CONFIG selects the PHP.
set -euo pipefail
source=$(cd "$(dirname "$0")/.." && pwd)
remove=
[ "${1:-}" != --remove ] || { remove=yes && shift; }
build=${1:?usage: install.sh [--remove] DIRECTORY [PART…]}
shift
prefix=${PREFIX:-/usr/local}
libdir=${LIBDIR:-$prefix/lib}
root=${DESTDIR:-}
umask 022

fail() {
    echo "install: $*" >&2
    exit 1
}

# place MODE FROM TO. `install` replaces the file, so a running process keeps the one that it has mapped.
place() {
    if [ -n "$remove" ]; then
        rm -f "$root$3"
        return
    fi
    [ -e "$2" ] || fail "$2 is missing; run \`make build\` first"
    install -D -m "$1" "$2" "$root$3" ||
        fail "cannot write $root$3; run this as root, or choose another PREFIX and leave out the part php"
}

link() {
    if [ -n "$remove" ]; then rm -f "$root$2"; else ln -sf "$1" "$root$2"; fi
}

# The installed files name each other by relative paths, so the whole tree can be moved.
template() {
    local version include
    version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$source/Cargo.toml")
    include=$(realpath -ms --relative-to="$libdir" "$prefix/include")
    place 644 <(sed -e "s|@VERSION@|$version|" -e "s|@INCLUDE@|$include|" "$source/ffi/$(basename "$1").in") "$1"
}

server() {
    place 755 "$build/cfgstored" "$prefix/bin/cfgstored"
    place 755 "$build/cfgctl" "$prefix/bin/cfgctl"
    rm -f "$root$prefix"/share/man/man1/{cfgstored,cfgctl,cfgctl-*}.1 "$root$prefix"/share/zsh/site-functions/_cfg{stored,ctl} \
        "$root$prefix"/share/{bash-completion/completions/cfg{stored,ctl},fish/vendor_completions.d/cfg{stored,ctl}.fish}
    rm -f "$root$prefix/share/doc/cfgstore/console-notices.txt"
    rmdir "$root$prefix/share/doc/cfgstore" 2>/dev/null || true
    [ -z "$remove" ] || return 0
    local file
    while IFS= read -r file; do
        place 644 "$build/$file" "$prefix/$file"
    done < <(cd "$build" && find share -type f)
    if [ -z "$root" ] && [ -e /usr/bin/cfgstored ] && [ ! /usr/bin/cfgstored -ef "$prefix/bin/cfgstored" ]; then
        echo "install: the systemd units start /usr/bin/cfgstored, and so may PHP; remove that, or install with PREFIX=/usr" >&2
    fi
    [ -n "$root" ] || [ "$(id -u)" -ne 0 ] || create_backup_folder
}

# A member that a web server's user runs could not create this folder. Without a store, it belongs to root, and
# `cfgctl cluster create` or `cfgctl join` gives it to the store's user. Until then, every user may see that it is empty,
# because a new store serves no data beside a folder that it cannot read.
create_backup_folder() {
    local backups=/var/backups/cfgstore owner
    owner=$(stat -L -c %u /var/lib/cfgstore 2>/dev/null || echo 0)
    [ -e $backups ] || install -d -m 700 -o "$owner" $backups ||
        echo "install: cannot create $backups; a member of a cluster needs it, or --backup-dir" >&2
    [ -e /var/lib/cfgstore ] || find $backups -maxdepth 0 -type d -user root -empty -exec chmod 755 {} + || true
}

c-runtime() {
    place 644 "$build/libcfgstore.so.0" "$libdir/libcfgstore.so.0"
    # musl has no cache of libraries.
    [ -n "$root" ] || [ "$(id -u)" -ne 0 ] || [ -e /etc/alpine-release ] || PATH=$PATH:/sbin ldconfig
}

c-dev() {
    place 644 "$build/cfgstore.h" "$prefix/include/cfgstore.h"
    place 644 "$build/libcfgstore.a" "$libdir/libcfgstore.a"
    link libcfgstore.so.0 "$libdir/libcfgstore.so"
    template "$libdir/pkgconfig/cfgstore.pc"
    template "$libdir/cmake/cfgstore/cfgstoreConfig.cmake"
    template "$libdir/cmake/cfgstore/cfgstoreConfigVersion.cmake"
    [ -z "$remove" ] || rmdir "$root$libdir/cmake/cfgstore" 2>/dev/null || true
}

php() {
    place 644 "$build/cfgstore.so" "$extensions/cfgstore.so"
}

[[ $prefix == /* && $libdir == /* ]] || fail "PREFIX and LIBDIR must be absolute paths"
if [ $# -eq 0 ] && [ -n "$remove" ]; then
    set -- server c
    # The extension's place does not depend on PREFIX, so it may belong to another installation.
    if [ -e "$build/cfgstore.so" ]; then set -- "$@" php; else echo "install: PARTS=php removes the extension"; fi
elif [ $# -eq 0 ]; then
    [ ! -e "$build/cfgstored" ] || set -- server
    [ ! -e "$build/libcfgstore.so.0" ] || set -- "$@" c
    [ ! -e "$build/cfgstore.so" ] || set -- "$@" php
    [ $# -gt 0 ] || fail "$build has no build; run \`make build\` first"
fi
if [[ " $* " == *" php "* ]] && ! extensions=$("${PHP_CONFIG:-php-config}" --extension-dir 2>/dev/null); then
    fail "nothing was changed, because ${PHP_CONFIG:-php-config} does not run. Install PHP's development files (php-dev)," \
        'set PHP_CONFIG, or leave out the extension with PARTS="server c"'
fi
if [[ $remove && -z $root ]]; then
    # shellcheck source=deploy/packages/links.sh
    . "$source/deploy/packages/links.sh"
    case " $* " in
        *" server "*) warn_of_missing_server ;;
        *" php "*) warn_of_missing_extension PHP ;;
    esac
fi
for part; do
    case $part in
        server | c-runtime | c-dev | php) "$part" ;;
        c) c-dev; c-runtime ;;
        python) echo "install: Python's module is installed by \`pip install .\`" ;;
        *) fail "'$part' is not a part; the parts are server, php and c" ;;
    esac
done
