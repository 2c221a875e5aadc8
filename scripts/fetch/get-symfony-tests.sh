#!/usr/bin/env bash
# Prints a folder with Symfony's own test cases for lock and semaphore stores, which is unpacked into target/foreign/frameworks once.
# Debian's binary packages lack them, so they come from Debian 12's source package. They use only the stores' interfaces,
# and run with every version of Symfony.
# usage: get-symfony-tests.sh
set -euo pipefail
cd "$(dirname "$0")/../.."
folder=$(realpath -m "${CFGSTORE_FOREIGN_DIR:-target/foreign}/frameworks")/symfony-tests
# shellcheck source=scripts/fetch/debian-suite.sh
. scripts/fetch/debian-suite.sh

mkdir -p "${folder%/*}"
exec 9>"$folder.lock" && flock 9
if [ ! -d "$folder" ]; then
    work=$folder.work
    trap 'rm -rf "$work"' EXIT
    rm -rf "$work"
    use_debian deb-src bookworm "$work" >&2
    cd "$work"
    "${apt[@]}" source --download-only --tar-only symfony >&2
    tar xf symfony*.orig.tar.?z --strip-components=3 --wildcards '*/src/Symfony/Component/'{Lock,Semaphore}'/Tests/Store/*'
    mv Component "$folder"
fi
echo "$folder"
