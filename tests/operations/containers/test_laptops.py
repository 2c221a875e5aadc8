"""The recipes for Sail and DDEV, with this machine's PHP and with users like theirs."""

import json
import re

import pytest
from guides.pages import section
from harness import run

from operations.containers.containers import BIN, Container, app_file, folder

pytestmark = [pytest.mark.root, pytest.mark.long]
USER = 1000
IMAGE = f"""
    mount -n -t tmpfs -o mode=755 tmpfs /usr/local
    cd /usr/local
    mkdir -p bin lib/php/extensions/api upper work var/www/html var/lib/cfgstore var/lib/php/modules
    mount -n -t overlay -o lowerdir=/etc,upperdir=upper,workdir=work overlay /etc
    mount -n --bind /var/lib/cfgstore var/lib/cfgstore
    mount -n --rbind var /var
    ln -s {BIN}/cfgctl {BIN}/cfgstored bin
    ln -s {BIN}/cfgstore.so lib/php/extensions/api
    cp /usr/bin/php bin
    cd /var/www/html
    echo DB_PASSWORD=swordfish >.env
    echo '<?php (new Cfgstore\\Client)->put("n", 7); echo getenv("DB_PASSWORD"), cfgstore_get("n");' >index.php
"""


def recipe(heading):
    """Returns the commands of a Dockerfile, its variables, its entrypoint without the last word, and the import."""
    dockerfile, _, commands = section("docs/other/laptops.md", heading)
    version = run("php", "-n", "-r", "echo PHP_MAJOR_VERSION, '.', PHP_MINOR_VERSION;").stdout
    lines = dict(it.split(" ", 1) for it in dockerfile.replace("\\\n", "").replace("8.4", version).splitlines())
    entrypoint = json.loads(lines.get("ENTRYPOINT", "[]"))[:-1]
    build = f"{IMAGE}uid={USER} gid={USER}\n{lines['RUN']} || exit\n"
    return build, dict([lines["ENV"].split("=")]), entrypoint, re.search("cfgctl env import.*", commands)[0].split()


@pytest.mark.parametrize(
    "heading, importer, extra",
    [("Laravel Sail", 0, "setcap cap_net_bind_service=+ep /usr/local/bin/php"), ("DDEV", USER, "")],
    ids=["sail", "ddev"],
)
def test_an_imported_secret_survives_a_new_container(world, heading, importer, extra):
    build, env, entrypoint, command = recipe(heading)
    script, volume = app_file(world, "image.sh", f'{build}{extra}\nexec "$@"'), folder(world)
    idle = "sh", "-c", "trap 'exit 0' TERM; echo container runs; sleep infinity & wait"
    for is_first in True, False:
        web = Container(world, "sh", "-e", script, *entrypoint, *idle, env=env, volume=volume).until("container runs")
        if is_first:
            web.exec(*command, "--timeout=60", user=importer)
        assert web.exec("php", "-dcfgstore.timeout=60", "/var/www/html/index.php", user=USER) == "swordfish7"
        assert web.stop() == 0
