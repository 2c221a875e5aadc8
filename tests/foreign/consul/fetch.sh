#!/usr/bin/env bash
# Fetches and builds Consul and its clients for tests/features/discovery, unpatched and in pinned versions, in FOLDER/consul.
# It installs nothing outside that folder, and a second run reuses the downloads.
# usage: fetch.sh FOLDER [--full | --server]
#   --full    also consul-template, HAProxy, Traefik, Prometheus, Patroni and PostgreSQL
#   --server  only Consul itself
set -euo pipefail
out=$(realpath -m "${1:?usage: fetch.sh FOLDER [--full | --server]}/consul")
mode=${2:-}
mkdir -p "$out"
cd "$(dirname "$0")"

# conda NAME VERSION
conda() {
    [ "$(cat "$out/$1/made-from" 2>/dev/null)" != "$2" ] || return 0
    if ! command -v micromamba >/dev/null; then
        echo "NOT CHECKED: whatever needs $1 $2, which comes from conda-forge; install micromamba"
        [ -z "$mode" ]
        return
    fi
    rm -rf "${out:?}/$1"
    micromamba create -qy -p "$out/$1" --override-channels -c conda-forge "$1=$2" >/dev/null
    echo "$2" >"$out/$1/made-from"
}

# venv NAME REQUIREMENTS
venv() {
    [ "$(cat "$out/$1/made-from" 2>/dev/null)" != "$(sha256sum requirements*.txt)" ] || return 0
    rm -rf "${out:?}/$1"
    /usr/bin/python3 -m venv --without-pip "$out/$1"
    "$out/$1/bin/python" "$(echo /usr/share/python-wheels/pip-*.whl)/pip" install -q --disable-pip-version-check \
        --no-compile --no-deps -r "$2"
    sha256sum requirements*.txt >"$out/$1/made-from"
}

conda consul 1.7.3
[ "$mode" != --server ] || exit 0

go=$PWD/../../../scripts/fetch/go.sh
venv python requirements.txt
(cd go && "$go" build -o "$out/bin/consul-api" .)
[ "$mode" = --full ] || exit 0

# Debian's Prometheus is built without Consul's discovery.
conda prometheus 2.34.0
conda traefik 3.7.1
conda postgresql 18.6
venv patroni requirements-patroni.txt
# The packages are only unpacked, so that the machine gets no new service.
if [ ! -d "$out/haproxy" ]; then
    (
        cd "$out"
        packages=(haproxy liblua5.3-0 libopentracing-c-wrapper0 libopentracing1)
        apt-get download -qq "${packages[@]}" || { apt-get update -qq && apt-get download -qq "${packages[@]}"; }
        for package in *.deb; do dpkg -x "$package" unpacked; done
        rm ./*.deb
        mv unpacked haproxy
    )
fi
(cd template && "$go" build -o "$out/bin/" github.com/hashicorp/consul-template)
