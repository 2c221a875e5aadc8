#!/usr/bin/env bash
# Benchmarks the extension against its alternatives, and prints each result with its target. It takes a few minutes.
# Every target compares figures of the same run.
# usage: bench.sh [ROUNDS [PART…]]     parts: reads env flags fence releases laravel visible mirror memory monitoring; default: all
#   CFGSTORE_BUILD_DIR: directory with cfgstore.so, cfgstored and cfgctl (a release build); default: build/
set -euo pipefail
cd "$(dirname "$0")/../.."
rounds=${1:-9}
parts=" ${*:2} "
[ "$parts" = "  " ] && parts=" reads env flags fence releases laravel visible mirror memory monitoring "
build=$(cd "${CFGSTORE_BUILD_DIR:-build}" && pwd)
php_config=${PHP_CONFIG:-php-config}
php=$("$php_config" --php-binary)
extensions=$("$php_config" --extension-dir)
directory=$(mktemp -d) && chmod 755 "$directory"
export BENCH_DIR=$directory BENCH_BUILD=$build
pids=()
finish() {
    set +e                              # killed processes return an error status; continue the cleanup
    for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null && wait "$pid" 2>/dev/null; done
    for store in "$directory"/store*/; do "$build/cfgctl" stop --all --data-dir "$store" >/dev/null; done
    rm -rf "$directory"
}
trap finish EXIT

settings=(-n -d "extension=$build/cfgstore.so" -d "cfgstore.cfgstored=$build/cfgstored")
for name in apcu curl posix; do
    [ -e "$extensions/$name.so" ] && settings+=(-d "extension=$name")
done
# run FILE SETTING… -- ARGUMENT…
run() {
    local file=$1 options=()
    shift
    while [ $# -gt 0 ] && [ "$1" != -- ]; do options+=(-d "$1"); shift; done
    "$php" "${settings[@]}" "${options[@]}" "php-ext/bench/$file" "${@:2}"
}

if [[ $parts == *" reads "* || $parts == *" visible "* ]]; then
    command -v etcd >/dev/null || { echo "bench: there is no etcd: install etcd-server" >&2; exit 1; }
    read -r client peer < <(python3 -c 'import socket; a, b = socket.socket(), socket.socket(); a.bind(("127.0.0.1", 0)); b.bind(("127.0.0.1", 0)); print(a.getsockname()[1], b.getsockname()[1])')
    etcd --data-dir "$directory/etcd" --listen-client-urls "http://127.0.0.1:$client" --advertise-client-urls "http://127.0.0.1:$client" \
        --listen-peer-urls "http://127.0.0.1:$peer" --initial-advertise-peer-urls "http://127.0.0.1:$peer" \
        --initial-cluster "default=http://127.0.0.1:$peer" >"$directory/etcd.log" 2>&1 &
    pids+=($!)
    export BENCH_ETCD="http://127.0.0.1:$client"
fi

if [[ $parts == *" reads "* ]]; then
    read -ra includes < <("$php_config" --includes)
    cc -O2 -D_GNU_SOURCE -shared -fPIC "${includes[@]}" -o "$directory/probe.so" php-ext/bench/probe.c
    run bench.php "extension=$directory/probe.so" "cfgstore.data_dir=$directory/store-reads" cfgstore.value_mode=immutable cfgstore.consistency=request \
        zend_extension=opcache opcache.enable_cli=1 opcache.validate_timestamps=0 opcache.file_update_protection=0 apc.enable_cli=1 -- "$rounds"
fi

[[ $parts == *" env "* ]] && PYTHONPATH=tests CFGSTORE_BUILD_DIR=$build php-ext/bench/env.py
for part in flags fence releases; do
    [[ $parts == *" $part "* ]] && run "$part.php" "cfgstore.data_dir=$directory/store-$part" cfgstore.value_mode=immutable \
        zend_extension=opcache opcache.enable_cli=1 opcache.file_update_protection=0 -- "$rounds"
done
[[ $parts == *" laravel "* ]] && "$php" php-ext/bench/laravel.php "$rounds"

if [[ $parts == *" visible "* ]]; then
    (cd tests/foreign/go && ../../../scripts/fetch/go.sh --optimised build -o "$directory/" ./watchers)
    run visible.php
fi
[[ $parts == *" mirror "* ]] && run mirror.php
[[ $parts == *" memory "* ]] && run memory.php "cfgstore.data_dir=$directory/store-memory"
[[ $parts == *" monitoring "* ]] && run monitoring.php "cfgstore.data_dir=$directory/store-monitoring" -- "$rounds"

if [ -e "$directory/missed" ]; then
    echo
    echo "missed:"
    sed 's/^/  /' "$directory/missed"
fi
