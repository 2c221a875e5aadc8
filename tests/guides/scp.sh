#!/usr/bin/env bash
# A substitute for `scp FILE root@HOST:PATH`, and for the reverse.
set -eu
[ $# -eq 2 ]
[[ $1 != *:* ]] || exec ssh "${1%%:*}" "cat ${1#*:}" >"$2"
path=${2#*:}
[[ $path == *[^/] ]] || path+=$(basename "$1")
# shellcheck disable=SC2029 # The path is meant to expand here.
ssh "${2%%:*}" "cat >$path" <"$1"
