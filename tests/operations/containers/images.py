"""What the images of the manual contain, made from its Dockerfiles and this machine's PHP."""

import functools
import json
import re
import shutil
from pathlib import Path

from features.environments.frameworks import LARAVEL, LIBRARIES
from guides.pages import section
from harness import ROOT, fpm, run

from operations.containers.containers import BIN, PATH, WWW_DATA, folder

CODE = "/var/www/html"
VARIABLES = {
    "APP_ENV": "production",
    "DB_CONNECTION": "sqlite",
    "DB_DATABASE": "/run/shared/database",
    "DB_PASSWORD": "swordfish",
    "MAIL_FROM_NAME": "First",
}
DOTENV = "".join(f"{name}={value}\n" for name, value in VARIABLES.items())
POOL = "[global]\nerror_log=/dev/null\n[www]\nlisten=9000\npm=static\npm.max_children=1\nclear_env=no\n"
# Loading all the extensions that this machine has would slow down each start of PHP.
EXTENSIONS = "ctype", "dom", "fileinfo", "iconv", "mbstring", "pdo", "pdo_sqlite", "posix", "tokenizer"
EXTENSIONS += "mysqlnd", "pdo_mysql"
# Debian's PHP has pcntl built in, and the official image's has not.
NO_PCNTL = """disable_functions=pcntl_signal,pcntl_async_signals,pcntl_alarm,pcntl_signal_dispatch
auto_prepend_file=/run/image/no-pcntl.php"""
HIDE_PCNTL = r"<?php namespace Illuminate\Queue; function extension_loaded($name) { return false; }"


@functools.cache
def libraries(world):
    """Returns Laravel's files for /run/libraries. They are thousands, so an overlay takes the place of a copy."""
    layers = folder(world, 0o755)
    # The autoloaders have absolute paths, and a container may not see the clone, as when that is in /tmp.
    for path in LIBRARIES.rglob("*autoload*.php"):
        if not path.is_symlink():
            changed = layers / "changed" / path.relative_to(LIBRARIES)
            changed.parent.mkdir(parents=True, exist_ok=True)
            changed.write_text(path.read_text().replace(str(LIBRARIES), "/run/libraries"))
    # The options of an overlay cannot hold every path.
    (layers / "original").symlink_to(LIBRARIES)
    (layers / "merged").mkdir()
    run("mount", "-n", "-t", "overlay", "-o", "lowerdir=changed:original", "none", "merged", cwd=layers)
    world.callback(run, "umount", "-n", "--lazy", layers / "merged")
    return layers / "merged"


class Image:
    def __init__(self, dockerfile):
        def words(start):
            found = re.search(rf"^{start} (\[.*)", dockerfile, re.MULTILINE)
            return json.loads(found[1]) if found else []

        self.entrypoint, self.command, self.health = words("ENTRYPOINT"), words("CMD"), words("HEALTHCHECK .* CMD")
        self.env = dict(re.findall(r"^ENV (\w+)=(.*)", dockerfile, re.MULTILINE))


class Server(Image):
    user, directory, stop_signal = 10001, "/", "SIGTERM"
    volume = 0o700, user

    def __init__(self):
        super().__init__((ROOT / "deploy/Dockerfile").read_text())
        self.mounts = {}


class Shop(Image):
    """A real Laravel. All its containers see `shared`, which stands for the database."""

    user, directory, stop_signal = 0, CODE, "SIGQUIT"
    volume = 0o1777, 0

    def __init__(self, world, without="\0"):
        dockerfile = section("docs/operate/docker.md", "Add cfgstore to an image")[1].replace(without, "")
        super().__init__(dockerfile)
        files, self.shared = folder(world, 0o755), folder(world, 0o777)
        self.code = files / "code"
        LARAVEL.install(self.code, Path("/run/libraries"))
        shutil.copytree(Path(__file__).parent / "laravel", self.code, dirs_exist_ok=True)
        for name in "cache", "sessions", "views":
            (self.code / "storage/framework" / name).mkdir()
        (self.shared / "database").touch()
        run("chown", "-R", str(WWW_DATA), self.code, self.shared)
        settings = "".join(re.findall(r"printf '(.*)' >/usr/local/etc/php-fpm.d/", dockerfile)).replace(r"\n", "\n")
        has_pcntl = re.search("docker-php-ext-install .*pcntl", dockerfile)
        for name, text in {
            "extensions.ini": "".join(f"extension={it}\n" for it in EXTENSIONS),
            "image.ini": f"extension={BIN}/cfgstore.so\n{'' if has_pcntl else NO_PCNTL}\n",
            "no-pcntl.php": HIDE_PCNTL,
            "fpm.conf": POOL + settings,
            "php-fpm": f"#!/bin/sh\nexec {fpm.program()} -F -O -y /run/image/fpm.conf\n",
            "docker-php-entrypoint": '#!/bin/sh\nexec "$@"\n',
        }.items():
            (files / name).write_text(text)
            (files / name).chmod(0o755)
        self.env |= {"PATH": f"/run/image:{PATH}", "PHP_INI_SCAN_DIR": "/run/image"}
        self.mounts = {"/run/image": files, "/run/libraries": libraries(world), "/run/shared": self.shared}
        self.mounts[CODE] = self.code

    def result(self, work):
        """Returns what a request, job, task or migration has written."""
        return (self.shared / work).read_text()
