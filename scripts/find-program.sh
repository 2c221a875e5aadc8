#!/usr/bin/env bash
# Prints the path of a program whose name differs between systems, or fails. PHP's programs are those of PHP_CONFIG.
# usage: find-program.sh php | php-cgi | php-fpm | python3
set -euo pipefail
if [ "$1" = python3 ]; then
    # The system's Python comes first, because some tests import packages that apt installs.
    for python in /usr/bin/python3 $(type -ap python3); do
        "$python" -Sc 'import sys, ensurepip; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && echo "$python" && exit
    done
    echo "Python 3.11 or newer with the venv module was not found." >&2
    exit 1
fi
php=$("${PHP_CONFIG:-php-config}" --php-binary)
# The programs of one PHP share a suffix, as in Debian's php8.4 and php-fpm8.4, or Alpine's php84 and php-fpm84.
for program in "${php%/*/*}"/{bin,sbin}/"$1"{"${php##*/php}",}; do
    [ -x "$program" ] && echo "$program" && exit
done
echo "$1 was not found beside $php." >&2
exit 1
