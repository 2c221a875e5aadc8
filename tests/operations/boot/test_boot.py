"""Installs the Debian packages of the tests' build in qemu, under a real kernel and systemd.

A boot is slow, so the tests share a guest. Each can run alone, and those that change its store for good come last.
"""

import contextlib
import re
import tempfile
from pathlib import Path

import pytest
from compat import release
from operations.boot.guest import Guest
from guides.pages import section
from harness import BUILD, native

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.timeout(7200)]

PAGE = "docs/operate/hosts.md#the-systemd-service"
SETTINGS = "/etc/cfgstore/member.env"
DROP_INS = "/etc/systemd/system/cfgstored.service.d"
RESTART = "systemctl restart cfgstored"
INSTALL = "apt-get install -y /mnt/{cfgstore_,php}*.deb"
ADMIT = "cfgctl env admit www-data"
SITE = "curl -sSf 127.0.0.1"
VALUES = "db2 Xk29sLq0vB7"
TYPO = "ETCD_BACKUP_INTERVAL=daily"
# nginx has this port, and the service may not bind it either.
REFUSED_URL = "http://127.0.0.1:80"
SPARE_STORE = "/usr/bin/cfgstored --data-dir /run/cfgstored/spare"
# The blog has a user and a port of its own. The shop runs as www-data, and its link names nobody.
TWO_SITES = r"""useradd -U blog; mkdir /var/www/blog; cp /var/www/shop/index.php /var/www/blog/
    printf 'DB_HOST=db2\nDB_PASSWORD=Xk29sLq0vB7\n' >/var/www/shop/.env
    printf 'DB_HOST=db9\nDB_PASSWORD=Rt71pWz4nC3\n' >/var/www/blog/.env
    chmod 600 /var/www/blog/.env; chown -R blog: /var/www/blog
    printf '%s\n' '[blog]' user=blog group=blog listen=/run/php/blog.sock listen.owner=www-data pm=static \
        pm.max_children=1 >/etc/php/8.2/fpm/pool.d/blog.conf
    sed 's/server {/& listen 81;/; s/shop/blog/; s/php8.2-fpm.sock/blog.sock/' /etc/nginx/sites-available/default \
        >/etc/nginx/sites-enabled/blog
    systemctl restart php8.2-fpm nginx
    cfgctl env setup blog/prod /var/www/blog --yes
    cfgctl env import shop/prod /var/www/shop; cfgctl env link shop/prod /var/www/shop --pool www
    sed -i /PASSWORD/d /var/www/*/.env"""
BOTH_SITES = f"{SITE}; {SITE}:81"
BOTH_VALUES = f"{VALUES}\ndb9 Rt71pWz4nC3"


@pytest.fixture(scope="module")
def installed():
    with tempfile.TemporaryDirectory(prefix="cfgstore-boot-") as folder:
        packages = Path(folder, "dist")
        native.run("scripts/package.py", "--fast", "--only=deb", BUILD, packages)
        release.write_packages(Path(folder, "old-source"), packages / "old")
        with contextlib.closing(Guest(Path(folder), packages)) as guest:
            guest.boot()
            guest.finish_boot()
            guest.run(f"""useradd -ms /bin/bash alice; chown -R alice: /var/www/shop; systemctl enable worker
                su -l alice -c 'sudo {INSTALL} && sudo usermod -aG cfgstore alice'""")
            guest.run("""cfgctl env setup shop/prod /var/www/shop --yes
                cfgctl env recovery-key /root/recovery.key; cfgctl put /greeting hello
                su -l alice -c 'cfgctl --timeout 300 env set shop/prod DB_HOST=db2'
                sed -i /PASSWORD/d /var/www/shop/.env""")
            guest.wait(f"{SITE} | grep -x '{VALUES}'")
            yield guest


@pytest.fixture
def guest(installed):
    yield installed
    installed.run(f"""touch /run/online; systemctl stop cfgstored cfgstore-agent
        rm -rf /etc/cfgstore/*.env {DROP_INS} /run/cfgstored/spare
        systemctl disable slow-network; systemctl start cfgstored; cfgctl env list""")


def configure(guest, *lines):
    guest.run("\n".join([f"cat >{SETTINGS} <<'END'", *lines, "END"]))


