#!/usr/bin/env bash
# A substitute for `ssh root@ADDRESS COMMAND…` that enters the namespaces of a host. Like ssh, it joins the words of
# the command, passes no environment, and forwards standard input through a pipe.
set -eu
pid=$(cat "/run/hosts/${1#root@}/pid")
shift
cat | nsenter --target "$pid" --mount --net --uts env -i -C /root HOME=/root PATH=/usr/sbin:/usr/bin bash -c "$*"
