#!/usr/bin/env bash
# Runs a demo shop on php-fpm behind nginx. It needs only extension=cfgstore.so and one data directory.
# usage: demo.sh start|console|stop      (make demo, make demo-console, make demo-stop)
#   ENDPOINTS  http://host:port,… of cfgstore or etcd members to use instead of the embedded store
set -euo pipefail

shop=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$shop/../.." && pwd)
build=${CFGSTORE_BUILD_DIR:-$root/build}
run=${CFGSTORE_DEMO_DIR:-$root/demo}
export PATH="$run/bin:$PATH:/usr/sbin"
export CFGSTORE_DATA_DIR="$run/store"                           # cfgctl and cfgstored find the store by this
export PHP_INI_SCAN_DIR=":$run/php.d"                           # the system's PHP settings, and ours
export CFGSTORE_LINKS="$run/links"                              # instead of /etc/cfgstore/links, which needs root
export ETCDCTL_API=3
endpoints=${ENDPOINTS:-}
[ -z "$endpoints" ] || export CFGSTORE_ENDPOINTS=$endpoints           # makes cfgctl connect to the members

end_processes() { # end_processes PID_FILE…
    for pid_file; do
        [ -e "$pid_file" ] || continue
        pid=$(tr -cd 0-9 <"$pid_file")
        # After a reboot, the number may belong to another program. Ours have their log open.
        [ -n "$(find -L "/proc/$pid/fd" -maxdepth 1 -samefile "${pid_file%.pid}.log" 2>/dev/null)" ] || continue
        kill "$pid" 2>/dev/null || continue
        timeout 20 tail --pid="$pid" -f /dev/null               # returns when the process is gone
    done
    rm -f "$@"
}

