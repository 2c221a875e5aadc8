#!/usr/bin/env bash
# Names everything that a build of the given parts lacks, with this distribution's command to install it. The script
# installs nothing, and prints nothing if the machine has it all. It honours CARGO, CC, PHP, PHP_CONFIG and LIBCLANG_PATH.
# usage: check-tools.sh [--apt] [server | php | c | python]…    default: all parts
# --apt prints only the names of the missing Debian packages, and succeeds.
set -euo pipefail
shopt -s nullglob
oldest_php=8.1 newest_php=8.6

only_apt=false
if [ "${1:-}" = --apt ]; then only_apt=true && shift; fi
[ $# -gt 0 ] || set -- server php c python
for part; do
    case $part in
        server | php | c | python) ;;
        *) echo "check-tools: there is no part '$part': name server, php, c or python" >&2 && exit 2 ;;
    esac
done

# shellcheck disable=SC1091
case " $(. /etc/os-release 2>/dev/null && echo "${ID:-} ${ID_LIKE:-}") " in
    *" debian "* | *" ubuntu "*) manager=apt install="apt-get install --no-install-recommends" ;;
    *" fedora "* | *" rhel "*) manager=dnf install="dnf install" ;;
    *" alpine "*) manager=apk install="apk add" ;;
    *" arch "*) manager=pacman install="pacman -S --needed" ;;
    *suse*) manager=zypper install="zypper install" ;;
    *) manager=unknown ;;
esac
if $only_apt; then manager=apt; fi

problems=() packages=()
# missing MESSAGE [MANAGER=PACKAGES…]: records a problem, and the packages that solve it here.
missing() {
    problems+=("$1")
    local entry
    for entry in "${@:2}"; do
        if [ "${entry%%=*}" = "$manager" ]; then packages+=("${entry#*=}"); fi
    done
}

# older A B: succeeds if version A is before version B. Only the first two numbers count.
older() {
    local a b
    IFS=.- read -ra a <<<"$1"
    IFS=.- read -ra b <<<"$2"
    ((a[0] < b[0] || (a[0] == b[0] && a[1] < b[1])))
}

