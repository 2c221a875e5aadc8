#!/usr/bin/env bash
# Fetches pinned, unmodified releases into $CFGSTORE_FOREIGN_DIR/zookeeper/NAME, unless they are already there.
# usage: fetch.sh NAME…    NAME is kazoo, go-zookeeper, a profile of pom.xml, or adapters after zookeeper and junit
set -euo pipefail
here=$(realpath "$(dirname "$0")")
root=$here/../../..
foreign=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-$root/target/foreign}")
cd "$here"

for name in "$@"; do
    out=$foreign/zookeeper/$name
    case $name in
        kazoo) pins=$(cat requirements.txt) ;;
        go-zookeeper) pins=$(cat go/go.sum) ;;
        adapters) pins=$(sha256sum pom.xml junit/*.java) ;;
        *) pins=$(sed -n "\|<id>$name</id>|,\|</profile>|p" pom.xml) ;;
    esac
    [ "$(cat "$out/made-from" 2>/dev/null)" != "${pins:?pom.xml has no profile $name}" ] || continue
    rm -rf "$out"
    case $name in
        kazoo)
            /usr/bin/python3 "$(echo /usr/share/python-wheels/pip-*.whl)/pip" install -q --disable-pip-version-check \
                --root-user-action=ignore --no-compile --no-deps --target "$out" -r requirements.txt ;;
        go-zookeeper)
            (cd go && "$root/scripts/fetch/go.sh" test -c -vet=off -o "$out/zk.test" github.com/go-zookeeper/zk) ;;
        adapters)
            javac -proc:none -d "$out" -cp "$foreign/zookeeper/zookeeper/*:$foreign/zookeeper/junit/*" junit/*.java ;;
        *)
            MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC" mvn -q -B -P "$name" \
                "-Dmaven.repo.local=$foreign/m2" dependency:copy-dependencies "-DoutputDirectory=$out" ;;
    esac
    echo "$pins" >"$out/made-from"
done
