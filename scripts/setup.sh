#!/usr/bin/env bash
# Installs the missing Debian packages for make targets and for the needs in tests/suites.txt (default: build).
# On a system without apt, it names what is missing. If nothing is missing, it prints nothing and returns at once.
# --without-rust does not demand a Rust toolchain, because root may install the packages for another user who has it.
# usage: setup.sh [--without-rust] [build PART… | packages PLATFORM | llvm VERSION | NAME…]
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin:/sbin

without_rust=
if [ "${1:-}" = --without-rust ]; then without_rust=1 && shift; fi
[ $# -gt 0 ] || set -- build
parts=(server php c python)
[ "$1" != build ] || [ $# -eq 1 ] || parts=("${@:2}")
if [[ $* == @(console|docs) ]]; then parts=(server) without_rust=1; fi
has_apt=$(command -v apt-get) || true
problems=$(scripts/build/check-tools.sh "${parts[@]}" 2>&1) || true
# apt cannot provide a Rust that is new enough.
if [[ $has_apt && $problems == *"- Rust:"* && -z $without_rust ]]; then echo "$problems" >&2 && exit 1; fi

# Without a PHP, the version is empty, and names such as php-fpm select the distribution's default.
php=$({ "${PHP_CONFIG:-php-config}" --version || php -nr 'echo PHP_VERSION;'; } 2>/dev/null | cut -d. -f1,2) || true
extensions=$("${PHP_CONFIG:-php-config}" --extension-dir 2>/dev/null) || extensions=/usr/lib/php/none
python=/usr/lib/python3/dist-packages
declare -A absent=()

# need PROBE:PACKAGE…: a probe is a command or file that the package provides.
need() {
    local pair probe
    for pair; do
        probe=${pair%%:*}
        case $probe in
            /*) [ -e "$probe" ] ;;
            php-cgi | php-fpm) scripts/find-program.sh "$probe" ;;
            Python*) scripts/find-program.sh python3 ;;
            *) command -v "$probe" ;;
        esac >/dev/null 2>&1 || absent[${pair##*:}]=$probe
    done
}

# A user without apt or sudo can still build everything but the console, and build-console.sh says so.
need_npm() { [[ -z $has_apt || " ${parts[*]} " != *" server "* ]] || need npm:npm; }
need_venv() { [[ ! -x /usr/bin/python3 || -z $has_apt ]] || /usr/bin/python3 -c 'import ensurepip' 2>/dev/null || absent[python3-venv]=venv; }

need_platform() {
    local arch=${1%-*}
    [[ $1 != *-musl ]] || need_for php-debug
    if [ "$arch" != "$(uname -m)" ]; then
        need "qemu-$arch-static:qemu-user-static" "$arch-linux-gnu-objcopy:binutils-${arch/_/-}-linux-gnu"
        [[ $1 != *-musl ]] || need "$arch-linux-gnu-gcc:gcc-${arch/_/-}-linux-gnu"
    elif [[ $1 == *-musl ]]; then
        need "/lib/ld-musl-$arch.so.1:musl"
    fi
}

need_for() {
    local name
    for name; do
        case $name in
            build | console) need_npm ;;
            demo) need_npm && need_for nginx && need "php-fpm:php$php-fpm" etcdctl:etcd-client curl:curl ;;
            test)
                need "php-fpm:php$php-fpm" "php-cgi:php$php-cgi" c++:g++ pgrep:procps curl:curl
                need_venv && need "Python 3.11 or newer with venv:python3-venv"
                # With a PHP from elsewhere, the one test that uses APCu is skipped.
                [[ -z $has_apt || $extensions != /usr/lib/php/* ]] || need "$extensions/apcu.so:php$php-apcu" ;;
            test-full) need_for console test $(sed -n 's/^[a-z][^ ]* //p' tests/suites.txt | xargs -n1 | sort -u) ;;
            # mariadb-server-core is only the program: it has no service and creates no database.
            test-frameworks)
                need phpunit:phpunit composer:composer "php-fpm:php$php-fpm" mariadbd:mariadb-server-core \
                    "$extensions"/{mbstring.so:php"$php"-mbstring,dom.so:php"$php"-xml,intl.so:php"$php"-intl} \
                    "$extensions"/{pdo_sqlite.so:php"$php"-sqlite3,mysqli.so:php"$php"-mysql,zip.so:php"$php"-zip} \
                    "$extensions/curl.so:php$php-curl" /usr/share/php/{Psr/SimpleCache:php-psr-simple-cache,Monolog:php-monolog} ;;
            lint)
                need_venv && need_for go parsers && need shellcheck:shellcheck phpcs:php-codesniffer cppcheck:cppcheck npm:npm
                # Mago reads the declarations of the libraries that new PHP source uses.
                need /usr/share/php/Psr/{SimpleCache:php-psr-simple-cache,Log:php-psr-log} ;;
            packages) need_npm && need_venv && need /usr/bin/python3:python3-venv rpmbuild:rpm xz:xz-utils ;;
            x86_64-gnu | x86_64-musl | aarch64-gnu | aarch64-musl) need_platform "$name" ;;
            test-packages)
                need_for packages nspawn hosts openssl yaml
                need socat:socat mmdebstrap:mmdebstrap lintian:lintian buildah:buildah bwrap:bubblewrap cgi-fcgi:libfcgi-bin curl:curl ;;
            test-boot) need_for mkfs && need qemu-system-x86_64:qemu-system-x86 mmdebstrap:mmdebstrap ;;
            test-platforms) need /usr/share/doc/busybox-static:busybox-static ;;
            supervisor) need supervisord:supervisor ;;
            setcap) need setcap:libcap2-bin ;;
            php-debug) need pkg-config:pkg-config autoconf:autoconf automake:automake libtoolize:libtool ;;
            php-source) need pecl:php-pear make:make ;;
            bench-languages) need_for test && need redis-server:redis-server ;;
            bench-php) need valgrind:valgrind redis-server:redis-server "$extensions/redis.so:php$php-redis" ;;
            bench-entrypoint) need_for test && need tini:tini ;;
            bench-monitoring) need perf:linux-perf ;;
            llvm) need "llvm-profdata-$2:llvm-$2" ;;
            amp) need /usr/share/php/Amp/autoload.php:php-amphp-amp ;;
            apache) need "/usr/lib/apache2/modules/libphp$php.so:libapache2-mod-php$php" ;;
            # The console's tests prefer the headless shell, which takes less processor time.
            chromium) need chromium:chromium && { [ -z "$has_apt" ] || need chromium-headless-shell:chromium-headless-shell; } ;;
            faketime | openssl | strace | tini | valgrind) need "$name:$name" ;;
            dig) need dig:bind9-dnsutils ;;
            etcd) need etcd:etcd-server etcdctl:etcd-client ;;
            gevent | yaml) need "$python/$name:python3-$name" ;;
            go) need go:golang-go ;;
            hosts) need mount:mount setpriv:util-linux ip:iproute2 systemd-analyze:systemd ;;
            java) need mvn:maven javac:default-jdk-headless ;;
            mkfs) need mkfs.ext4:e2fsprogs ;;
            nft) need nft:nftables ;;
            nginx) need nginx:nginx-light ;;
            nspawn) need systemd-nspawn:systemd-container pkg-config:pkgconf cmake:cmake pgrep:procps ;;
            parsers) need /usr/share/php/{Dotenv:php-vlucas-phpdotenv,Symfony/Component/{Dotenv:php-symfony-dotenv,Yaml:php-symfony-yaml}} ;;
            terminal)
                need zsh:zsh fish:fish /usr/share/bash-completion/bash_completion:bash-completion \
                    "$python"/{pyte:python3-pyte,pexpect:python3-pexpect} ;;
        esac
    done
}

[[ ${#parts[@]} -lt 4 && $1 != docs ]] || need python3:python3
need_for "$@"
if [ -z "$has_apt" ]; then
    [[ $problems || ${#absent[@]} -gt 0 ]] || exit 0
    [ -z "$problems" ] || echo "$problems"
    [ ${#absent[@]} -eq 0 ] || echo "setup: these are missing. Install them with this system's package manager:"
    for package in "${!absent[@]}"; do echo "  - ${absent[$package]} (Debian's package is $package)"; done | sort
    exit 1
fi >&2
mapfile -t missing < <({ [ -z "$problems" ] || scripts/build/check-tools.sh --apt "${parts[@]}"; printf '%s\n' "${!absent[@]}"; } | grep . | sort -u)
[ ${#missing[@]} -gt 0 ] || exit 0

sudo=()
if [ "$(id -u)" -ne 0 ]; then
    if ! sudo true 2>/dev/null; then
        [[ ${missing[*]} != npm || $1 != @(build|demo) ]] || exit 0
        echo "setup: these packages are missing, and sudo does not work for this user: ${missing[*]}" >&2
        echo "       To install them, run this as root: ${PWD@Q}/scripts/setup.sh --without-rust $*" >&2
        exit 1
    fi
    sudo=(sudo)
fi
echo "setup: installing ${missing[*]}"

# Debian starts a server when its package is installed, and at every boot. The demo and the tests run their own, on loopback
# and free ports, so nothing is started (policy-rc.d exit 101 says "not allowed"), and new network services are disabled.
policy=/usr/sbin/policy-rc.d
if [ ! -e $policy ]; then
    printf '#!/bin/sh\nexit 101\n' | "${sudo[@]}" tee $policy >/dev/null
    "${sudo[@]}" chmod +x $policy
    trap '"${sudo[@]}" rm -f $policy' EXIT
fi
services() { printf '%s\n' /etc/init.d/* | grep -oE '\b(apache2|etcd|nginx|redis-server)$' || true; }
before=$(services)
"${sudo[@]}" apt-get update -qq
"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
for service in $(comm -13 <(echo "$before") <(services)); do
    "${sudo[@]}" update-rc.d "$service" disable
    echo "setup: $service will not start at boot. If you want it to, run: systemctl enable $service"
done
