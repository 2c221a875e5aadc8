#!/usr/bin/env bash
# Installs the missing Debian packages for a make target: by default, those that `make build` needs for all parts.
# On a system without apt, it names what is missing. If nothing is missing, it prints nothing and returns at once.
# --without-rust does not demand a Rust toolchain, because root may install the packages for another user who has it.
# usage: setup.sh [--without-rust] [build PART… | console | docs | demo | packages [PLATFORM] | test | test-frameworks | test-platforms | lint | php-debug | php-source | bench-languages | bench-monitoring | llvm VERSION]
set -euo pipefail
cd "$(dirname "$0")/.."

without_rust=
if [ "${1:-}" = --without-rust ]; then without_rust=1 && shift; fi
parts=(server php c python)
[ "${1:-}" != build ] || [ $# -eq 1 ] || parts=("${@:2}")
if [[ ${1:-} == @(console|docs) ]]; then parts=(server) without_rust=1; fi
# apt cannot provide a Rust that is new enough.
if ! problems=$(scripts/build/check-tools.sh "${parts[@]}" 2>&1) &&
    { [[ $problems == *"- Rust:"* && -z $without_rust ]] || ! command -v apt-get >/dev/null; }; then
    echo "$problems" >&2
    exit 1
fi
mapfile -t missing < <(scripts/build/check-tools.sh --apt "${parts[@]}")

# Each entry is a command or file, a colon, and the package that provides it.
needed=()
[[ ${#parts[@]} -lt 4 && ${1:-} != docs ]] || needed+=("python3:python3")
# A user without apt or sudo can still build everything but the console, and build-console.sh says so.
if [[ ${1:-build} == @(build|console|demo|packages) && " ${parts[*]} " == *" server "* ]] && command -v apt-get >/dev/null; then
    needed+=("npm:npm")
fi
if [[ ${1:-} == @(demo|test) ]]; then
    php=$("${PHP_CONFIG:-php-config}" --version 2>/dev/null | cut -d. -f1,2) || php=
    needed+=("php-fpm$php:php$php-fpm" "nginx:nginx-light" "etcdctl:etcd-client" "curl:curl")
fi
[ "${1:-}" = packages ] && needed+=("$(/usr/bin/python3 -c 'import os; print(os.__file__[:-5])' 2>/dev/null || echo /)ensurepip:python3-venv")
[ "${1:-}" = test ] && needed+=(
    "php8.2:php8.2-cli" "php-config8.2:php8.2-dev" "php-fpm8.2:php8.2-fpm"
    "php-cgi8.2:php8.2-cgi" "/usr/lib/php/20220829/apcu.so:php8.2-apcu" "/usr/lib/php/20220829/opcache.so:php8.2-opcache"
    "/usr/lib/php/20220829/curl.so:php8.2-curl" "etcd:etcd-server" "c++:g++" "pgrep:procps" "mount:mount" "setpriv:util-linux"
    "valgrind:valgrind" "chromium:chromium" "mvn:maven" "javac:default-jdk-headless"
    "/usr/lib/python3/dist-packages/yaml:python3-yaml" "systemd-analyze:systemd" "ip:iproute2" "openssl:openssl"
    "/usr/share/php/Amp/autoload.php:php-amphp-amp" "/usr/lib/python3/dist-packages/gevent:python3-gevent"
    "/usr/lib/apache2/modules/libphp8.2.so:libapache2-mod-php8.2"
    "/usr/share/php/Dotenv:php-vlucas-phpdotenv" "/usr/share/php/Symfony/Component/Dotenv:php-symfony-dotenv"
    "/usr/share/php/Symfony/Component/Yaml:php-symfony-yaml" "zsh:zsh" "fish:fish" "/usr/share/bash-completion/bash_completion:bash-completion"
    "/usr/lib/python3/dist-packages/pyte:python3-pyte" "/usr/lib/python3/dist-packages/pexpect:python3-pexpect" "dig:bind9-dnsutils"
)
# mariadb-server-core is only the program: it has no service and creates no database.
[[ ${1:-} == @(test|test-frameworks) ]] && needed+=(
    "phpunit:phpunit" "composer:composer" "php-fpm8.2:php8.2-fpm" "mariadbd:mariadb-server-core"
    "/usr/lib/php/20220829/mbstring.so:php8.2-mbstring" "/usr/lib/php/20220829/dom.so:php8.2-xml" "/usr/lib/php/20220829/intl.so:php8.2-intl"
    "/usr/lib/php/20220829/pdo_sqlite.so:php8.2-sqlite3" "/usr/lib/php/20220829/mysqli.so:php8.2-mysql"
    "/usr/share/php/Psr/SimpleCache:php-psr-simple-cache" "/usr/share/php/Monolog:php-monolog" "/usr/lib/php/20220829/zip.so:php8.2-zip"
)
[[ ${1:-} == @(test|lint) ]] && needed+=(
    "shellcheck:shellcheck" "phpcs:php-codesniffer" "cppcheck:cppcheck" "npm:npm" "go:golang-go"
    "/usr/lib/python3.11/ensurepip:python3-venv"
)
[[ ${1:-} == @(test|test-packages) ]] && needed+=("systemd-nspawn:systemd-container" "pkg-config:pkgconf" "cmake:cmake" "pgrep:procps")
[[ ${1:-} == @(packages|test-packages) ]] && needed+=("rpmbuild:rpm" "xz:xz-utils")
[ "${1:-}" = test-packages ] && needed+=("mmdebstrap:mmdebstrap" "lintian:lintian")
[ "${1:-}" = test-packages ] && needed+=("buildah:buildah" "bwrap:bubblewrap" "cgi-fcgi:libfcgi-bin" "ip:iproute2" "curl:curl" "openssl:openssl" "/usr/lib/python3/dist-packages/yaml:python3-yaml")
[[ ${1:-} = php-debug || ${2:-} == *-musl ]] && needed+=("pkg-config:pkg-config" "autoconf:autoconf" "automake:automake" "libtoolize:libtool")
if [[ ${1:-} = packages && ${2:-} =~ ^(x86_64|aarch64)-(gnu|musl)$ ]]; then
    arch=${BASH_REMATCH[1]}
    if [ "$arch" != "$(uname -m)" ]; then
        needed+=("qemu-$arch-static:qemu-user-static" "$arch-linux-gnu-objcopy:binutils-${arch/_/-}-linux-gnu")
        [[ $2 != *-musl ]] || needed+=("$arch-linux-gnu-gcc:gcc-${arch/_/-}-linux-gnu")
    elif [[ $2 == *-musl ]]; then
        needed+=("/lib/ld-musl-$arch.so.1:musl")
    fi
fi
[ "${1:-}" = test-platforms ] && needed+=("/usr/share/doc/busybox-static:busybox-static" "setcap:libcap2-bin")
[ "${1:-}" = php-source ] && needed+=("pecl:php-pear" "make:make")
[ "${1:-}" = bench-languages ] && needed+=("redis-server:redis-server")
[ "${1:-}" = bench-monitoring ] && needed+=("perf:linux-perf")
[ "${1:-}" = llvm ] && needed+=("llvm-profdata-$2:llvm-$2")

for pair in "${needed[@]}"; do
    probe=${pair%%:*} package=${pair##*:}
    case $probe in
        /*) [ -e "$probe" ] || missing+=("$package") ;;
        *) PATH="$PATH:/usr/sbin:/sbin" command -v "$probe" >/dev/null || missing+=("$package") ;;
    esac
done
[ ${#missing[@]} -eq 0 ] && exit 0

mapfile -t missing < <(printf '%s\n' "${missing[@]}" | sort -u)
if ! command -v apt-get >/dev/null; then
    echo "setup: install this system's equivalents of these Debian packages: ${missing[*]}" >&2
    exit 1
fi
sudo=()
if [ "$(id -u)" -ne 0 ]; then
    if ! sudo true 2>/dev/null; then
        [[ ${missing[*]} != npm || ${1:-build} != @(build|demo) ]] || exit 0
        echo "setup: these packages are missing, and sudo does not work for this user: ${missing[*]}" >&2
        echo "       To install them, run this as root: ${PWD@Q}/scripts/setup.sh --without-rust $*" >&2
        exit 1
    fi
    sudo=(sudo)
fi
echo "setup: installing ${missing[*]}"

# Debian starts nginx, php-fpm and etcd when their packages are installed. The demo and the tests run their own,
# on loopback and free ports, so the machine's services are not started (policy-rc.d exit 101 says "not allowed").
policy=/usr/sbin/policy-rc.d
if [ ! -e $policy ]; then
    printf '#!/bin/sh\nexit 101\n' | "${sudo[@]}" tee $policy >/dev/null
    "${sudo[@]}" chmod +x $policy
    trap '"${sudo[@]}" rm -f $policy' EXIT
fi
"${sudo[@]}" apt-get update -qq
DEBIAN_FRONTEND=noninteractive "${sudo[@]}" apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
