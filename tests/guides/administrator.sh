# shellcheck shell=bash disable=SC2029,SC2034
# What the administrator does besides typing the pages' commands: waiting, editing files, and repeating earlier steps.
A=10.0.0.1 B=10.0.0.2 C=10.0.0.3 D=10.0.0.4 WEB1=10.0.0.11 WEB2=10.0.0.12
TLS=~/tls

# retry COMMAND…: repeats a command until it succeeds, and prints only the output of its last run
retry() {
    local output deadline=$((SECONDS + 120))
    until output=$("$@" 2>&1); do
        [ $SECONDS -lt $deadline ] || { echo "$output" && return 1; }
        sleep 0.2
    done
    [ -z "$output" ] || echo "$output"
}

# The pages say that these commands succeed only after a few seconds.
cfgctl() {
    case $* in
        "member add "* | "member remove "* | "endpoint health") retry command cfgctl "$@" ;;
        *) command cfgctl "$@" ;;
    esac
}

# serving ADDRESS…: waits until these members respond
serving() {
    local address
    for address; do retry cfgctl --endpoints "https://$address:2379" endpoint health >/dev/null || return; done
}

# send HOST FILE PATH MODE [OWNER]
send() { ssh "root@$1" "install -D -m $4 -o ${5:-root} /dev/stdin $3" <"$2"; }

# send_tls HOST OWNER FILE…
send_tls() { tar -C "$TLS" --owner "$2" -c "${@:3}" | ssh "root@$1" tar -C /etc/cfgstore/tls -x; }

# send_certificates MEMBER
send_certificates() { send_tls "$1" cfgstore {.,peer}/{ca.crt,"$1.crt","$1.key"}; }
