#!/usr/bin/env bash
# Fetches a pinned, unmodified Keycloak as $CFGSTORE_FOREIGN_DIR/keycloak/keycloak.tar.gz, unless it is already there.
set -euo pipefail
foreign=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-$(dirname "$0")/../../../target/foreign}")
out=$foreign/keycloak
artifact=org.keycloak:keycloak-quarkus-dist:26.5.6:tar.gz

[ "$(cat "$out/made-from" 2>/dev/null)" != $artifact ] || exit 0
rm -rf "$out"
mkdir -p "$out"
cd "$out"
MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC" \
    mvn -q -B "-Dmaven.repo.local=$foreign/m2" dependency:copy "-Dartifact=$artifact" "-DoutputDirectory=$out"
mv ./*.tar.gz keycloak.tar.gz
echo $artifact >made-from
