#!/usr/bin/env bash
# Fetches and builds programs of other projects that the tests run, unpatched and in pinned versions, in $CFGSTORE_FOREIGN_DIR
# (default: target/foreign). A second run reuses the downloads.
# usage: foreign.sh NAME…    the needs in tests/suites.txt, of which scripts/setup.sh installs the others
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$PWD
out=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-target/foreign}")
export CFGSTORE_FOREIGN_DIR=$out
mkdir -p "$out"

# fresh FOLDER FILE…: succeeds if the folder was built from the current content of these files
fresh() {
    local folder=$1
    shift
    [ "$(cat "$folder/made-from" 2>/dev/null)" = "$(sha256sum "$@")" ]
}

etcd_clients() (
    go=$root/scripts/fetch/go.sh
    (cd tests/foreign/go && "$go" vet ./... && "$go" build -o "$out/bin/" ./crowd ./kubernetes ./restricted)
    (cd examples/go && "$go" vet ./... && "$go" build -o "$out/bin/clientv3" .)
)

more_etcd_clients() (
    (cd tests/foreign/go && "$root/scripts/fetch/go.sh" build -o "$out/bin/" go.etcd.io/etcd/etcdctl/v3)

    cd "$root/tests/foreign/jetcd"
    if ! fresh "$out/jetcd" pom.xml; then
        rm -rf "$out/jetcd"
        MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC" \
            mvn -q -B "-Dmaven.repo.local=$out/m2" dependency:copy-dependencies "-DoutputDirectory=$out/jetcd/lib"
        sha256sum pom.xml >"$out/jetcd/made-from"
    fi
    if ! fresh "$out/jetcd/classes" src/main/java/*.java; then
        javac -Xlint:all,-try -Werror -d "$out/jetcd/classes" -cp "$out/jetcd/lib/*" src/main/java/*.java
        sha256sum src/main/java/*.java >"$out/jetcd/classes/made-from"
    fi

    cd "$root/tests/foreign/python"
    if ! fresh "$out/python" requirements.txt; then
        rm -rf "$out/python"
        python3 -m venv "$out/python"
        "$out/python/bin/pip" install -q --disable-pip-version-check --no-compile -r requirements.txt
        sha256sum requirements.txt >"$out/python/made-from"
    fi
)

compose() {
    [ ! -x "$out/compose-5/bin/docker-compose" ] && command -v micromamba >/dev/null || return 0
    rm -rf "$out/compose-5"
    micromamba create -qy -p "$out/compose-5" --override-channels -c conda-forge docker-compose=5 >/dev/null
}

for name; do
    case $name in
        etcd-clients) etcd_clients ;;
        more-etcd-clients) more_etcd_clients ;;
        compose) compose ;;
        consul) tests/foreign/consul/fetch.sh "$out" ;;
        zookeeper) tests/foreign/zookeeper/fetch.sh zookeeper ;;
        zookeeper-clients) tests/foreign/zookeeper/fetch.sh kazoo go-zookeeper ;;
        monitoring) tests/foreign/monitoring/fetch.sh ;;
        mago) scripts/fetch/mago.sh ;;
        mdbook) scripts/fetch/mdbook.sh ;;
        laravel | wordpress) scripts/fetch/get-framework.sh "$name" trixie ;;
        symfony) scripts/fetch/get-framework.sh symfony forky; scripts/fetch/get-symfony-tests.sh ;;
    esac
done
