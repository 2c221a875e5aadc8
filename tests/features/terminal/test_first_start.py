"""A host on which cfgstore was installed without a package."""

import re

import pytest
from features.terminal.namespace_host import new_host
from harness import ROOT

pytestmark = pytest.mark.root

AS_WEB = "setpriv --reuid www-data --regid www-data --init-groups"
PUT = "php -d cfgstore.timeout=60 -r 'echo (new Cfgstore\\Client())->put(\"a\", 1);'"
WEB_STORE = "install -d -m 700 -o www-data -g www-data /var/lib/cfgstore"
BACKUPS_OWNER = "stat -c '%U %a' /var/backups/cfgstore"
INSTALL = f"mkdir -p bin/share; PREFIX=/tmp/prefix {ROOT}/scripts/install.sh bin server"


@pytest.fixture
def host(store):
    with new_host(store) as host:
        host.sh("mount -t tmpfs -o mode=755 tmpfs /var; mkdir /var/lib /var/www")
        yield host


def test_the_first_remedy_gives_the_web_server_a_store(host):
    # php-fpm sets HOME, and other servers may not.
    for home in "env -u HOME", "env HOME=/var/www":
        failed = host.run(f"{home} {AS_WEB} {PUT}")
        assert re.search("Permission denied[^;]*; run `([^`]+)`", failed.stdout + failed.stderr)[1] == WEB_STORE

    chosen = host.run(f"CFGSTORE_DATA_DIR=/var/www/store {AS_WEB} {PUT}")
    assert "Permission denied" in chosen.stdout + chosen.stderr and "install -d" not in chosen.stdout + chosen.stderr

    assert host.sh(f"{WEB_STORE}; HOME=/var/www {AS_WEB} {PUT}") == "2"


def test_make_install_gives_the_backup_folder_to_the_user_of_the_store(host):
    host.sh(f"DESTDIR=/tmp/staged; export DESTDIR; {INSTALL}; [ ! -e /var/backups ] && [ ! -e /tmp/staged/var ]")
    assert host.sh(f"{WEB_STORE}; {INSTALL}; {BACKUPS_OWNER}") == "www-data 700"


def test_a_new_cluster_takes_backups_if_its_store_is_newer_than_the_installation(host):
    assert host.sh(f"{INSTALL}; {BACKUPS_OWNER}") == "root 755"
    host.sh(f"{WEB_STORE}; cfgctl --timeout 60 cluster create --address 127.0.0.1")
    assert host.sh("cfgctl --timeout 60 backup create").startswith("/var/backups/cfgstore/")
    assert host.sh(BACKUPS_OWNER) == "www-data 700"


def test_a_script_creates_a_store_only_in_a_named_directory(host):
    for command in "put a 1", "env import shop/prod -", "schema check a -", "ui enable http://127.0.0.1:8080":
        refused = host.run(f"cfgctl {command}", "A=1\n")
        assert refused.returncode == 3 and "--data-dir" in refused.stderr, refused.stderr
    in_image = host.run("KUBERNETES_SERVICE_HOST=127.0.0.1 CFGSTORE_DATA_DIR=/var/lib/cfgstore cfgctl put a 1")
    assert in_image.returncode == 3, in_image.stderr
    host.sh("[ ! -e /var/lib/cfgstore ]")

    host.sh("cfgctl --timeout 60 --data-dir /var/lib/cfgstore put a 1; cfgctl --timeout 60 stop")
    assert host.sh("cfgctl --timeout 60 get a") == "1"


def test_the_terminal_of_a_ci_job_does_not_count(host, store):
    terminal = host.terminal(store, "CI=true cfgctl put a 1")
    assert terminal.wait() == 3, terminal.text()


def test_a_terminal_is_told_of_a_new_store(host, store):
    terminal = host.terminal(store, "echo 1 | cfgctl --timeout 60 put a -; cfgctl --timeout 60 put a 2")
    assert terminal.wait() == 0, terminal.text()
    assert terminal.text().count("creating a new store in /var/lib/cfgstore") == 1
