#!/usr/bin/env bash
# Stops the cfgstored and the agents of each data directory, and waits until they have exited.
# usage: stop-store.sh DATA_DIR…
for data_dir; do
    for folder in "$data_dir" "$data_dir"/agents*/*; do
        [ -e "$folder/lock" ] || continue
        pid=$(tr -cd 0-9 <"$folder/lock")
        [ -n "$pid" ] && kill "$pid" 2>/dev/null && timeout 20 tail --pid="$pid" -f /dev/null
    done
done
exit 0
