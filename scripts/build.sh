#!/usr/bin/env bash
# Builds the named parts (default: all) with one call of cargo, and copies the files that users install into one
# directory. It installs no package.
# usage: build.sh DIRECTORY [--lto | --pgo] [server] [php] [c] [python]
# --lto links cfgstored with link-time optimisation, and --pgo adds profile-guided optimisation.
# CFGSTORE_PROFILE names another profile of Cargo.toml. With CARGO_BUILD_TARGET, CFGSTORE_RUNNER names an emulator for it.
set -euo pipefail
out=$(realpath -m "${1:-$(dirname "$0")/../build}")
mkdir -p "$out"
[ $# -eq 0 ] || shift
cd "$(dirname "$0")/.."
profile=${CFGSTORE_PROFILE:-release} server=
case ${1:-} in
    --lto) profile=${CFGSTORE_PROFILE:-server} && shift ;;
    --pgo) profile=server; scripts/build-console.sh --optional; server=$(scripts/build/build-pgo.sh); shift ;;
esac
[ $# -gt 0 ] || set -- server php c python

packages=()
for part; do
    case $part in
        server) packages+=(-p cfgstore-server -p cfgstore-cli) ;;
        php) packages+=(-p cfgstore-php) ;;
        c) packages+=(-p cfgstore-ffi) ;;
        python) packages+=(-p cfgstore-python) ;;
        *) echo "build: '$part' is not a part; the parts are server, php, c and python" >&2 && exit 2 ;;
    esac
done
scripts/build/check-tools.sh "$@"
if [[ " $* " == *" php "* && -n ${PHP_CONFIG:-} && -z ${PHP:-} ]] && [ -x "$("$PHP_CONFIG" --php-binary)" ]; then
    PHP=$("$PHP_CONFIG" --php-binary)
    export PHP
fi
[[ " $* " != *" server "* ]] || scripts/build-console.sh --optional
if [ "$profile" = server ]; then
    export CFGSTORE_OTHER_WRAPPER=${RUSTC_WRAPPER:-}
    export RUSTC_WRAPPER=$PWD/scripts/build/rustc-lto.sh CARGO_PROFILE_SERVER_LTO=false
fi
"${CARGO:-cargo}" build --locked --profile "$profile" "${packages[@]}"
target=${CARGO_TARGET_DIR:-target}/${CARGO_BUILD_TARGET:+$CARGO_BUILD_TARGET/}$profile

# install replaces the file: a running process keeps the one it has mapped
for part; do
    case $part in
        server)
            install -m 755 "${server:-$target/cfgstored}" "$target/cfgctl" "$out/"
            rm -rf "${out:?}/share"
            for program in cfgstored cfgctl; do ${CFGSTORE_RUNNER:+"$CFGSTORE_RUNNER"} "$out/$program" --write-manuals "$out/share"; done
            notices=core/console/page/licenses.txt.gz
            [ ! -e $notices ] || install -D -m 644 <(zcat $notices) "$out/share/doc/cfgstore/console-notices.txt"
            ;;
        php) install -m 755 "$target/libcfgstore_php.so" "$out/cfgstore.so" ;;
        c)
            install -m 755 "$target/libcfgstore.so" "$out/libcfgstore.so.0"
            ln -sf libcfgstore.so.0 "$out/libcfgstore.so"
            install -m 644 "$target/libcfgstore.a" include/cfgstore.h "$out/"
            ;;
        python)
            install -D -m 755 "$target/libcfgstore_python.so" "$out/python/cfgstore.abi3.so"
            install -m 644 bindings/python/cfgstore.pyi "$out/python/"
            ;;
    esac
done
# Only a complete build has a bill of materials, so that the other parts need no Python.
[ $# -lt 4 ] || scripts/build/sbom.py "${packages[@]}" >"$out/cfgstore.cdx.json"
