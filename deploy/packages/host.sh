# shellcheck shell=sh
# What the Debian package and the RPM of the server do to a host. scripts/package.py copies this file into their scripts,
# which define WEB_USERS and the function service_do.

STORE=/var/lib/cfgstore
AGENTS=/var/lib/cfgstore-agents
BACKUPS=/var/backups/cfgstore
WEB_USERS_FILE=/etc/cfgstore/web-users
# The unit creates this directory. While it exists, no client starts a server in STORE.
CLAIM=/run/cfgstored

systemd_runs() { [ -d /run/systemd/system ]; }

# For up to 30 seconds, a unit's server runs although the unit is not active yet. It must not pass for a client's server.
is_active() {
    systemd_runs || return 1
    for _ in $(seq 40); do
        [ "$(systemctl show --property=SubState "$1" 2>/dev/null)" = SubState=start-post ] || break
        sleep 1
    done
    systemctl --quiet is-active "$1"
}

# The variables of the administrator's shell must not select another store.
control() { env -i PATH=/usr/sbin:/usr/bin cfgctl "$@"; }

policy_allows() {
    [ -x /usr/sbin/policy-rc.d ] || return 0
    /usr/sbin/policy-rc.d cfgstored.service "$1" || [ $? -eq 104 ]
}

web_users() {
    for name in $WEB_USERS; do
        if getent passwd "$name" >/dev/null; then echo "$name"; fi
    done
}

create_user() {
    getent group cfgstore >/dev/null || groupadd --system cfgstore
    getent passwd cfgstore >/dev/null ||
        useradd --system --gid cfgstore --home-dir $STORE --no-create-home --shell /usr/sbin/nologin cfgstore
}

# Prints the arguments of the server in a directory, if one runs. The directory's owner may have put anything there.
arguments_in() {
    [ -f "$1/lock" ] && [ ! -L "$1/lock" ] || return 0
    pid=$(timeout 5 head -c 10 "$1/lock" 2>/dev/null | tr -cd 0-9)
    if [ -n "$pid" ] && grep -qsx cfgstored "/proc/$pid/comm"; then
        tr '\0' ' ' <"/proc/$pid/cmdline" | cut -d' ' -f2-
    fi
}

# Succeeds if a client would not start the store's server as it runs: with flags, or by something else.
has_own_server() {
    arguments=$(arguments_in $STORE)
    [ ! -e $STORE/autostart.lock ] || { [ -n "$arguments" ] && [ "$arguments" != "--data-dir $STORE " ]; }
}

# The directory may be a new file system.
is_empty() { [ -z "$(ls -A -I lost+found $STORE/ 2>/dev/null)" ]; }

# Succeeds if the store would refuse the members of its group. Its owner cannot have a rule, and would lose its access.
restricts_access() {
    timeout 5 grep -qs '^[[:space:]]*[^#[:space:]]' $STORE/local-access ||
        { systemd_runs && control --data-dir $STORE --timeout 60 auth status 2>/dev/null | grep -q 'Status: true'; }
}

# Prints why the service and its web users would break what this host runs, or widen its access. Prints nothing otherwise.
own_setup() {
    owner=$(stat -L -c %U $STORE 2>/dev/null || true)
    if [ -s /etc/cfgstore/member.env ] || [ -e /etc/systemd/system/cfgstored.service ] || is_active cfgstored; then
        echo "cfgstored.service is configured already"
    elif [ -e /etc/cfgstore/agent.env ] || is_active cfgstore-agent; then
        echo "cfgstore-agent.service is configured"
    elif is_empty || [ "$owner" = cfgstore ]; then
        return
    elif [ "$owner" != root ] && ! web_users | grep -qxF "$owner"; then
        echo "$STORE belongs to $owner"
    elif [ -n "$(find $STORE/ -maxdepth 1 -name 'agents*')" ]; then
        echo "clients keep their agents in $STORE"
    elif has_own_server; then
        echo "the server in $STORE has settings of its own"
    elif [ "$owner" != root ] && restricts_access; then
        echo "$owner would need a rule (see /usr/share/doc/cfgstore/docs/other/local-access.md)"
    fi
}

# Settings outlive a purge, and may name certificates that do not exist yet. So the administrator enables their service.
advise_service() {
    command -v systemctl >/dev/null || return 0
    if [ -e /etc/cfgstore/agent.env ]; then
        unit=cfgstore-agent
    elif [ -s /etc/cfgstore/member.env ] || [ -e /etc/systemd/system/cfgstored.service ]; then
        unit=cfgstored
    else
        return 0
    fi
    if is_active cfgstored || is_active cfgstore-agent; then return 0; fi
    echo "cfgstore: the service does not run. Check its settings in /etc/cfgstore, and run: systemctl enable --now $unit"
    echo "cfgstore: then run cfgctl doctor, which says if PHP's user still needs access."
}

