#!/usr/bin/env bash
# Checks the mirror's order of memory accesses, builds the packages for each platform, and tests their files with a PHP
# for that platform. qemu runs the programs of another processor. Emulation does not show ARM's order of memory
# accesses, which is why a model checker tries that for the mirror.
# For musl, the tests use Debian's musl, with PHP 8.2 and php-fpm, the table of cases for PHP, C and Python, and a
# cluster with TLS. For ARM64 with glibc, they use Debian's PHP 8.2 and php-fpm, the C library and such a cluster.
# Only built are musl's extension for PHP 8.4, Python's module for ARM64, and ARM64 with musl. No build runs on a
# machine with musl or ARM.
# usage: test-platforms.sh [PLATFORM…]    default: musl on this processor, and aarch64-gnu
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/fetch/platform.sh
. scripts/fetch/platform.sh
[ $# -gt 0 ] || set -- "$(uname -m)-musl" aarch64-gnu
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
status=0

# Neither Debian nor conda-forge has a Python with musl. The table of cases needs two of its optional modules.
compile_python() (
    rm -rf "$platform_folder/python" && mkdir "$platform_folder/python" && cd "$platform_folder/python"
    use_debian deb-src bookworm "$PWD/apt"
    debian_source python3.11
    cd python3.11
    printf '%s\n' '*static*' '_contextvars _contextvarsmodule.c' 'select selectmodule.c' >Modules/Setup.local
    # configure refuses a system that differs from the one which gcc reports.
    CC=$platform_folder/cc OPT=-O0 quietly ./configure --build="$arch-linux-gnu"
    quietly make -j"$(nproc)" python pybuilddir.txt
)

# Unpacks the archive and the wheel into the layout of build/test.
unpack() {
    rm -rf "$build" && mkdir -p "$build"/{archive,path}
    tar -xzf "dist/$platform"/cfgstore-*.tar.gz -C "$build/archive" --strip-components=1
    cp -a "$build"/archive/{bin/*,include/*,lib/libcfgstore.so*,lib/php/8.2/*} "$build/"
    python3 -m zipfile -e "dist/$platform"/cfgstore-*.whl "$build/python"
    emulate "$build"/{cfgstored,cfgctl}
    cp "$target/portable/tools/bin/$platform-run" "$build/run"
    # shellcheck disable=SC2016 # the script expands these
    printf '#!/bin/sh\nPATH=%s:$PATH exec %s-cc "$@"\n' "'$target/portable/tools/bin'" "$platform" >"$build/path/cc"
    chmod +x "$build/path/cc"
    [ "$libc" = gnu ] || ln -sf "$platform_folder/cc" "$build/path/cc"
}

scripts/setup.sh test-platforms
CARGO_TARGET_DIR=$target/model cargo test --quiet --locked --manifest-path core/mirror/model/Cargo.toml
# The tests move data between the platform's programs and this machine's.
scripts/test/prepare.sh php-ext/tests tests/operations/platforms tests/operations/packages
for name; do
    use_platform "$name"
    [[ ${#runner[@]} -eq 0 || $libc = gnu ]] || { echo "test-platforms: there is no PHP to test $platform with" >&2 && exit 2; }
    "${MAKE:-make}" --no-print-directory packages PLATFORM="$platform" PHP_VERSIONS=8.2 LTO="${LTO:-no}"
    config=$(scripts/get-php.sh 8.2 "$platform") build=$PWD/build/test-$platform
    php=${config%/bin/*} python=$platform_folder/python/python3.11/python
    unpack
    tests=(php-ext/tests)
    echo "NOT CHECKED on $platform: the same .phpt tests under valgrind, which make test-php-memory runs with glibc"
    if [ ${#runner[@]} -eq 0 ]; then
        [ -e "${python%/*}/pybuilddir.txt" ] || compile_python
        tests+=(tests/conformance)
    else
        echo "NOT CHECKED on $platform: the table of cases, which needs a Python for that processor"
        echo "NOT CHECKED on $platform: cfgctl doctor, which starts itself again and so leaves the emulator"
    fi
    (
        export PATH=$build/path:$php/bin:$PATH PHP_CONFIG=$config CFGSTORE_PYTHON=$python CFGSTORE_BUILD_DIR=$build
        export CFGSTORE_PLATFORM=$platform
        tests/run -q -n 4 -k "not valgrind" "${tests[@]}" || status=1
        tests/run -q --long tests/operations/platforms/test_build.py && exit "$status"
    ) || status=1
done
exit "$status"
