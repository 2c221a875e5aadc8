#!/usr/bin/env bash
# Fetches Prometheus and Datadog's tools into $CFGSTORE_FOREIGN_DIR/monitoring, unless they are already there.
# usage: fetch.sh [--long]
#   --long  also builds a DogStatsD server, Grafana's schema and an OpenTelemetry collector with Go
set -euo pipefail
cd "$(dirname "$0")/../../.."
root=$PWD
tools=${CFGSTORE_FOREIGN_DIR:-$root/target/foreign}/monitoring
mkdir -p "$tools"
cd tests/foreign/monitoring

if ! cmp -s requirements.txt "$tools/python/requirements.txt"; then
    rm -rf "$tools/python"
    /usr/bin/python3 -m venv --without-pip "$tools/python"
    # pip runs from its wheel and compiles nothing, because the tests import few of the modules.
    "$tools/python/bin/python" "$(echo /usr/share/python-wheels/pip-*.whl)/pip" install -q --disable-pip-version-check \
        --no-compile --no-deps --only-binary=:all: -r requirements.txt
    cp requirements.txt "$tools/python/"
fi
# The package is only unpacked, so that the machine gets no new service.
if [ ! -d "$tools/prometheus" ]; then
    (
        cd "$tools"
        apt-get download -qq prometheus || { apt-get update -qq && apt-get download -qq prometheus; }
        dpkg -x prometheus_*.deb unpacked
        rm prometheus_*.deb
        mv unpacked prometheus
    )
fi
pins=$(sha256sum go/go.sum go/grafana/main.go collector/go.sum collector/main.go)
if [ "${1:-}" = --long ] && [ "$(cat "$tools/bin/made-from" 2>/dev/null)" != "$pins" ]; then
    (cd go && "$root/scripts/fetch/go.sh" build -o "$tools/bin/" ./grafana github.com/prometheus/statsd_exporter)
    # The tag only shortens the build: it omits Prometheus' service discovery.
    (cd collector && "$root/scripts/fetch/go.sh" build -tags remove_all_sd -o "$tools/bin/" .)
    echo "$pins" >"$tools/bin/made-from"
fi
