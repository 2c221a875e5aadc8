# Helpers for the etcdctl scenarios. Each scenario prints a transcript with every command, its output and its
# exit status. Transcripts are normalized so that they can be compared byte for byte.
#
# Taken from the environment: ETCDCTL (the program), ENDPOINTS (addresses, separated by commas), WORK_DIR (an empty directory).
set -uo pipefail
: "${ETCDCTL:?}" "${ENDPOINTS:?}" "${WORK_DIR:?}"
IFS=, read -ra endpoint <<<"$ENDPOINTS"

# Replaces values that differ between runs: ids, addresses, times, sizes and Raft indexes.
normalize() {
    local i script=""
    for i in "${!endpoint[@]}"; do
        script+="s#${endpoint[i]}#<endpoint$i>#g;s#${endpoint[i]#http://}#<endpoint$i>#g;"
    done
    LC_ALL=C sed -E "$script"'
        /^\{"level":/d
        /^(NAME|USAGE):/,/^(Error|GLOBAL OPTIONS):/d
        s/,"clock":[0-9]+//; s/"(cluster_id|member_id|raft_term|ID|lease)":[0-9]+/"\1":<n>/g
        s/"(ClusterID|MemberID|RaftTerm|Lease|ID)" : [0-9]+/"\1" : <n>/g
        s/\b[0-9a-f]{12,16}\b/<id>/g; s/ +<id>/ <id>/g
        s/([0-9.]+(ns|µs|us|ms|s|m)){1,3}\b$/<time>/; s/took [0-9.]+(µs|ms|s)/took <time>/; s/took = [0-9.]+(µs|ms|s)/took = <time>/'
}

# Prints a command, runs it, and prints its two output streams in a fixed order.
ctl() {
    local status=0
    timeout -k 1 30 "$ETCDCTL" --endpoints "$ENDPOINTS" "$@" >"$WORK_DIR/out" 2>"$WORK_DIR/err" || status=$?
    # Starting sed costs a good part of what the command does, so it runs as seldom as possible.
    { printf '$ etcdctl %s\n' "$*" && cat "$WORK_DIR/out"; } | normalize
    # 3.4 prints an error of the server as a structured line and as text; both versions end with the text.
    if [ -s "$WORK_DIR/err" ]; then
        normalize <"$WORK_DIR/err" | grep -E '^Error:|etcdserver:|is (un)?healthy' | sed -E 's/.*(etcdserver: [^")]*).*/error: \1/'
    fi
    [ "$status" -eq 0 ] || echo "exit $status"
}

# Runs a command without adding it to the transcript.
quiet() {
    timeout -k 1 30 "$ETCDCTL" --endpoints "$ENDPOINTS" "$@" 2>/dev/null
}

# first N COMMAND…: the first N lines of a command that does not end by itself. It is sent SIGTERM after them.
first() {
    local count=$1 line seen=0 pid
    shift
    printf '$ etcdctl %s\n' "$*" | normalize
    rm -f "$WORK_DIR/pipe" && mkfifo "$WORK_DIR/pipe"
    timeout -k 1 30 "$ETCDCTL" --endpoints "$ENDPOINTS" "$@" >"$WORK_DIR/pipe" 2>/dev/null </dev/null &
    pid=$!
    while [ "$seen" -lt "$count" ] && IFS= read -r line; do
        printf '%s\n' "$line" | normalize
        seen=$((seen + 1))
    done <"$WORK_DIR/pipe"
    kill "$pid" 2>/dev/null
    wait "$pid" 2>/dev/null
    [ "$seen" -eq "$count" ] || echo "ended after $seen lines"
}

# until_true COMMAND…: waits, up to 30 seconds, for a command to succeed
until_true() {
    local tries
    for tries in $(seq 300); do
        "$@" && return 0
        sleep 0.1
    done
    echo "never true: $*"
    return 1
}

# One field of each member's status: as etcdctl prints them in `-w fields`.
status() { quiet endpoint status -w fields | sed -n 's/^"'"$1"'" : "\{0,1\}\([^"]*\)"\{0,1\}$/\1/p'; }

# Whether all members have come to the same revision.
all_applied() { [ "$(status Revision | sort -u | wc -l)" -eq 1 ]; }
