#!/usr/bin/env bash
# Uses etcdctl as a user with rights on app/ only, and prints ../restricted.txt. The credentials are in etcdctl's
# environment variables.
. "$(dirname "$0")/lib.sh"
# By default, etcdctl allows 2 s for the handshake and the login together.
export ETCDCTL_DIAL_TIMEOUT=25s ETCDCTL_COMMAND_TIMEOUT=25s

refusal() { ctl "$@" | sed -n 's/^error: //p' | tail -n 1; }

key=app/etcdctl
lease=$(quiet lease grant 60 | cut -d' ' -f2)
revision=$(quiet put $key 1 --lease "$lease" -w fields | sed -n 's/^"Revision" : //p')
echo "get: $(quiet get $key --print-value-only)"
printf 'value("%s") = "1"\n\nput %s 2\n\n\n' $key $key | quiet txn | sed -n 's/SUCCESS/transaction: true/p'
echo "watch: $(first 3 watch $key --rev $((revision + 1)) | tail -n 1)"
quiet lease keep-alive --once "$lease" | sed -E 's/.*TTL\((.*)\)/keep-alive: \1/'
quiet lock $key true && echo "lock: released"
echo "forbidden get: $(refusal get other)"
echo "forbidden put: $(refusal put other 1)"
echo "wrong password: $(ETCDCTL_USER=etcdctl ETCDCTL_PASSWORD=wrong refusal get $key)"
