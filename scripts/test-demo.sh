#!/usr/bin/env bash
# Checks that the demo can run twice, that its console changes the shop, and that no process stays when it is stopped.
set -euo pipefail
cd "$(dirname "$0")/.."
export CFGSTORE_DEMO_DIR; CFGSTORE_DEMO_DIR=$(mktemp -d)
trap 'examples/shop/demo.sh stop; rm -rf "$CFGSTORE_DEMO_DIR"' EXIT
examples/shop/demo.sh start
printed=$(examples/shop/demo.sh start)
shop=$(awk '$1 == "Open:" { print $2 }' <<<"$printed")

fail() { echo "$*" >&2 && exit 1; }
[[ $printed == *'requests with the change failed'* ]] || fail "the judge has not withdrawn the release: $printed"
fetch() { curl --silent --show-error --fail --noproxy '*' --max-time 60 "$@"; }
# change_banner OUTPUT TEXT: makes the calls of the console's page, at the address in the last line of OUTPUT
change_banner() {
    [[ ${1##*$'\n'} =~ (http://[0-9.:]+)/#code=([^ ]+) ]] || fail "the console's address is not at the end of: $1"
    local console=${BASH_REMATCH[1]} code=${BASH_REMATCH[2]} token value
    ! grep -rsF -- "$code" "$CFGSTORE_DEMO_DIR" || fail "the console's code is in a file"
    [[ $(fetch --compressed "$console/") == *console.js* ]] || fail "the console has no page"
    [[ $(fetch "$console/licenses.txt") == *preact* ]] || fail "the console lacks the notices of its libraries"
    token=$(fetch "$console/console/session" -d "{\"code\": \"$code\"}" | cut -d'"' -f4)
    value=$(printf '{"banner": "%s", "colour": "#900"}' "$2" | base64 -w0)
    fetch "$console/v3/kv/put" -H "Authorization: $token" -H "Origin: $console" \
        -d "{\"key\": \"$(printf /shop/theme | base64)\", \"value\": \"$value\"}" >/dev/null
    [[ $(fetch "$shop") == *"$2"* ]] || fail "the shop's next request does not show '$2'"
}
change_banner "$printed" "Set in the console"
change_banner "$(examples/shop/demo.sh console)" "Set at a new address"

# `make demo` leaves its programs in a subfolder of the build, and `make demo-stop` must find them there.
mkdir "$CFGSTORE_DEMO_DIR/build"
ln -s "$(realpath "${CFGSTORE_BUILD_DIR:-build}")" "$CFGSTORE_DEMO_DIR/build/demo"
CFGSTORE_BUILD_DIR=/nonexistent make --no-print-directory demo-stop BUILD="$CFGSTORE_DEMO_DIR/build"
if pgrep -f -- "$CFGSTORE_DEMO_DIR"; then
    echo "the demo left these processes behind" >&2
    exit 1
fi
