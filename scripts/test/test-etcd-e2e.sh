#!/usr/bin/env bash
# Runs the TLS and authentication tests of etcd's own end-to-end suite, unmodified, against cfgstored. Needs root.
# tests/foreign/e2e/exceptions.txt lists the tests that are skipped. The logs are in target/foreign/e2e/logs.
# Many tests have deadlines of a few seconds, so use a release build and an idle machine.
# usage: test-etcd-e2e.sh [PATTERN]    runs the tests whose PACKAGE/NAME matches, instead of the default selection
set -euo pipefail
cd "$(dirname "$0")/../.."
go=$PWD/scripts/fetch/go.sh
cfgstored=$(realpath -e "${CFGSTORE_BUILD_DIR:-build}/cfgstored")
out=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-target/foreign}/e2e")
suite=go.etcd.io/etcd/tests/v3

# Most tests of the package "common" have a variant with TLS.
selection='^common/|Auth|TLS|CRL|Cipher|CommonName|HTTPS|Metrics(Secure|Insecure)|Permission|/TestCurlV3(KV|Watch)'
selection+='|Connection(Multiplexing|Reject)|MoveLeaderScenarios|NoErrorLogs|PeerLocalAddr|HTTP(Health|Livez)'

mkdir -p "$out"/{bin,logs}
install "$cfgstored" "$out/bin/etcd"
"$go" --optimised -C tests/foreign/go build -o "$out/bin/" go.etcd.io/etcd/{etcdctl,etcdutl}/v3
cd tests/foreign/e2e
# The tests expect the server to report the version with which they were linked.
version=$("$cfgstored" --version | sed -n 's/^etcd Version: //p')
"$go" --optimised test -c -vet=off -tags e2e -ldflags "-s -X go.etcd.io/etcd/api/v3/version.Version=$version" \
    -o "$out/" "$suite"/{common,e2e}
sources=$("$go" list -m -f '{{.Dir}}' "$suite")
exceptions=$(sed -E '/^(#|$)/d; s/.*/^&$/' exceptions.txt | paste -sd'|')

# run PACKAGE/NAME: each test gets its own namespaces, because the suite uses fixed ports and a failed test leaves
# processes and mirrors behind.
run() {
    local package=${1%/*} name=${1#*/} log=$out/logs/${1/\//-}.log
    cd "$sources/$package"
    if ! unshare --net --pid --kill-child --mount-proc \
        sh -c 'ip link set lo up && mount -t tmpfs tmpfs /dev/shm && "$@"' - \
        "$out/$package.test" -bin-dir "$out/bin" -test.v -test.timeout 15m -test.run "^$name\$" \
        -test.skip "$exceptions" >"$log" 2>&1
    then
        echo "FAILED $1: $log"
    elif grep -aq '^--- PASS' "$log"; then
        echo "ok $1"
    else
        echo "skipped $1"
    fi
}
export -f run
export out sources exceptions

for package in common e2e; do
    "$out/$package.test" -test.list . | sed "s|^|$package/|"
done | grep -E "${1:-$selection}" | xargs -r -n 1 -P "$(nproc)" bash -c 'run "$0"' | tee "$out/results"

count() { grep -c "^$1 " "$out/results" || true; }
echo "$(count ok) passed, $(count FAILED) failed, $(count skipped) skipped"
[ "$(count FAILED)" -eq 0 ]