def add_drop_in(guest, *lines):
    guest.run("\n".join([f"install -Dm644 /dev/stdin {DROP_INS}/test.conf <<'END'", "[Service]", *lines, "END"]))
    guest.run("systemctl daemon-reload")


def replace_command(guest, command):
    add_drop_in(guest, "ExecStart=", f"ExecStart={command}")


def show(guest, name):
    return guest.run(f"systemctl show -P {name} cfgstored")


def has_reported(guest, unit="cfgstored", directory="/run/cfgstored"):
    """Tells a start that the server has confirmed from one for which the unit has stopped waiting."""
    return guest.attempt(f"grep -x $(systemctl show -P InvocationID {unit}) {directory}/started")[0] == 0


def check_jobs(guest):
    for job in "cron", "supervisor", "systemd":
        guest.wait(f"test $(wc -l </run/shop/{job}) -gt 0")
        assert guest.run(f"cat /run/shop/{job}") == VALUES, job


def test_the_site_and_its_jobs_return_after_a_reboot(guest):
    guest.boot()
    guest.finish_boot()
    assert guest.run(SITE) == VALUES and guest.run("id -nG www-data") == "www-data"
    check_jobs(guest)
    assert show(guest, "NRestarts") == "0" and has_reported(guest)


def test_linked_jobs_run_before_the_service_and_a_client_waits_for_it(guest):
    guest.run("systemctl enable slow-network")
    guest.boot()
    check_jobs(guest)
    guest.wait("grep began /run/shop/client")
    assert show(guest, "ActiveState") == "inactive"
    assert "chown" not in guest.attempt("command cfgctl doctor")[1]
    guest.run("touch /run/online")
    guest.wait("test $(wc -l </run/shop/client) -gt 1")
    assert guest.run("cat /run/shop/client") == "began\nhello"
    guest.finish_boot()


def test_the_site_survives_a_boot_at_which_the_server_fails(guest):
    configure(guest, TYPO)
    guest.boot()
    guest.wait("systemctl is-active php8.2-fpm && systemctl is-active nginx")
    assert guest.run(SITE) == VALUES
    check_jobs(guest)
    guest.finish_boot()
    assert not has_reported(guest)


@pytest.mark.parametrize(
    ("setting", "cause"),
    [
        (TYPO, "daily"),
        (f"ETCD_LISTEN_METRICS_URLS={REFUSED_URL}", "127.0.0.1:80"),
        (f"ETCD_LISTEN_PEER_URLS={REFUSED_URL}", "127.0.0.1:80"),
    ],
    ids=["typo", "port", "peer-port"],
)
def test_a_restart_fails_if_the_server_refuses_its_settings(guest, setting, cause):
    configure(guest, setting)
    assert guest.attempt(RESTART)[0] != 0
    guest.wait(f"journalctl -u cfgstored -n 12 | grep -F {cause}")


def test_a_restart_with_good_settings_is_silent(guest):
    assert guest.run(section(PAGE, "Change the server's options")[0]) == ""
    assert has_reported(guest)


def test_the_service_keeps_trying_until_its_address_arrives(guest):
    configure(guest, "ETCD_LISTEN_METRICS_URLS=http://192.0.2.1:2381")
    assert guest.attempt(RESTART)[0] != 0
    # Emulated starts are too slow to reach systemd's default limit.
    assert show(guest, "StartLimitIntervalUSec") == "0"
    guest.wait("test $(systemctl show -P NRestarts cfgstored) -gt 5")
    guest.run("ip address add 192.0.2.1/32 dev lo; cfgctl put /late 1")


def test_the_agent_starts_without_members_but_not_with_a_wrong_flag(guest):
    guest.run("echo CFGSTORE_ENDPOINTS=http://127.0.0.1:9 >/etc/cfgstore/agent.env; systemctl start cfgstore-agent")
    assert has_reported(guest, "cfgstore-agent", "/run/cfgstore")
    guest.run("echo AGENT_FLAGS=--typo >>/etc/cfgstore/agent.env")
    assert guest.attempt("systemctl restart cfgstore-agent")[0] != 0


def test_a_member_starts_without_a_quorum(guest):
    own = "http://127.0.0.1:2380"
    peers = f"--listen-peer-urls {own} --initial-advertise-peer-urls {own}"
    replace_command(guest, f"{SPARE_STORE} --name a {peers} --initial-cluster a={own},b=http://127.0.0.1:2382")
    guest.run(RESTART)
    assert has_reported(guest)