# The service admits these users once they exist, so the web server may be installed later.
list_web_users() {
    [ ! -e $WEB_USERS_FILE ] || return 0
    [ -d /etc/cfgstore ] || install -d -m 755 /etc/cfgstore
    {
        echo "# These unix users get the ordinary keys, and the variables of the links that name them or nobody."
        for name in $WEB_USERS; do echo "$name"; done
    } >$WEB_USERS_FILE
    chmod 644 $WEB_USERS_FILE
}

# An upgrade removes nobody from the group, because a site could then fail at its next restart.
report_web_users_in_group() {
    for name in $(web_users); do
        if id -nG "$name" | tr ' ' '\n' | grep -qx cfgstore; then
            echo "cfgstore: $name is in the group cfgstore, and so administers the store. To change that: cfgctl env admit $name"
        fi
    done
}

# Prepares the host for both ways to run the store, because an image that is built without systemd may boot with it.
# Fails on a host that must stay as it is.
set_up() {
    reason=$(own_setup)
    if [ -n "$reason" ]; then
        echo "cfgstore: $reason, so no service or permission was changed, and running servers were not restarted."
        advise_service
        return 1
    fi
    install -d -m 755 $AGENTS
    list_web_users
    for name in root $(web_users); do
        install -d -m 700 -o "$name" -g "$(id -g "$name")" "$AGENTS/$(id -u "$name")"
    done
    name=$(web_users | head -n 1)
    [ -e $STORE ] || getent passwd | cut -d: -f6 | sort -u | while IFS= read -r home; do
        [ ! -e "$home/.local/share/cfgstore/identity" ] ||
            echo "cfgstore: programs now use $STORE. To keep another store: CFGSTORE_DATA_DIR=$home/.local/share/cfgstore"
    done
    if is_empty; then
        install -d -m 700 -o "${name:-cfgstore}" -g "$(id -g "${name:-cfgstore}")" $STORE
    elif ! systemd_runs && [ -n "$name" ] && [ "$(stat -L -c %U $STORE)" != "$name" ]; then
        echo "cfgstore: $name cannot use the store in $STORE. To change that: cfgctl stop; chown -R $name: $STORE"
    fi
    # A member that a client starts could not create this directory.
    [ -e $BACKUPS ] || install -d -m 700 -o "$(stat -L -c %u $STORE)" $BACKUPS || true
}

report_failed_start() { echo "cfgstore: the service did not start; see journalctl -u $1" >&2; }

start_service() {
    { systemd_runs && systemctl --quiet is-enabled cfgstored.service && policy_allows start; } || return 0
    (
        # The unit would stop a client's server too, but only after that has lost its directory. Clients of every
        # version wait for this lock before they start another.
        if [ -f $STORE/autostart.lock ]; then
            exec 9<$STORE/autostart.lock
            flock --wait 60 9 && control stop --data-dir $STORE >/dev/null
        fi
        service_do start cfgstored.service
    ) || report_failed_start cfgstored
}

# Stops the servers that clients have started, and will start again. Nothing might start any other server again.
stop_autostarted() {
    agent="\\($STORE\\|$AGENTS/[0-9]+\\)/agents[-0-9]*/[0-9a-f]+"
    find $STORE/ $AGENTS/ -maxdepth 3 -type d -regex "$agent" 2>/dev/null | while read -r directory; do
        case $(arguments_in "$directory") in
            "") ;;
            *" --give-up-after=5m "*) control stop --data-dir "$directory" >/dev/null || true ;;
            *) echo "cfgstore: the agent in $directory is not a client's, and keeps running." ;;
        esac
    done
    if is_active cfgstored || [ -z "$(arguments_in $STORE)" ]; then
        return 0
    elif has_own_server; then
        echo "cfgstore: the server in $STORE has settings of its own, and keeps running."
    else
        control stop --data-dir $STORE >/dev/null || true
    fi
}

# After an upgrade, clients read from the mirror and their calls wait until the new server runs.
restart_servers() {
    if ! policy_allows restart; then
        echo "cfgstore: policy-rc.d forbids a restart, so running servers keep their version until they stop."
        return
    fi
    if is_active cfgstored; then
        service_do try-restart cfgstored.service || report_failed_start cfgstored
    elif systemd_runs && systemctl --quiet is-failed cfgstored.service; then
        # This version may be the repair.
        systemctl reset-failed cfgstored.service || true
        start_service
    elif [ ! -d $CLAIM ]; then
        start_service
    fi
    if is_active cfgstore-agent; then
        service_do try-restart cfgstore-agent.service || report_failed_start cfgstore-agent
    elif systemd_runs && systemctl --quiet is-enabled cfgstore-agent.service; then
        service_do start cfgstore-agent.service || report_failed_start cfgstore-agent
    fi
    stop_autostarted
}

# Before the files are removed.
stop_servers() {
    # A running client would start the program again at once.
    chmod a-x /usr/bin/cfgstored || true
    if systemd_runs; then service_do stop cfgstored.service cfgstore-agent.service || true; fi
    stop_autostarted
    is_active cfgstored || rm -rf $CLAIM
}
