#!/usr/bin/env bash
# Installs the committed source with pip and with cargo, and with make on a clean Debian 13, and uses each result.
# usage: source_routes.sh pip_clone|pip_git|cargo_git|debian13      (test_source.py calls it)
# The routes compile without optimisation, unless CFGSTORE_PROFILE names another profile.
set -euo pipefail
cd "$(dirname "$0")/../../.."
source=$PWD
cache=$(realpath -m "${CARGO_TARGET_DIR:-target}")/source-routes
commit=$(git rev-parse --short=8 HEAD)
export CFGSTORE_PROFILE=${CFGSTORE_PROFILE:-demo} CARGO_TARGET_DIR=$cache/target
unset CFGSTORE_COMMIT

# alone PROGRAM ARGUMENT…: runs it without the checkout, a PATH, or a store of this machine
alone() { env -i -C / PATH=/nonexistent CFGSTORE_DATA_DIR="$work/store" "$@"; }
expect() { [ "$2" = "$1" ] || { echo "expected '$1', but got '$2'" && return 1; }; }

use_programs() {
    expect "cfgctl $version ($commit)" "$(alone "$1/cfgctl" --version)"
    alone "$1/cfgctl" put /k 1
    expect 1 "$(alone "$1/cfgctl" get /k)"
    alone "$1/cfgctl" watch /k --from-revision 1 --max-changes 1 | grep /k
    expect locked "$(alone "$1/cfgctl" lock job -- /bin/echo locked)"
}

# Prints the first line, or $2 lines, of `cfgctl ui`. The next address finds the pipe closed, which ends the command.
console_of() { yes '' | alone "$1/cfgctl" ui --no-open 2>&1 | head -n "${2:-1}" || true; }

pip_install() {
    python3 -m venv "$work/a venv"
    "$work/a venv/bin/pip" install "$1"
    rm -rf "$work/clone"
    expect "1 /k" "$(alone "$work/a venv/bin/python" -c '
import cfgstore, pathlib
assert "def open(" in pathlib.Path(cfgstore.__file__).with_suffix(".pyi").read_text()
assert pathlib.Path(cfgstore.__file__).with_name("py.typed").exists() and cfgstore.__version__
with cfgstore.open() as config, config.lock("job"):
    changes = config.watch("/k", from_revision=config.put("/k", 1))
    print(config.get("/k"), next(changes).key)')"
    use_programs "$work/a venv/bin"
    console_of "$work/a venv/bin" | grep 'The console is at'
}

pip_clone() {
    git clone -q "$source" "$work/clone"
    pip_install "$work/clone"
}

pip_git() { pip_install "git+file://$source"; }

cargo_git() {
    # The routes share a cache, where the console's build script may have found the page that pip has built.
    rm -rf "$CARGO_TARGET_DIR"/*/.fingerprint/cfgstore-console-*
    (cd / && cargo install --locked --git "file://$source" --profile "$CFGSTORE_PROFILE" --root "$work" \
        cfgstore-server cfgstore-cli)
    use_programs "$work/bin"
    console_of "$work/bin" 2 | grep -A 1 'built without the console' | grep 'make console'
}

# The root has only apt, make, git and this machine's Rust. It reaches the same registries as this machine.
debian13() {
    local root=$work/root mirror
    mirror=$(apt-get indextargets --format "\$(REPO_URI)" 'Label: Debian' | sed -n 1p)
    mmdebstrap --quiet --variant=apt --include=make,git,ca-certificates trixie "$root" "deb $mirror trixie main"
    git clone -q "$source" "$root/source"
    cp -L /etc/resolv.conf /etc/hosts "$root/etc/"
    cp -L /etc/ssl/certs/ca-certificates.crt "$root/trusted.crt"
    echo 'Acquire::https::CAInfo "/trusted.crt";' >"$root/etc/apt/apt.conf.d/trusted"
    # The README's second block of PHP watches for ever.
    # shellcheck disable=SC2016
    sed -En '/^`{3}php/,/^`{3}/{/^`{3}$/q; /^`{3}/!p}' README.md >"$root/example.php"
    mkdir -p "$root"/{rust,cargo}
    # shellcheck disable=SC2016
    unshare --mount --pid --fork --kill-child bash -euc '
        mount --bind -o ro "$(rustc --print sysroot)" "$1/rust"
        mount --bind "${CARGO_HOME:-$HOME/.cargo}" "$1/cargo"
        mount --rbind /dev "$1/dev" && mount -t tmpfs none "$1/dev/shm" && mount -t proc none "$1/proc"
        exec chroot "$1" env -i PATH=/rust/bin:/usr/sbin:/usr/bin HOME=/root CARGO_HOME=/cargo \
            CARGO_HTTP_CAINFO=/trusted.crt npm_config_cafile=/trusted.crt CFGSTORE_PROFILE="$CFGSTORE_PROFILE" bash -euc "
                make -C /source console build && make -C /source install && rm -rf /source
                php -d extension=cfgstore.so /example.php >/printed"' - "$root"
    expect db1 "$(<"$root/printed")"
    test -x "$root/usr/bin/php8.4"
    expect "" "$(grep -E '^Package: (nginx|apache2|etcd|php.*-fpm)' "$root/var/lib/dpkg/status")"
}

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
mkdir -p "$cache"
work=$(mktemp -d "$cache/run.XXXXXX")
finish() {
    for cfgctl in "$work"/{"a venv/",}bin/cfgctl; do
        [ ! -x "$cfgctl" ] || alone "$cfgctl" stop >/dev/null
    done
    [ ! -d "$work/store/mirror/" ] || rm -r "$(readlink "$work/store/mirror")"
    rm -rf --one-file-system "$work"
}
trap finish EXIT
"$1"
