#!/usr/bin/env bash
# Wraps valgrind for PHP's test runner. The runner passes one log file for a test and all its child processes. Each
# process would truncate that file, leaving only the last one's errors. This wrapper gives each process its own log and
# joins the logs when the test ends.
for argument; do
    case $argument in
        --log-file=*) log=${argument#--log-file=} && set -- "$@" "$argument.%p" ;;
        *) set -- "$@" "$argument" ;;
    esac
    shift
done
[ -n "${log:-}" ] || exec "$CFGSTORE_REAL_VALGRIND" "$@"
"$CFGSTORE_REAL_VALGRIND" "$@"
status=$?
cat "$log".[0-9]* >"$log"
rm -f "$log".[0-9]*
exit "$status"
