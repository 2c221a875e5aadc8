#!/usr/bin/env bash
# Builds what the packages contain, for glibc 2.28 and newer. The layout is that of build.sh, except that the extension is
# in php/VERSION[-zts]/ for each installed PHP and each php-config in $PHP_CONFIGS, and that wheel/ has Python's wheel.
# usage: build-portable.sh DIRECTORY [--lto]
set -euo pipefail
shopt -s nullglob
mkdir -p "${1:?usage: build-portable.sh DIRECTORY [--lto]}"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")/../.."
glibc=2.28
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}/portable")
export CARGO_TARGET_DIR
[ "${2:-}" != --lto ] || export CFGSTORE_PROFILE=server

# build.sh would continue without the console, but a package must have it.
scripts/build-console.sh

# Zig has the headers and the symbols of every glibc. cargo-zigbuild translates rustc's linker flags for it.
tools=$CARGO_TARGET_DIR/tools
[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --disable-pip-version-check -r scripts/build/portable-requirements.txt
export PATH=$tools/bin:$PATH CC=$tools/bin/portable-cc
# Zig would remove all symbols where rustc asks it to remove the debug information. package.py separates them instead.
cat >"$CC" <<END
#!/usr/bin/env bash
for flag; do [ "\$flag" = -Wl,--strip-debug ] || flags+=("\$flag"); done
exec cargo-zigbuild zig cc -- -target $(uname -m)-linux-gnu.$glibc "\${flags[@]}"
END
chmod +x "$CC"
export "CARGO_TARGET_$(uname -m | tr '[:lower:]' '[:upper:]')_UNKNOWN_LINUX_GNU_LINKER=$CC"

read -ra named <<<"${PHP_CONFIGS:-}"
configs=(/usr/bin/php-config8.[1-5] "${named[@]}")
[ ${#configs[@]} -gt 0 ] || configs=("${PHP_CONFIG:-php-config}")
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

CFGSTORE_WHEEL_BUILD=$out CFGSTORE_WHEEL_SYSTEM=manylinux_${glibc/./_} hatchling build --target wheel --directory "$out/wheel"
