#!/usr/bin/env bash
# Runs each test target that this machine can run, also after a failure, and ends with one line for each.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
summary=() status=0

# run TARGET [root] [PROGRAM…]
run() {
    local target=$1 began=$SECONDS outcome=passed need
    for need in "${@:2}"; do
        if [ "$need" = root ]; then [ "$(id -u)" -eq 0 ]; else command -v "$need" >/dev/null; fi ||
            { summary+=("$target" "NOT RUN, because it needs $need") && return; }
    done
    "${MAKE:-make}" --no-print-directory "$target" || outcome=FAILED status=1
    summary+=("$target" "$outcome in $((SECONDS - began)) s")
}

run test
run test-full
run test-repetitions
run test-rust
run test-flags
run test-releases
run test-situations
run test-join
run test-reads
run test-console
run test-sso
run test-frameworks
run test-php-memory
run test-php-debug
run test-php-versions micromamba
run test-consul micromamba
run test-environments root
run test-containers root
run test-applications root
run test-monitoring root
run test-zookeeper root
run test-boot root
run test-upgrade
run test-platforms root micromamba
run test-packages root micromamba
printf '%-20s%s\n' "${summary[@]}"
exit "$status"
