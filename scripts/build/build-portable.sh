#!/usr/bin/env bash
# Builds what the packages contain, for glibc 2.28 and newer or for musl. The layout is that of build.sh, except that the
# extension is in php/VERSION[-zts]/, and that wheel/ has Python's wheel.
# usage: build-portable.sh DIRECTORY [--lto]
#   CFGSTORE_PLATFORM   such as aarch64-gnu or x86_64-musl; default: this machine's
#   PHP_VERSIONS        versions for get-php.sh; default: each installed PHP, or 8.2 for another platform
#   PHP_CONFIGS         the php-config of further PHPs
set -euo pipefail
shopt -s nullglob
mkdir -p "${1:?usage: build-portable.sh DIRECTORY [--lto]}"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/fetch/platform.sh
. scripts/fetch/platform.sh
use_platform "${CFGSTORE_PLATFORM:-$own_platform}"
case $libc in
    gnu) zig_target=$arch-linux-gnu.2.28 wheel_system=manylinux_2_28 ;;
    musl) zig_target=$arch-linux-musl wheel_system=musllinux_1_2 ;;
esac
[ "${2:-}" != --lto ] || export CFGSTORE_PROFILE=server

read -ra configs <<<"${PHP_CONFIGS:-}"
if [ "$platform" = "$own_platform" ]; then
    [ -n "${PHP_VERSIONS:-}" ] || configs=(/usr/bin/php-config8.[1-6] "${configs[@]}")
    [[ ${#configs[@]} -gt 0 || -n ${PHP_VERSIONS:-} ]] || configs=("${PHP_CONFIG:-php-config}")
else
    [[ ${#configs[@]} -gt 0 || -n ${PHP_VERSIONS:-} ]] || PHP_VERSIONS=8.2
    rustc=$(scripts/fetch/rust-target.sh "$platform")
    PATH=${rustc%/*}:$PATH
    fetch_libc
fi
for version in ${PHP_VERSIONS:-}; do
    config=$(scripts/get-php.sh "$version" "$platform")
    configs+=("$config")
done

# build.sh would continue without the console, but a package must have it.
scripts/build-console.sh

CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}/portable")
export CARGO_TARGET_DIR

# Zig has the headers and the symbols of musl and of every glibc. cargo-zigbuild translates rustc's linker flags for it.
tools=$CARGO_TARGET_DIR/tools
[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --disable-pip-version-check -r scripts/build/portable-requirements.txt
PATH=$tools/bin:$PATH
cc=$tools/bin/$platform-cc
# Zig would remove all symbols where rustc asks it to remove the debug information. package.py separates them instead.
cat >"$cc" <<END
#!/usr/bin/env bash
for flag; do [ "\$flag" = -Wl,--strip-debug ] || flags+=("\$flag"); done
exec cargo-zigbuild zig cc -- -target $zig_target "\${flags[@]}"
END
printf '#!/bin/sh\nexec %s "$@"\n' "${runner[*]@Q}" >"$tools/bin/$platform-run"
chmod +x "$cc" "$tools/bin/$platform-run"
variable=${triple//-/_}
export "CC_$variable=$cc" "CARGO_TARGET_${variable^^}_LINKER=$cc" CFGSTORE_RUNNER=$tools/bin/$platform-run
if [ "$platform" != "$own_platform" ]; then
    # bindgen must read PHP's headers with those of the platform's C library, but with its own clang's.
    # Zig prints paths relative to the working directory.
    includes=$(cd / && "$cc" -E -v -x c /dev/null 2>&1 | sed -n 's|^ /\?\([^"].*/libc/include/.*\)|-isystem "/\1"|p')
    export CARGO_BUILD_TARGET=$triple "BINDGEN_EXTRA_CLANG_ARGS_$variable=-nostdlibinc ${includes//$'\n'/ }"
fi
[ ${#runner[@]} -eq 0 ] || export STRIP=$arch-linux-gnu-strip

rm -rf "$out/php" "$out/wheel"
for config in "${configs[@]}"; do
    # Every call names all parts, so that only the extension is compiled again.
    PHP=$("$config" --php-binary) PHP_CONFIG=$config scripts/build.sh "$out"
    folder=$out/php/$("$("$config" --php-binary)" -n -r \
        'echo PHP_MAJOR_VERSION, ".", PHP_MINOR_VERSION, PHP_ZTS ? "-zts" : "";')
    mkdir -p "$folder"
    mv "$out/cfgstore.so" "$folder/"
    "$config" --version >"$folder/version"
    sed -n 's/^#define ZEND_MODULE_API_NO //p' "$("$config" --include-dir)/Zend/zend_modules.h" >"$folder/api"
done
echo "$platform $("$CFGSTORE_RUNNER" "$out/cfgctl" --version)" >"$out/platform"

CFGSTORE_WHEEL_BUILD=$out CFGSTORE_WHEEL_PLATFORM=${wheel_system}_$arch hatchling build --target wheel --directory "$out/wheel"
