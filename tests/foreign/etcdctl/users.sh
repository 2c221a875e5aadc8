#!/usr/bin/env bash
# Tests etcdctl's user, role and auth commands against a new cluster.
. "$(dirname "$0")/lib.sh"

# Another member of etcd may check permissions before it has applied the preceding change.
ENDPOINTS=${endpoint[0]}
root() { ctl --user root:secret "$@"; }
alice() { ctl --user alice:first "$@"; }

echo "== roles"
ctl role add app
ctl role add app
ctl role add ""
ctl role grant-permission app readwrite app/ --prefix
ctl role grant-permission app read shared
ctl role grant-permission app write log/a log/z
ctl role grant-permission app read z --from-key
ctl role grant-permission absent read a
ctl role revoke-permission app absent
ctl role get app
ctl role get absent
ctl role list

echo "== users"
ctl user add alice:first
ctl user add alice:again
ctl user add machine --no-password
ctl user grant-role alice app
ctl user grant-role alice absent
ctl user grant-role absent app
ctl user revoke-role machine app
ctl user get alice --detail
ctl user get absent
ctl user list

echo "== enabling"
ctl auth enable
ctl user add root:secret
ctl auth enable
ctl get app/a
ctl --user alice:wrong get app/a
ctl --user absent:wrong get app/a
root user delete root
root user revoke-role root root
root role delete root

echo "== permissions"
alice put app/a 1
alice get app/ --prefix
alice get app --prefix
alice get shared
alice put shared 1
alice put log/b 1
alice put log/b 2 --prev-kv
alice del log/b
alice put log/z 1
alice get zz --from-key
printf 'value("other") = "1"\n\nput app/a 2\n\n\n' | alice txn
alice user get alice
alice role get app
alice user get root
alice user list
alice user grant-role alice root
alice auth disable

echo "== withdrawal"
root role revoke-permission app shared
alice get shared
root user revoke-role alice app
alice get app/a
root user grant-role alice app
echo second | root user passwd alice --interactive=false
alice get app/a
ctl --user alice:second get app/a
root role delete app
root user get alice
root user delete alice
ctl --user alice:second get app/a

echo "== disabling"
root auth disable
ctl get app/a
root get app/a
