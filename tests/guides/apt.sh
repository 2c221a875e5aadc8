#!/usr/bin/env bash
# A substitute for `apt install -y FILE…`, where each file holds the name of a package. Building and unpacking the real
# packages would take longer than the guide, and tests/operations/packages does that. The server's package runs its real script.
# $SOURCE names another tree with build/ and deploy/, such as that of the last release.
set -eu
[ "$1 $2" = "install -y" ]
source=${SOURCE:-$(readlink /run/hosts)/../source}
mkdir -p /run/systemd/system
for file in "${@:3}"; do
    case $(cat "$file") in
        cfgstore)
            previous=
            [ ! -e /usr/bin/cfgstored ] || previous=1
            ln -sf "$source"/build/{cfgstored,cfgctl} /usr/bin/
            install -m 644 "$source"/deploy/systemd/*.service /lib/systemd/system/
            install -D -m 644 "$source/deploy/client.conf" /etc/cfgstore/client.conf
            env -C "$source/deploy/packages" sh cfgstore.postinst configure "$previous"
            ;;
        php8.2-cfgstore)
            install -m 644 "$source/build/cfgstore.so" "$(php8.2 -r 'echo PHP_EXTENSION_DIR;')"
            echo extension=cfgstore.so >/etc/php/8.2/mods-available/cfgstore.ini
            phpenmod cfgstore
            ;;
        *) exit 1 ;;
    esac
done