stop() {
    end_processes "$run"/{console,nginx,php-fpm,watch}.pid
    [ ! -d "$CFGSTORE_DATA_DIR" ] || "$build/cfgctl" stop --all >/dev/null
}

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }
step() { say "$((++steps)). $*"; }
show() { # show COMMAND…: prints the command, then its output
    local word line='  $'
    for word; do case $word in *[\ \"]*) line+=" '$word'" ;; *) line+=" ${word/#"$root/"/}" ;; esac; done
    printf '%s\n' "$line"
    "$@" | sed 's/^/  /'
}
page() { curl --silent --fail --max-time 10 "http://127.0.0.1:$port/${1:-}"; }
field() { page | sed -n "s/.*id=\"$1\">\(.*\)/\1/p"; }
until_true() { local tries; for tries in {1..400}; do "$@" && return; sleep 0.05; done; return 1; }
soon() { # soon COMMAND…: retries with remote members, whose writes reach this host's mirror after a short delay
    if [ -n "$endpoints" ]; then until_true "$@"; else "$@"; fi
}
shows() { [ "$(field "$1")" = "$2" ]; }
page_contains() { [ "$(page | grep -c -- "$1")" -gt 0 ]; }
expect() { # expect FIELD VALUE: checks the value that the page shows on the next request
    local got; soon shows "$1" "$2" || true; got=$(field "$1")
    [ "$got" = "$2" ] || { echo "demo: the page shows $1 as '$got', not '$2'" >&2; exit 1; }
    printf '  the page now shows: %s = %s\n' "$1" "$got"
}
await() { # await FILE TEXT: waits until the file contains the text
    timeout 20 grep -m1 -F -- "$2" <(timeout 20 tail -n +1 -F "$1" 2>/dev/null) >/dev/null ||
        { echo "demo: '$2' did not appear in $1:" >&2; cat "$1" >&2; exit 1; }
}
in_queue() { # in_queue COUNT: checks the number of workers that hold or wait for the lock; each has one key
    [ "$("$build/cfgctl" get --prefix --keys-only /_cfgstore/lock//shop/nightly-export/ | wc -l)" -eq "$1" ]
}
link_metrics() { # points nginx to the socket of the embedded store or the agent, whichever counts the shop's requests
    local socket
    for socket in "$CFGSTORE_DATA_DIR"/{.,agents*/*}/cfgstore.sock; do
        ln -sf "$socket" "$run/metrics.sock"
        page metrics | grep '^cfgstore_php_requests_total{pool="shop"} [1-9]' >/dev/null && return
    done
    return 1
}
fill() { sed -e "s|@RUN@|$run|g" -e "s|@SHOP@|$run/shop|g" -e "s|@PORT@|$port|g" -e "s|@USER@|$2|g" "$1"; }

# Starts `cfgctl ui` anew, and prints its address. That gives all rights, so it passes only through a pipe.
console() {
    local line members
    [ -e "$run/nginx.pid" ] || { echo "demo: the demo does not run; start it with make demo" >&2; exit 1; }
    end_processes "$run/console.pid"
    members=$(sed -n 's/^cfgstore.endpoints=//p' "$run/php.d/cfgstore.ini")
    if read -r line < <(
        echo $BASHPID >"$run/console.pid"
        exec "$build/cfgctl" --data-dir "$CFGSTORE_DATA_DIR" --endpoints "$members" --timeout 30 ui --no-open </dev/null 2>"$run/console.log"
    ); then
        echo "  Console:     ${line##* }        (works once; make demo-console prints a new address)"
    else
        rm "$run/console.pid"
        echo "  No console:  $(<"$run/console.log")"
    fi
}

move_the_dotenv_file() {
    # An import would keep the values that an earlier demo has changed.
    "$build/cfgctl" env delete shop/prod --yes >/dev/null 2>&1 || true
    "$build/cfgctl" env delete shop/staging --yes >/dev/null 2>&1 || true
    show "$build/cfgctl" env setup shop/prod "$run/shop" --app-env prod --yes
    show "$build/cfgctl" env recovery-key "$run/recovery.key"
    # The demo keeps nothing worth saving. For a real site, copy the backup to another machine before you confirm that.
    show "$build/cfgctl" backup confirm-copy "$("$build/cfgctl" backup create)"
    show "$build/cfgctl" env clean "$run/shop" --yes
    expect password '19 characters'
    show "$build/cfgctl" env set shop/prod DB_HOST=db2.shop.internal DB_PASSWORD <<<a-much-longer-demo-password
    expect database shop_web@db2.shop.internal
    expect password '27 characters'
}

add_staging() {
    show "$build/cfgctl" env copy shop/prod shop/staging
    show "$build/cfgctl" env set shop/staging APP_ENV=staging DB_HOST=db.staging.internal SEARCH_HOST=search.staging.internal DB_PASSWORD <<<staging-demo-password
    show "$build/cfgctl" apply -f "$shop/environments" --prefix /shop/ --overwrite
    expect reviews on
    show "$build/cfgctl" env list shop
}

# The page passes the limit to number_format(), which throws for a text.
break_the_shop() {
    local proposal id follower requests=0 failures=0 status=0
    local propose=("$build/cfgctl" set /shop/payment/limits.per_order '"unlimited"' --propose --comment 'No order limit')
    proposal=$(show "${propose[@]}")
    echo "$proposal"
    id=$(sed -n '2s/[^0-9]*\([0-9]*\).*/\1/p' <<<"$proposal")
    # An interrupted demo must not leave the key frozen.
    # shellcheck disable=SC2064
    trap "'$build/cfgctl' release withdraw $id >/dev/null 2>&1" EXIT
    show "$build/cfgctl" release start "$id" --steps 10%,100% --follow 2>&1 & follower=$!
    while kill -0 $follower 2>/dev/null && [ $((++requests)) -le 5000 ]; do
        page >/dev/null || failures=$((failures + 1))
        sleep 0.02
    done
    [ $requests -le 5000 ] || { echo "demo: the release was not withdrawn" >&2; exit 1; }
    wait $follower || status=$?
    trap - EXIT
    [ $status -eq 11 ] || { echo "demo: cfgctl release ended with $status, not with a withdrawal" >&2; exit 1; }
    echo "  $failures of $requests requests failed; the stored value has never changed"
    page_contains 'id="limit"' || { echo "demo: the shop is still broken" >&2; exit 1; }
}

start() {
    stop
    rm -f "$run/bin/php"
    php=$("$root/scripts/find-program.sh" php)
    fpm=$("$root/scripts/find-program.sh" php-fpm)
    mkdir -p "$run"/{bin,php.d,nginx-tmp,shop}
    ln -sf "$php" "$run/bin/php"                                # cfgctl examines this one, which may not be the default
    rm -f "$CFGSTORE_LINKS"{,.sites} "$run/recovery.key"
    rm -rf "$CFGSTORE_DATA_DIR-backups"                         # beside them, a new store would wait for a restore
    cp -r "$shop/public" "$run/shop"
    cp "$shop/.env.example" "$run/shop/.env"
    port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
    local steps=0 fpm_user="" nginx_user="" fpm_root=()
    if [ "$(id -u)" -eq 0 ]; then                               # root's checkout may be readable only by root
        fpm_user="user = root\ngroup = root" nginx_user="user root;" fpm_root=(--allow-to-run-as-root)
    fi
    cat >"$run/php.d/cfgstore.ini" <<INI
extension=$build/cfgstore.so
cfgstore.cfgstored=$build/cfgstored
cfgstore.data_dir=$run/store
cfgstore.prefix=/shop/
INI
    [ -z "$endpoints" ] || echo "cfgstore.endpoints=$endpoints" >>"$run/php.d/cfgstore.ini"
    fill "$shop/php-fpm.conf.in" "$fpm_user" >"$run/php-fpm.conf"
    fill "$shop/nginx.conf.in" "$nginx_user" >"$run/nginx.conf"

    if [ -z "$endpoints" ]; then
        step "Load the shop's configuration files as one revision. This starts the store; no server setup is needed."
    else
        step "Load the shop's configuration files into $endpoints as one revision."
    fi
    show "$build/cfgctl" apply -f "$shop/config" --prefix /shop/ --overwrite

    step "php-fpm behind nginx serves a page that reads it.${endpoints:+ The first request starts the agent of this host.}"
    "$fpm" "${fpm_root[@]}" --fpm-config "$run/php-fpm.conf"
    nginx -c "$run/nginx.conf" -e "$run/nginx.log"
    page | sed -e '/<title>/d' -e 's/<[^>]*>/ /g' -e '/^ *$/d' -e '/^ *\(body\|h1\|td\)/d' -e 's/^/  /'

    # etcd has no environments, and a cluster gives a host their secrets only after a grant.
    if [ -z "$endpoints" ]; then
        step "Move the shop's .env into the store, with its password. Then change it without a restart."
        move_the_dotenv_file
        step "Add staging beside production. Each has its own variables, password, flags and settings."
        add_staging
    fi

    step "Change values with cfgctl and etcdctl. A watching script and the next page request see each change."
    $php "$shop/watch.php" >"$run/watch.log" 2>&1 & echo $! >"$run/watch.pid"
    await "$run/watch.log" "watching from revision"
    show "$build/cfgctl" put /shop/theme '{"banner": "Winter sale", "colour": "#0b5394"}'
    soon page_contains 'Winter sale' || { echo "demo: the page does not show the new banner" >&2; exit 1; }
    echo "  the page now shows: Winter sale"
    show etcdctl --endpoints="${endpoints:-unix://$CFGSTORE_DATA_DIR/cfgstore.sock}" put /shop/features '{"express_checkout": false, "gift_cards": true}'
    expect gift_cards on
    expect express_checkout off
    await "$run/watch.log" "gift_cards"
    echo "  the watcher printed:"; sed 's/^/    /' "$run/watch.log"

    step "Two workers want one lock: one waits for the other."
    mkfifo "$run/first.in" "$run/second.in" 2>/dev/null || true
    : >"$run/lock.log"
    $php "$shop/nightly.php" first <"$run/first.in" >>"$run/lock.log" 2>&1 & first=$!
    exec 8>"$run/first.in"; await "$run/lock.log" "first: holds"
    $php "$shop/nightly.php" second <"$run/second.in" >>"$run/lock.log" 2>&1 & second=$!
    exec 9>"$run/second.in"
    until_true in_queue 2 || { echo "demo: the second worker does not queue for the lock" >&2; cat "$run/lock.log" >&2; exit 1; }
    echo >&8; wait $first; await "$run/lock.log" "second: holds"; echo >&9; wait $second
    exec 8>&- 9>&-; rm -f "$run/first.in" "$run/second.in"
    sed 's/^/  /' "$run/lock.log"
    local order="first: waits first: holds second: waits first: releases second: holds second: releases"
    [ "$(cut -d' ' -f1,2 "$run/lock.log" | xargs)" = "$order" ] || { echo "demo: the workers did not take turns" >&2; exit 1; }

    step "The host reports requests, errors and the revision in use. The shop has no code for that."
    until_true link_metrics || { echo "demo: the metrics page does not show the shop's requests" >&2; exit 1; }
    page metrics | grep -E '^cfgstore_(php_(requests_total|request_errors_total|revision).*"shop"|locks_acquired)' | sed 's/^/  /'

    step "Give a feature flag to a share of the visitors. Those who have it keep it as the share grows."
    show "$build/cfgctl" flag set /shop/flags/free_shipping --percentage 25%
    expect free_shipping '5, 6, 9, 12, 14, 17, 20'
    show "$build/cfgctl" flag set /shop/flags/free_shipping --percentage 50%
    expect free_shipping '4, 5, 6, 9, 10, 12, 14, 17, 20'

    if [ -z "$endpoints" ]; then
        step "Release a change that breaks the shop to 10 % of the requests. It takes itself back."
        break_the_shop
    fi

    say "Done. The page reads its configuration from shared memory, and sees every change on the next request."
    cat <<END
  Open:        http://127.0.0.1:$port/
  Change it:   CFGSTORE_DATA_DIR=$run/store CFGSTORE_ENDPOINTS=$endpoints $build/cfgctl put /shop/theme '{"banner": "Hello", "colour": "#900"}'
  or:          ETCDCTL_API=3 etcdctl --endpoints=${endpoints:-unix://$run/store/cfgstore.sock} get --prefix /shop/
  Try a flag:  CFGSTORE_DATA_DIR=$run/store CFGSTORE_ENDPOINTS=$endpoints $build/cfgctl flag set /shop/flags/free_shipping --percentage 80%
  Watch it:    tail -f $run/watch.log
  In PHP:      PHP_INI_SCAN_DIR=:$run/php.d $php -r 'print_r((new Cfgstore\Client())->get("theme"));'
  Stop it:     make demo-stop        (the data stays in $run/store; make demo runs it again)
  Metrics:     http://127.0.0.1:$port/metrics
END
    [ -n "$endpoints" ] || echo "  A variable:  CFGSTORE_DATA_DIR=$run/store $build/cfgctl env set shop/prod DB_HOST=db3"
    console
}

case ${1:-} in
    start) start ;;
    console) console ;;
    stop) stop; echo "the demo is stopped" ;;
    *) echo "usage: $0 start|console|stop" >&2; exit 2 ;;
esac
