#!/usr/bin/env bash
# Installs the PHP extension from source with pecl and with the steps of PIE, and uses it. It also checks the messages
# for missing tools. A case that changes the machine has its own mounts and processes, for which it needs root.
# usage: php_source.sh --plain-case|--case SCRATCH CASE [ARGUMENT]      (test_source.py calls it)
set -euo pipefail
self=$(realpath "$0")
repository=${self%/tests/operations/packages/*}
cd "$repository"
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# All cases build at one path, so that cargo compiles only the extension again. pecl chooses the last name.
source=${CFGSTORE_TEST_SOURCES:-$target/php-source/sources}/cfgstore
tools=$repository/scripts/build/check-tools.sh

fail() { echo "FAILED: $*" && exit 1; }

# fails_with TEXT… -- COMMAND…
fails_with() {
    local texts=() text output
    while [ "$1" != -- ]; do texts+=("$1") && shift; done
    if output=$("${@:2}" 2>&1); then fail "${*:2} succeeded: $output"; fi
    for text in "${texts[@]}"; do [[ $output == *"$text"* ]] || fail "'$text' is not in: $output"; done
}

# Lets a case write to these folders without changing them.
overlay() {
    local folder layer
    for folder; do
        layer=$(mktemp -d -p "$scratch")
        mkdir "$layer"/{upper,work}
        mount -t overlay overlay -o "lowerdir=$folder,upperdir=$layer/upper,workdir=$layer/work" "$folder"
    done
}

# Prints the files that package.xml lists.
listed() { sed -n 's/.*<file name="\([^"]*\)".*/\1/p' "$repository/package.xml"; }

# The files keep their times, so cargo compiles only what has changed since the last case or run.
unpack() {
    mkdir -p "$source"
    listed | tar -c -C "$repository" -T - | tar -x -C "$source"
    find "$source" -type d -exec touch -d 2000-01-01 {} +
}

# as USER COMMAND…: runs it outside the source, and without PATH or any other variable.
as() { (cd / && setpriv --reuid "$1" --regid "$1" --clear-groups env -i PATH=/nonexistent "${@:2}"); }

# use USER PHP BINDIR: the installed extension must work, and start the installed server.
use() {
    cd /
    mount -t tmpfs tmpfs "${source%/*/*}"
    local output
    # shellcheck disable=SC2016
    output=$(as "$1" "$2" -n -d extension=cfgstore -d cfgstore.timeout=60 -r '
        $config = new Cfgstore\Client(prefix: "/shop/");
        $config->put("database", ["host" => "db1"]);
        echo $config->get("database")["host"];
        $lock = $config->lock("export");
        echo $lock->isHeld() ? " held" : " lost";
        $changes = $config->watch("features", timeout: 60);
        $config->put("features", true);
        foreach ($changes as $change) {
            echo " ", $change->key;
            break;
        }') || fail "$output"
    [ "$output" = "db1 held features" ] || fail "PHP printed '$output'"
    [ "$(readlink "/proc/$(pgrep -x cfgstored)/exe")" = "$3/cfgstored" ] || fail "another server runs"
    as root "$3/cfgctl" get /shop/database | grep db1
    as root "$3/cfgctl" stop
    umount "${source%/*/*}"
}

# Runs the command that the installation has printed for the web server's user.
follow_advice() { eval "$(grep -o 'install -d .* /var/lib/cfgstore$' "$1")"; }

case_package_xml() {
    scripts/generate/package-xml.py --check
    source=$scratch/cfgstore
    unpack
    cargo metadata --no-deps --offline --format-version 1 --manifest-path "$source/Cargo.toml" >/dev/null
}

case_pie_options() {
    local option count=0
    # shellcheck disable=SC2016
    for option in $(php -n -r 'foreach (json_decode(file_get_contents("composer.json"))->{"php-ext"}->{"configure-options"} as $o) echo "$o->name\n";'); do
        grep -qF -- "[--$option" php-ext/config.m4 || fail "configure lacks --$option"
        count=$((count + 1))
    done
    [ $count -eq "$(grep -c -- 'AS_HELP_STRING(\[--with' php-ext/config.m4)" ] || fail "composer.json lacks an option of configure"
}

case_wrong_php() {
    local version
    for version in 7.4.33:70433 8.0.30:80030 8.7.0-dev:80700; do
        # shellcheck disable=SC2016
        printf '#!/bin/sh\n[ "$1" = --vernum ] && echo %s || echo %s\n' "${version#*:}" "${version%:*}" >"$scratch/php-config"
        chmod +x "$scratch/php-config"
        fails_with "PHP ${version%:*}" "needs PHP 8.1 to 8.6" -- env PHP_CONFIG="$scratch/php-config" "$tools" php
    done
    printf '#!/bin/sh\necho 80100 0\n' >"$scratch/php" && chmod +x "$scratch/php"
    fails_with "one installation" -- env PHP="$scratch/php" "$tools" php
    PHP_CONFIG=$(command -v php-config) PATH=$scratch:$PATH "$tools" php
}

case_wrong_rust() {
    fails_with "cargo was not found" https://rustup.rs -- env HOME=/nonexistent CARGO_HOME= SUDO_USER= CARGO=/no/cargo "$tools" server
    printf '#!/bin/sh\necho cargo 1.65.0\n' >"$scratch/cargo" && chmod +x "$scratch/cargo"
    fails_with "1.65.0, which is too old" https://rustup.rs -- env CARGO="$scratch/cargo" "$tools" server
}

hide_libclang() {
    unset LIBCLANG_PATH
    find /usr/lib /usr/local/lib -maxdepth 3 -name 'libclang*.so*' -delete
}

case_missing_tools() {
    [ -z "$("$tools" 2>&1)" ] || fail "this machine has all tools"
    hide_libclang
    "$tools" server c python
    fails_with "LIBCLANG_PATH is '/nowhere'" -- env LIBCLANG_PATH=/nowhere "$tools" php
    touch "$scratch/libclang.so"
    LIBCLANG_PATH=$scratch "$tools" php
    [ "$(LIBCLANG_PATH=$scratch CC=absent PHP_CONFIG=/no/php-config8.4 "$tools" --apt php | xargs)" = "gcc libc6-dev php8.4-dev php8.4-cli" ] ||
        fail "wrong Debian packages"
    echo ID=fedora >/etc/os-release
    fails_with Rust: "A C compiler" "development files" "libclang, which" "dnf install gcc glibc-devel php-devel php-cli clang-devel" -- \
        env CARGO=absent CC=absent PHP_CONFIG=absent "$tools" php
    local entry
    for entry in "ubuntu:apt-get install" "alpine:apk add gcc" "arch:pacman -S" "opensuse-leap:zypper install gcc" "gentoo:package manager"; do
        echo "ID=${entry%%:*}" >/etc/os-release
        fails_with "${entry#*:}" -- env CARGO=absent CC=absent "$tools" c
    done
}

case_finished_build() {
    unpack
    cd "$source/php-ext"
    phpize
    ./configure --enable-option-checking=fatal --with-cfgstore-build="$1"
    make
    local extensions
    extensions=$(php-config --extension-dir)
    make install INSTALL_ROOT="$scratch/root"
    [[ -f $scratch/root$extensions/cfgstore.so && -x $scratch/root/usr/local/bin/cfgctl && ! -e /usr/local/bin/cfgctl ]] ||
        fail "make install ignores INSTALL_ROOT"
    make uninstall INSTALL_ROOT="$scratch/root"
    [ -z "$(find "$scratch/root" ! -type d)" ] || fail "make uninstall leaves files"
    make install | tee "$scratch/advice"
    follow_advice "$scratch/advice"
    use www-data "$(command -v php)" /usr/local/bin
    rm /usr/local/bin/cfgstored
    fails_with "no cfgstored" "install " -- as www-data "$(command -v php)" -n -d extension=cfgstore -r '(new Cfgstore\Client())->put("a", 1);'
}

case_configure() {
    unpack
    cd "$source/php-ext"
    phpize
    # As under sudo, cargo is not in PATH, and HOME is not that of the user who has it.
    if [ -x ~root/.cargo/bin/rustup ]; then
        env -i PATH=/usr/bin:/bin HOME=/nonexistent SUDO_USER=root ./configure --without-cfgstore-server
        grep '^CFGSTORE_CARGO = /' Makefile
        grep -x 'CFGSTORE_PARTS = php *' Makefile
    fi
    fails_with "has no extension for PHP" -- ./configure --with-cfgstore-build="$scratch"
    hide_libclang
    fails_with "/no/cargo was not found" "libclang, which" "apt-get install --no-install-recommends libclang" -- ./configure --with-cfgstore-cargo=/no/cargo
}

# install-php-extensions runs `pecl install FOLDER/package.xml`, which copies the same files as this archive has.
case_pecl() {
    unpack
    cp package.xml "$source"
    (cd "$source" && pecl package && mv cfgstore-*.tgz "$scratch")
    rm -r "$source"
    cd "$scratch"
    pecl -d "temp_dir=${source%/*}" install --offline cfgstore-*.tgz </dev/null | tee advice
    follow_advice advice
    use www-data "$(command -v php)" /usr/local/bin
    pecl uninstall --offline cfgstore
    [ ! -e "$(php-config --extension-dir)/cfgstore.so" ] || fail "pecl has not removed the extension"
}

# The steps of PIE's UnixBuild and UnixInstall, which are also those of an installation by hand.
case_phpize() {
    local prefix phpize=${1%php-config*}phpize${1##*php-config}
    prefix=$("$1" --prefix)
    if [ "$prefix" = /usr ]; then prefix=/usr/local; else overlay "$prefix"; fi
    unpack
    cd "$source/php-ext"
    "$phpize"
    ./configure --with-php-config="$1"
    make -j"$(nproc)"
    [ -f modules/cfgstore.so ] || fail "PIE needs modules/cfgstore.so"
    # Under sudo, cargo may be out of reach. A second compilation would fail here.
    env -i PATH=/usr/bin:/bin make install CFGSTORE_CARGO=/bin/false
    make clean
    "$phpize" --clean
    [ -z "$(cd "$source" && listed | while read -r file; do [ -e "$file" ] || echo "$file"; done)" ] || fail "cleaning deletes sources"
    compgen -G "$CARGO_TARGET_DIR/*/libcfgstore_php.so" || fail "cleaning deletes cargo's output"
    use root "$("$1" --php-binary)" "$(realpath "$prefix/bin")"
}

if [ "${1:-}" = --plain-case ]; then
    scratch=$2
    "case_$3"
elif [ "${1:-}" = --case ]; then
    [ $$ -eq 1 ] || fail "a case runs only in namespaces of its own"
    scratch=$2
    mount -t tmpfs tmpfs "$scratch"
    mkdir -p "${source%/*}"
    mount -t tmpfs tmpfs "${source%/*}"
    mount -t tmpfs tmpfs /dev/shm
    overlay /usr /etc /var/lib
    if [ -d /var/backups ]; then overlay /var/backups; fi
    # An installation on this machine must not take part.
    rm -rf /var/lib/cfgstore /etc/cfgstore /usr/{,local/}bin/{cfgstored,cfgctl}
    if [ -d /run/cfgstored ]; then mount -t tmpfs tmpfs /run; fi
    export CARGO_TARGET_DIR=$target/php-source/target
    # The speed of the programs does not matter here.
    export CFGSTORE_PROFILE=${CFGSTORE_PROFILE:-demo}
    "case_$3" "${@:4}"
else
    fail "run it with tests/run tests/operations/packages/test_source.py"
fi
