"""Sites of several unix users on a host with the packages. It is a `Host` of tests/guides, or a packages' `Machine`."""

import contextlib
import re
import threading
from concurrent.futures import ThreadPoolExecutor

from features.environments import extensions
from guides.hosts import Host
from harness import eventually, fpm

# The page is slow, so that its workers are inside a request when they are replaced. No test waits by it.
PAGE = '<?php usleep(100_000); echo getenv("DB_PASSWORD") ?: parse_ini_file(__DIR__ . "/.env")["DB_PASSWORD"];'
# A page that also needs a key outside its environment.
COUNTING_PAGE = f"""{PAGE} $config = new Cfgstore\\Client(timeout: 60);
    $config->withLock('visits', fn () => $config->put('visits', $config->get('visits', 0) + 1), wait: 60);"""
POOL = "[{0}]\nuser = {1}\ngroup = {1}\nlisten = /run/php/{0}.sock\npm = static\npm.max_children = 2\n"
ATTEMPTS = (
    "env get {0}/prod DB_PASSWORD", "env export {0}/prod", "env run {0}/prod -- env", "env set {0}/prod DB_HOST=evil",
    "get /{0}/prod/env/DB_HOST", "history /{0}/prod/env/DB_HOST", "env copy {0}/prod {1}/copy --with-secrets",
    "env link {0}/prod /var/www/{1} --force", "env recovery-key /var/www/{1}/key", "put /{0}/prod.state/down 1",
    "env rotate --master /var/www/{1}/key", "snapshot save /var/www/{1}/db", "role add mine",
    "env set {1}/prod DB_HOST=evil", "env allow {1}/prod LD_PRELOAD",
)
CFGCTL = "cfgctl --timeout 60"


def install(hosts, name):
    host = Host(hosts, name)
    extensions.disable_others(host)
    host.run(f"hostname {name}; apt install -y {hosts.scratch}/source/dist/*.deb")
    hosts.run(f"retry ssh root@{name} cfgctl status")
    return host


def add_sites(host, users):
    for site, user in users.items():
        host.run(f"id {user} || useradd -lU {user}; mkdir -p /var/www/{site}")
        host.path(f"/var/www/{site}/index.php").write_text(PAGE)
        host.path(f"/var/www/{site}/.env").write_text(f"DB_HOST=host-of-{site}\nDB_PASSWORD=secret-of-{site}\n")
        host.path(f"/etc/php/8.2/fpm/pool.d/{site}.conf").write_text(POOL.format(site, user))
        host.run(f"chmod 600 /var/www/{site}/.env; chown -R {user}: /var/www/{site}")
    restart_php(host, users)


def restart_php(host, sites):
    host.run("systemctl restart php8.2-fpm")
    eventually(lambda: all(page(host, site) for site in sites))


def page(host, site, script="index.php"):
    return fpm.receive(fpm.send(host.path(f"/run/php/{site}.sock"), f"/var/www/{site}/{script}"))[1]


@contextlib.contextmanager
def traffic(host, sites):
    has_ended = threading.Event()

    def visit(site):
        pages = {page(host, site)}
        while not has_ended.is_set():
            pages.add(page(host, site))
        return pages | {page(host, site)}

    with ThreadPoolExecutor(len(sites)) as pool:
        visitors = pool.map(visit, sites)
        try:
            yield
        finally:
            has_ended.set()
        assert list(visitors) == [{f"secret-of-{site}"} for site in sites]


def doctor(host):
    return host.run(f"{CFGCTL} doctor || true")


def complaints(host):
    lines = doctor(host).splitlines()
    return [it for it in lines if re.match(r"\s*(warning|problem)\s+(php|permissions|mirror|store)", it)]


def check_privacy(host, member, users):
    """No site's user has anything of the next site, or changes a variable."""
    master_key = member.run("tail -qn1 /var/lib/cfgstore/master-keys/*").strip()
    lines = map(str.split, host.run("cat /var/lib/cfgstore/mirror/keys").splitlines())
    data_keys = {environment: keys for environment, *keys in lines}
    first, *others = users
    for (site, user), other in zip(users.items(), [*others, first], strict=True):
        become = f"runuser -u {user} --"
        attempts = (f"{become} cfgctl {it.format(other, site)} >/dev/null 2>&1 && echo {it!r}" for it in ATTEMPTS)
        host.run("\n".join([*attempts, "true"]), "")
        places = "/var/lib/cfgstore* /var/backups /dev/shm /etc/cfgstore /var/www"
        search = f"find {places} -type f -ignore_readdir_race | xargs {become} grep -lsF"
        needles = master_key, *data_keys[f"{other}/prod"], f"host-of-{other}", f"secret-of-{other}"
        host.run(f"{search} -e {' -e '.join(needles)} || true", "")
        assert "/keys" in host.run(f"{search} -e {data_keys[f'{site}/prod'][0]} || true")


def upgrade_two_sites(host, upgrade, *, restarts_php_first):
    """Upgrades a host on which www-data is in the group cfgstore, and follows doctor's advice. No request may fail.

    Unless php-fpm restarts first, it keeps the old extension until www-data has left the group.
    """
    users = {"shop": "anna", "blog": "www-data"}
    add_sites(host, users)
    # The blog's link names nobody, so it relies on the group.
    host.run(f"""{CFGCTL} env setup shop/prod /var/www/shop --yes
        {CFGCTL} env import blog/prod /var/www/blog; {CFGCTL} env link blog/prod /var/www/blog --pool blog
        truncate -s0 /var/www/*/.env""")
    host.path("/var/www/blog/index.php").write_text(COUNTING_PAGE)
    restart_php(host, users)

    with traffic(host, users):
        assert "cfgctl env admit www-data" in upgrade()
        host.run(f"{CFGCTL} put /upgraded 1; id -nG www-data", "revision …\nwww-data cfgstore")
    if restarts_php_first:
        restart_php(host, users)
    with traffic(host, users):
        advice = doctor(host)
        (problem,) = re.findall(r"^problem +permissions .*", advice, re.MULTILINE)
        assert "www-data is in the group cfgstore" in problem
        (command,) = re.findall(r"^    sudo cfgctl (.*)", advice, re.MULTILINE)
        printed = host.run(f"{CFGCTL} {command}")
        assert "blog/prod" in printed and "shop/prod" in printed and "restart" not in printed, printed
        assert "The data keys of shop/prod were rotated." in printed
        host.run("id -nG www-data", "www-data")
        check_privacy(host, host, users)

    restart_php(host, users)
    with traffic(host, users):
        assert complaints(host) == []
    assert int(host.run("cfgctl get visits")) > 0