check_rust() {
    local cargo=${CARGO:-cargo} here=. oldest answer home
    [[ $0 != */* ]] || here=${0%/*}
    [[ $(<"$here/../../Cargo.toml") =~ rust-version\ =\ \"([0-9.]+)\" ]] && oldest=${BASH_REMATCH[1]}
    local advice="Install Rust $oldest or newer from https://rustup.rs, and put ~/.cargo/bin first in PATH."
    if ! command -v "$cargo" >/dev/null; then
        # sudo, and programs that run without a login shell, leave rustup's folder out of PATH.
        for home in "${CARGO_HOME:-${HOME:-}/.cargo}" ${SUDO_USER:+"/home/$SUDO_USER/.cargo"}; do
            if [ -x "$home/bin/cargo" ]; then advice="Add $home/bin to PATH, and build as the user who installed it."; fi
        done
        missing "Rust: $cargo was not found. $advice"
    elif ! answer=$("$cargo" --version 2>&1) || [[ ! $answer =~ cargo\ ([0-9]+\.[0-9]+[.0-9]*) ]]; then
        missing "Rust: '$cargo --version' failed (${answer%%$'\n'*}). $advice"
    elif older "${BASH_REMATCH[1]}" "$oldest"; then
        missing "Rust: $(command -v "$cargo") is version ${BASH_REMATCH[1]}, which is too old. $advice"
    fi
}

check_compiler() {
    # CC may hold a wrapper and options, as in "ccache gcc".
    local cc=("${CC:-cc}")
    command -v "${cc[0]}" >/dev/null || read -ra cc <<<"${cc[0]}"
    "${cc[@]}" -E -x c - <<<'#include <errno.h>' >/dev/null 2>&1 ||
        missing "A C compiler: ${cc[*]} was not found, or lacks the C library's headers." \
            apt="gcc libc6-dev" dnf="gcc glibc-devel" apk="gcc musl-dev" pacman=gcc zypper="gcc glibc-devel"
}

# supported VERSION PROGRAM
supported() {
    older "$1" $oldest_php || older $newest_php "$1" || return 0
    missing "PHP: $2 belongs to PHP $1, and the extension needs PHP $oldest_php to $newest_php. Install one of those with its \
development files, and name its php-config in PHP_CONFIG (or in configure's --with-php-config)."
    return 1
}

# missing_php MESSAGE SERIES: an empty SERIES stands for the distribution's default.
missing_php() {
    missing "$1" apt="php$2-dev php$2-cli" dnf="php-devel php-cli" apk="php${2/./}-dev php${2/./}" pacman=php \
        zypper="php8-devel php8-cli"
}

check_php() {
    local config=${PHP_CONFIG:-php-config} php=${PHP:-php} version number series headers threads=0 answer
    if ! number=$("$config" --vernum 2>/dev/null) || [[ ! $number =~ ^[0-9]{5,6}$ ]]; then
        series=$("$php" -n -r 'echo PHP_MAJOR_VERSION, ".", PHP_MINOR_VERSION;' 2>/dev/null) || series=
        if [[ $config =~ php-config([0-9]+\.[0-9]+)$ ]]; then series=${BASH_REMATCH[1]} php=$config; fi
        [ -z "$series" ] || supported "$series" "$php" || return 0
        missing_php "PHP's development files: $config was not found, or does not run." "$series"
        return
    fi
    version=$("$config" --version) series=$((number / 10000)).$((number / 100 % 100))
    supported "$version" "$config" || return 0

    headers=$("$config" --include-dir)
    if [ ! -e "$headers/main/php.h" ] || [ ! -e "$headers/main/php_config.h" ]; then
        missing_php "PHP's headers: $config names $headers, which lacks them." "$series"
        return
    fi
    if [[ $(<"$headers/main/php_config.h") == *"#define ZTS 1"* ]]; then threads=1; fi

    # build.sh makes the same choice.
    if [[ -n ${PHP_CONFIG:-} && -z ${PHP:-} && -x $("$config" --php-binary) ]]; then php=$("$config" --php-binary); fi
    if ! answer=$("$php" -n -r 'echo PHP_VERSION_ID, " ", (int) PHP_ZTS;' 2>/dev/null); then
        missing_php "PHP's command line: $php was not found, or does not run." "$series"
    elif [ "$answer" != "$number $threads" ]; then
        missing "PHP: $php and $config (PHP $version) differ in their version or in thread safety. Set PHP and PHP_CONFIG \
to the programs of one installation."
    fi
}

# Prints the files among which the crate clang-sys chooses (see its build/common.rs).
libclang_files() {
    local folders=() listed prefix folder file
    if [ -f "${LIBCLANG_PATH:-}" ]; then
        echo "$LIBCLANG_PATH"
    elif [ -n "${LIBCLANG_PATH+set}" ]; then
        folders=("${LIBCLANG_PATH:-.}")
    else
        if prefix=$("${LLVM_CONFIG_PATH:-llvm-config}" --prefix 2>/dev/null); then folders=("$prefix"/{bin,lib,lib64}); fi
        IFS=: read -ra listed <<<"${LD_LIBRARY_PATH:-}:${LIBRARY_PATH:-}"
        folders+=("${listed[@]}" /usr/local/llvm*/lib*/ /usr/{local/,}lib*/{*/*/,*/,})
    fi
    for folder in "${folders[@]}"; do
        for file in "${folder%/}"/libclang*.so*; do
            if [[ -f $file && ${file##*/} =~ ^libclang(-.*)?\.so(\..*)?$ && ${file##*/} != *-cpp.* ]]; then echo "$file"; fi
        done
    done
}

# has_builtin_headers LIBRARY…: where in doubt it succeeds, and leaves the decision to the compiler.
has_builtin_headers() {
    # bindgen also takes include folders from these variables and from the program clang. musl has its own stddef.h.
    [ -z "${!BINDGEN_EXTRA_CLANG_ARGS*}${CPATH:-}${C_INCLUDE_PATH:-}" ] || return 0
    if command -v "${CLANG_PATH:-clang}" >/dev/null || [ -e /usr/include/stddef.h ]; then return 0; fi
    local library header
    for library; do
        for header in {"${library%/*}"{,/..,/../lib},/usr/{lib,lib64,include},/usr/lib*/llvm*{,/*}/lib*}/clang/*/include/stddef.h; do
            [ ! -e "$header" ] || return 0
        done
    done
    return 1
}

check_libclang() {
    local files debian=libclang-dev
    mapfile -t files < <(libclang_files)
    if [ ${#files[@]} -gt 0 ] && has_builtin_headers "${files[@]}"; then return; fi
    # libclang-dev suits every release, but adds large static libraries. These two packages are all that bindgen needs.
    if [[ $manager == apt && -z ${LIBCLANG_PATH:-} && "${files[*]:-$(apt-cache depends libclang1 2>/dev/null)}" =~ libclang1?-([0-9]+) ]]; then
        debian="libclang1-${BASH_REMATCH[1]} libclang-common-${BASH_REMATCH[1]}-dev"
    fi
    local providers=(apt="$debian" dnf=clang-devel apk=clang-dev pacman=clang zypper=clang-devel)
    if [ ${#files[@]} -gt 0 ]; then
        missing "libclang's built-in headers: ${files[0]} has no stddef.h." "${providers[@]}"
    elif [ -n "${LIBCLANG_PATH+set}" ]; then
        missing "libclang: LIBCLANG_PATH is '$LIBCLANG_PATH', which has no libclang.so. Correct it, or unset it."
    else
        missing "libclang, which reads PHP's headers, was not found. If it is in an unusual folder, set LIBCLANG_PATH." "${providers[@]}"
    fi
}

check_rust
check_compiler
if [[ " $* " == *" php "* ]]; then
    check_php
    check_libclang
fi

if $only_apt; then
    for entry in "${packages[@]}"; do echo "${entry// /$'\n'}"; done
    exit 0
fi
[ ${#problems[@]} -gt 0 ] || exit 0
{
    echo "cfgstore cannot be built on this machine yet:"
    printf '  - %s\n' "${problems[@]}"
    if [ ${#packages[@]} -gt 0 ]; then
        printf 'Install the packages as root:\n    %s\n' "$install ${packages[*]}"
    elif [ $manager = unknown ]; then
        echo "Install what is missing with this system's package manager."
    fi
} >&2
exit 1
