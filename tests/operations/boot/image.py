"""The guest's disk: Debian 12 with a site and its jobs, before cfgstore is installed."""

import hashlib
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness import run
from operations.packages.machine import CACHE, mirror

PACKAGES = (
    "linux-image-cloud-amd64 systemd-sysv udev dbus libpam-systemd php-fpm php-cli nginx cron supervisor sudo curl "
    "iproute2"
)
JOB = "/usr/bin/php /var/www/shop/index.php"
FILES = {
    "etc/hostname": "guest",
    "etc/hosts": "127.0.0.1 localhost guest",
    "etc/resolv.conf": "",
    "etc/apt/sources.list": "",
    "etc/fstab": "/dev/vdb /mnt ext4 ro",
    "etc/sudoers.d/alice": "alice ALL=(ALL) NOPASSWD:ALL",
    "etc/tmpfiles.d/shop.conf": "d /run/shop 777",
    "etc/systemd/system.conf.d/slow.conf": "[Manager]\nDefaultTimeoutStartSec=600\nDefaultDeviceTimeoutSec=600",
    "var/www/shop/.env": "DB_HOST=db1\nDB_PASSWORD=Xk29sLq0vB7",
    "var/www/shop/index.php": """<?php
        $env = getenv() + parse_ini_file(__DIR__ . '/.env');
        echo $env['DB_HOST'], ' ', $env['DB_PASSWORD'] ?? 'none', PHP_EOL;
        sleep($argv[1] ?? 0);""",
    "var/www/client.php": """<?php
        echo "began\\n";
        ini_set('cfgstore.timeout', '600');
        echo (new Cfgstore\\Client())->get('/greeting'), PHP_EOL;""",
    "etc/nginx/sites-available/default": """server { location / {
        include fastcgi_params;
        fastcgi_param SCRIPT_FILENAME /var/www/shop/index.php;
        fastcgi_pass unix:/run/php/php8.2-fpm.sock; } }""",
    "etc/cron.d/shop": f"""@reboot www-data {JOB} >/run/shop/cron
        @reboot www-data /usr/bin/php /var/www/client.php >/run/shop/client 2>&1""",
    "etc/supervisor/conf.d/shop.conf": f"""[program:worker]
        command={JOB} 9999
        user=www-data
        autorestart=true
        stdout_logfile=/run/shop/supervisor""",
    "etc/systemd/system/worker.service": f"""[Unit]
        After=network.target
        [Service]
        User=www-data
        ExecStart={JOB} 9999
        StandardOutput=append:/run/shop/systemd
        [Install]
        WantedBy=multi-user.target""",
    # Once enabled, this keeps cfgstored from starting until a test creates the file.
    "etc/systemd/system/slow-network.service": """[Unit]
        Before=network-online.target
        [Service]
        Type=oneshot
        ExecStart=sh -c 'until [ -e /run/online ]; do sleep 1; done'
        [Install]
        WantedBy=network-online.target""",
    "etc/systemd/system/steps.service": "[Service]\nExecStart=bash /root/steps",
    # The second serial port takes a script as one line of base64, and returns its output and exit status.
    "root/steps": """exec <>/dev/ttyS1 >&0
        stty raw -echo
        echo @@0
        while read -r line; do
            bash -ec "$(base64 -d <<<$line)" </dev/null &>/run/printed
            status=$?
            cat /run/printed
            echo @@$status
        done""",
}


def base_image():
    """Returns a folder with the disk, the kernel and the initrd. It is made again after an upgrade of PHP."""
    recipe = repr((PACKAGES, FILES, run("php-config", "--version").stdout))
    image = CACHE / f"boot-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"
    if not image.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        for outdated in CACHE.glob("boot-*"):
            shutil.rmtree(outdated)
        with tempfile.TemporaryDirectory(dir=CACHE) as work:
            build(Path(work)).rename(image)
    return image


def build(work):
    root, image = work / "root", work / "image"
    work.chmod(0o755)  # apt downloads as a user of its own.
    sources = [f"deb {mirror('Debian')} bookworm main", f"deb {mirror('Debian-Security')} bookworm-security main"]
    bootstrap = ["mmdebstrap", "--quiet", "--variant=minbase", f"--include={PACKAGES}", "bookworm", root, *sources]
    subprocess.run(["unshare", "--pid", "--fork", "--mount-proc", *bootstrap], check=True)
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text("".join(f"{line.strip()}\n" for line in text.splitlines()))
    image.mkdir()
    for name in "vmlinuz", "initrd.img":
        shutil.copy(root / name, image)
    write_disk(root, image / "disk")
    return image


def write_disk(folder, file):
    subprocess.run(["mke2fs", "-qt", "ext4", "-d", folder, file, "4G"], check=True)
