#!/bin/sh
# A substitute for systemctl, journalctl and Debian's wrappers. Python is slow to start, so systemctl.py gets only the
# commands that start or stop a service.
program=${0##*/}
words=
for word; do
    name=${word%.service}
    [ "$word" = --quiet ] || words="$words $name"
done
case $program$words in
    "journalctl -u "*" -o cat") exec cat "/run/units/${2%.service}.log" ;;
    "systemctl is-active $name")
        pid=$(cat "/run/units/$name.pid" 2>/dev/null)
        [ -d "/proc/${pid:-none}" ] || exit 3
        ;;
    "systemctl is-enabled $name") [ -e "/run/$name.enabled" ] ;;
    "systemctl is-failed $name") exit 1 ;;
    "systemctl enable $name" | "deb-systemd-helper enable $name") touch "/run/$name.enabled" ;;
    "systemctl daemon-reload" | "systemctl reset-failed $name" | "deb-systemd-helper update-state $name") ;;
    # The packages' scripts then ask is-active.
    "systemctl show --property=SubState $name") exit 1 ;;
    *) exec /usr/bin/python3 -IS /usr/lib/systemctl.py "$program" "$@" ;;
esac
