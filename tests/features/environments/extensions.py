"""The extensions of PHP that the applications need. Loading all others would double the cost of starting PHP."""

import functools
from pathlib import Path

from harness import run

NEEDED = {
    "cfgstore", "ctype", "dom", "fileinfo", "iconv", "intl", "mbstring", "mysqlnd", "opcache", "pdo", "pdo_mysql",
    "pdo_sqlite", "phar", "posix", "tokenizer", "xml", "xmlwriter",
}


def is_needed(file):
    """Takes a file such as conf.d/20-ctype.ini."""
    return file.stem.split("-")[-1] in NEEDED


@functools.cache
def installed_files():
    return [Path(it.strip()) for it in run("php", "-r", "echo php_ini_scanned_files();").stdout.split(",")]


def scan_path(world):
    """Returns a PHP_INI_SCAN_DIR with the needed extensions, and with the settings in the world's folder `ini`."""
    (folder := world.dir / f"extensions{next(world.numbers)}").mkdir()
    for file in filter(is_needed, installed_files()):
        (folder / file.name).symlink_to(file)
    return f"{folder}:{world.dir}/ini"


def disable_others(host):
    """Leaves only the needed extensions on a host of tests/guides."""
    for file in host.path("/etc/php").glob("*/*/conf.d/*.ini"):
        if not is_needed(file):
            file.unlink()
