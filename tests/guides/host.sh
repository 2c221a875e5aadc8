#!/usr/bin/env bash
# Turns new mount and network namespaces into a host without cfgstore, prints a line, and waits to be killed.
# Its changes to files stay in memory. usage: host.sh DIRECTORY
set -euo pipefail
here=$(dirname "$0")
if [ "$(readlink /proc/self/ns/mnt)" = "$(readlink /proc/1/ns/mnt)" ]; then
    echo "host.sh: this is not a private mount namespace" >&2
    exit 1
fi
for directory in /etc /usr /var; do
    mkdir -p "$1/upper$directory" "$1/work$directory"
    mount -t overlay overlay -o "lowerdir=$directory,upperdir=$1/upper$directory,workdir=$1/work$directory" "$directory"
done
mount -t tmpfs -o mode=755 none /run
mount -t tmpfs -o mode=700 none /root
mount -t tmpfs none /dev/shm

# The machine that runs the test may have an installation.
rm -rf /etc/cfgstore /var/lib/cfgstore* /var/backups/cfgstore /usr/{,local/}bin/{cfgstored,cfgctl} \
    /usr/sbin/policy-rc.d /{etc,lib}/systemd/system/cfgstore* \
    /etc/php/*/mods-available/cfgstore.ini /etc/php/*/*/conf.d/*cfgstore.ini
sed -i '/^cfgstore:/d' /etc/{passwd,group,shadow,gshadow}

install "$here/systemctl.py" /usr/lib/
for program in systemctl journalctl deb-systemd-{helper,invoke}; do
    install "$here/systemctl.sh" "/usr/bin/$program"
done
for program in apt scp ssh; do install "$here/$program.sh" "/usr/bin/$program"; done
ln -s "$(dirname "$1")" /run/hosts
install -d -o www-data -g www-data /run/php
mkdir -p /etc/cron.daily
printf '%s\n' '127.0.0.1 localhost' '10.0.0.1 a' '10.0.0.2 b' '10.0.0.3 c' >/etc/hosts
echo $$ >"$1/pid"
echo ready
exec sleep infinity
