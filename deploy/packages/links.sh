# shellcheck shell=sh
# What a removal needs to know about linked sites. scripts/package.py copies this file into the packages' scripts.

# Prints the links, and fails on a host without any. It works without cfgctl.
list_links() { [ -f /etc/cfgstore/links ] && grep -as '^[[:space:]]*[^#[:space:]]' /etc/cfgstore/links; }

# warn_of_links CONSEQUENCE: prints nothing on a host without links, and never fails.
warn_of_links() {
    links=$(list_links) || return 0
    echo "cfgstore: warning: these applications get their variables from cfgstore:"
    printf '%s\n' "$links" | sed 's/^/    /'
    echo "cfgstore: $1"
}

# warn_of_missing_extension PHP
warn_of_missing_extension() {
    warn_of_links "once $1 restarts without the extension, those that use it run on whatever their .env files still hold.
cfgstore: to restore those files, run \"cfgctl env export\" and \"cfgctl env unlink\" while the server is installed."
}

warn_of_missing_server() {
    warn_of_links "without the server they get no changes, and without PHP's extension they run on their old .env files.
cfgstore: to restore those files, install cfgstore again, and run \"cfgctl env export\" and \"cfgctl env unlink\"."
}