@pytest.mark.parametrize(
    ("wrapper", "can_report"), [("/usr/bin/timeout 1h", True), ("/usr/bin/env -i", False)], ids=["parent", "silent"]
)
def test_a_drop_in_with_its_own_command_starts(guest, wrapper, can_report):
    replace_command(guest, f"{wrapper} /usr/bin/cfgstored --data-dir /var/lib/cfgstore")
    guest.run(f"{RESTART}; cfgctl put /wrapped 1")
    assert show(guest, "ActiveState") == "active"
    assert has_reported(guest) == can_report


def test_an_upgrade_restarts_a_server_whose_unit_is_still_starting(guest):
    # Only the first start is slow.
    add_drop_in(guest, "ExecStartPost=-sh -c 'rm /run/cfgstored/slow && sleep 20'")
    guest.run(f"touch /run/cfgstored/slow; {RESTART} --no-block")
    guest.wait("test ! -e /run/cfgstored/slow")
    before = show(guest, "MainPID")
    assert guest.run("DPKG_MAINTSCRIPT_PACKAGE=cfgstore /var/lib/dpkg/info/cfgstore.postinst configure 0.4.0") == ""
    assert show(guest, "ActiveState") == "active" and show(guest, "MainPID") != before


def test_a_host_starts_before_its_join_and_stays_down_once_it_is_rejected(guest):
    other = "cfgctl --data-dir /root/other"
    guest.run(f"{other} cluster create --name other --address 127.0.0.1 --port 3379 --peer-port 3380")
    token = guest.run(f"{other} token create host 2>/dev/null")
    guest.run(f"{other} token revoke {token}; {other} stop")
    replace_command(guest, SPARE_STORE)
    configure(guest, f"CFGSTORE_JOIN_TOKEN={token}")
    guest.run(RESTART)
    assert has_reported(guest)
    guest.run(f"{other} put /awake 1")
    guest.wait("systemctl is-failed cfgstored")
    assert (show(guest, "ExecMainStatus"), show(guest, "NRestarts")) == ("78", "0")
    # This time, the rejection arrives while the unit is still starting.
    assert guest.attempt(RESTART)[0] != 0
    assert (show(guest, "ExecMainStatus"), show(guest, "ActiveState")) == ("78", "failed")
    guest.run(f"{other} stop")


def test_a_hook_has_temporary_files_until_the_next_start(guest):
    guest.run(r"printf '#!/bin/sh\nmktemp >>/dev/shm/hook 2>&1\n' | install /dev/stdin /usr/local/bin/upload")
    configure(guest, "ETCD_ON_BACKUP=/usr/local/bin/upload")
    guest.run(f"{RESTART}; cfgctl backup create")
    guest.wait("test -s /dev/shm/hook")
    file = guest.run("head -n 1 /dev/shm/hook")
    assert guest.run(f"stat -c '%U %a' '{Path(file).parent}' '{file}'") == "cfgstore 700\ncfgstore 600"
    guest.run(RESTART)
    guest.wait(f"test ! -e {file}")


def test_a_hook_reloads_php_as_the_manual_says(guest):
    reloads = "journalctl -qb -u php8.2-fpm -g Reloaded | wc -l"
    guest.run(section(PAGE, "Reload another service")[0])
    # A new hook begins with the changes after it has saved its position.
    guest.wait("ls /var/lib/cfgstore/hooks/*")
    for value in 1, 2:
        before = guest.run(reloads)
        guest.run(f"cfgctl put /php/workers {value}")
        guest.wait(f"test $({reloads}) -gt {before}")


@pytest.mark.parametrize(("recipe", "folder"), [(0, "/srv/offsite"), (1, "/home/alice/offsite")])
def test_a_hook_copies_backups_as_the_manual_says(guest, recipe, folder):
    guest.run(section(PAGE, "Write to another directory")[recipe])
    guest.run("cfgctl backup create")
    guest.wait(f"ls {folder}/cfgstore-*.tar.gz")
    guest.run(f"test -e /home/alice/.profile; test ! -e /proc/{show(guest, 'MainPID')}/root/home/alice/.profile")
    guest.run(f"systemctl stop cfgstored; rm -r {folder}; {RESTART}")


def test_a_removal_names_the_linked_site(guest):
    for package in "php8.2-cfgstore", "cfgstore":
        printed = guest.run(f"apt-get remove -y {package}")
        assert "/var/www/shop" in printed and "cfgctl env export" in printed
    assert "master key" in printed
    guest.run(INSTALL)
    guest.wait(f"{SITE} | grep -x '{VALUES}'")


def test_a_member_whose_address_is_late_listens_only_there(guest):
    arrive = "ip address add 192.0.2.2/32 dev lo"
    guest.run(f"{arrive}; cfgctl cluster create --address 192.0.2.2")
    guest.boot()
    guest.finish_boot()
    listening = guest.run("ss -Hltn 'sport 2379 or sport 2380'")
    assert sorted(line.split()[3] for line in listening.splitlines()) == ["192.0.2.2:2379", "192.0.2.2:2380"]
    assert guest.run(SITE) == VALUES
    guest.run(f"{arrive}; : </dev/tcp/192.0.2.2/2379; : </dev/tcp/192.0.2.2/2380")


def test_after_a_purge_the_package_and_doctor_say_how_to_start_the_service(guest):
    configure(guest, "ETCD_ON_BACKUP=true")
    removal, purge = guest.run("apt-get purge -y cfgstore").split("Purging configuration files for cfgstore ")
    assert "/var/www/shop" in removal and "the data was kept" in purge
    guest.run("test -e /var/lib/cfgstore/identity; " + re.search("rm -rf .*", purge)[0])
    guest.run("test ! -e /var/lib/cfgstore; rm -rf /etc/cfgstore/links /var/backups/cfgstore")
    command = re.search(r"and run: (systemctl [\w -]+)", guest.run(INSTALL))[1]
    # The second command starts a server of root's, which ignores the settings.
    for before in "true", "cfgctl --data-dir /var/lib/cfgstore put /early 1":
        advice = " ".join(guest.attempt(f"{before}; cfgctl doctor")[1].split())
        assert command in advice and not re.search("chown|install -d", advice), advice
    guest.run(command)
    assert show(guest, "UnitFileState") == "enabled"
    assert guest.run("find /var/lib/cfgstore ! -user cfgstore") == ""
    # An installation that finds settings changes no permission, so doctor names this step too.
    assert ADMIT in guest.attempt("cfgctl doctor")[1]
    guest.run(ADMIT)
    assert guest.run("runuser -u www-data -- cfgctl --timeout 300 get /early") == "1"
    assert command not in guest.run("cfgctl doctor")


@contextlib.contextmanager
def traffic(guest):
    """Requests both sites before, during and after the block. Every response must have the stored values."""
    visit = f"while [ ! -e /run/quiet ]; do {BOTH_SITES}; sleep 1; done; {BOTH_SITES}; rm /run/quiet"
    guest.run(f"rm -f /run/visits; sh -c '{visit}' &>/run/visits &")
    guest.wait("test -s /run/visits")
    try:
        yield
    finally:
        guest.run("touch /run/quiet")
    guest.wait("test ! -e /run/quiet")
    assert guest.run("sort -u /run/visits") == BOTH_VALUES


def test_an_upgrade_from_the_last_release_takes_no_site_down(guest):
    guest.run("""apt-get purge -y cfgstore php8.2-cfgstore; rm -rf /etc/cfgstore /var/{lib,backups}/cfgstore*
        apt-get install -y /mnt/old/{cfgstore_,php}*.deb""")
    guest.run(TWO_SITES)
    with traffic(guest):
        assert ADMIT in guest.run(INSTALL)
        status, advice = guest.attempt("cfgctl doctor")
        assert status == 1 and f"sudo {ADMIT}" in advice, advice
        guest.run(ADMIT)
    assert guest.run("id -nG www-data") == "www-data"
    assert guest.attempt("runuser -u www-data -- cfgctl --timeout 300 env get blog/prod DB_PASSWORD")[0] == 5

    guest.run("systemctl restart php8.2-fpm")
    assert guest.run(BOTH_SITES) == BOTH_VALUES
    guest.boot()
    guest.finish_boot()
    assert guest.run(BOTH_SITES) == BOTH_VALUES
    assert ADMIT not in guest.attempt("cfgctl doctor")[1]
