"""Three sites of different users move in on a packaged host, under traffic, and end as private as they began."""

import contextlib
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from features.environments import extensions
from guides.hosts import Host, Hosts
from guides.second_host import TOKEN
from harness import eventually, fpm

pytestmark = pytest.mark.isolated
USERS = {"shop": "www-data", "blog": "anna", "crm": "bert"}
# The page is slow, so that its workers are inside a request when the printed steps replace them. No test waits by it.
PAGE = '<?php usleep(100_000); echo getenv("DB_PASSWORD") ?: parse_ini_file(__DIR__ . "/.env")["DB_PASSWORD"];'
POOL = "[{0}]\nuser = {1}\ngroup = {1}\nlisten = /run/php/{0}.sock\npm = static\npm.max_children = 2\n"
NGINX = """user www-data; pid /run/nginx.pid; error_log /dev/null; events {}
    http { server { listen 127.0.0.1:80; root /var/www/blog; } }"""
ATTEMPTS = (
    "env get {0}/prod DB_PASSWORD", "env export {0}/prod", "env run {0}/prod -- env", "env set {0}/prod DB_HOST=evil",
    "get /{0}/prod/env/DB_HOST", "history /{0}/prod/env/DB_HOST", "env copy {0}/prod {1}/copy --with-secrets",
    "env link {0}/prod /var/www/{1} --force", "env recovery-key /var/www/{1}/key",
    "env rotate --master /var/www/{1}/key", "snapshot save /var/www/{1}/db", "role add mine",
)


def install(hosts, name):
    host = Host(hosts, name)
    extensions.disable_others(host)
    host.run(f"hostname {name}; apt install -y {hosts.scratch}/source/dist/*.deb")
    hosts.run(f"retry ssh root@{name} cfgctl status")
    return host


def add_sites(host, users=USERS):
    for site, user in users.items():
        host.run(f"id {user} || useradd -lU {user}; mkdir -p /var/www/{site}")
        host.path(f"/var/www/{site}/index.php").write_text(PAGE)
        host.path(f"/var/www/{site}/.env").write_text(f"DB_HOST=host-of-{site}\nDB_PASSWORD=secret-of-{site}\n")
        host.path(f"/etc/php/8.2/fpm/pool.d/{site}.conf").write_text(POOL.format(site, user))
        host.run(f"chmod 600 /var/www/{site}/.env; chown -R {user}: /var/www/{site}")
    host.run("systemctl start php8.2-fpm")
    eventually(lambda: all(page(host, site) for site in users))


def page(host, site):
    return fpm.receive(fpm.send(host.path(f"/run/php/{site}.sock"), f"/var/www/{site}/index.php"))[1]


@contextlib.contextmanager
def traffic(host):
    has_ended = threading.Event()

    def visit(site):
        pages = {page(host, site)}
        while not has_ended.is_set():
            pages.add(page(host, site))
        return pages | {page(host, site)}

    with ThreadPoolExecutor(len(USERS)) as pool:
        visitors = pool.map(visit, USERS)
        try:
            yield
        finally:
            has_ended.set()
        assert list(visitors) == [{f"secret-of-{site}"} for site in USERS]


def complaints(host):
    lines = host.run("cfgctl --timeout 60 doctor || true").splitlines()
    return [it for it in lines if re.match(r"\s*(warning|problem)\s+(php|permissions|mirror|store)", it)]


def check_privacy(host, member):
    master_key = member.run("tail -qn1 /var/lib/cfgstore/master-keys/*").strip()
    data_keys = dict(line.split() for line in host.run("cat /var/lib/cfgstore/mirror/keys").splitlines())
    for (site, user), other in zip(USERS.items(), ["blog", "crm", "shop"], strict=True):
        become = f"runuser -u {user} --"
        attempts = (f"{become} cfgctl {it.format(other, site)} >/dev/null 2>&1 && echo {it!r}" for it in ATTEMPTS)
        host.run("\n".join([*attempts, "true"]), "")
        places = "/var/lib/cfgstore* /var/backups /dev/shm /etc/cfgstore /var/www"
        search = f"find {places} -type f | xargs {become} grep -lsF"
        needles = master_key, data_keys[f"{other}/prod"], f"host-of-{other}", f"secret-of-{other}"
        host.run(f"{search} -e {' -e '.join(needles)} || true", "")
        assert "/keys" in host.run(f"{search} -e {data_keys[f'{site}/prod']} || true")


class Role:
    def test_three_sites(self, world):
        hosts = Hosts(world, self.names)
        member, host = self.set_up(hosts)
        add_sites(host)
        with traffic(host):
            for site, user in USERS.items():
                imported = self.move(member, host, site)
                assert ("user www-data runs PHP" in imported) == (type(self) is TestSingleHost and site != "shop")
                link = f"cfgctl --timeout 60 env link {site}/prod /var/www/{site}"
                refused = eventually(lambda it=link: (said := host.run(f"! {it}")) and "--pool" in said and said)
                assert "--unix-user anna" in refused and "group" not in refused
                # The first site keeps relying on the group, so the printed steps must name its user.
                printed = host.run(f"{link} --pool shop" if site == "shop" else f"{link} --unix-user {user}")
                host.run(f"echo DB_PASSWORD=removed >/var/www/{site}/.env")
            assert "no running pool" in host.run(f"! {link} --no-unix-user {user} --unix-writer daemon")
            exposure = "www-data runs PHP and can read the secrets of blog/prod, crm/prod"
            assert exposure in printed and any(exposure in it for it in complaints(host))
            assert host != member or exposure in host.run("cfgctl env access blog/prod")
            steps = re.findall(r"^    sudo (.*)", printed, re.MULTILINE)
            assert len(steps) == 3, printed
            assert steps == re.findall(r"^    sudo (.*)", host.run("cfgctl --timeout 60 doctor || true"), re.MULTILINE)
            host.run("\n".join([*steps, "truncate -s0 /var/www/*/.env"]))
            check_privacy(host, member)
            assert complaints(host) == []
        member.run("cfgctl env set shop/prod DB_PASSWORD=later")
        eventually(lambda: page(host, "shop") == "later")

    def move(self, member, host, site):
        return host.run(f"cfgctl --timeout 60 env import {site}/prod /var/www/{site}")


class TestSingleHost(Role):
    names = ["a"]

    def set_up(self, hosts):
        return [install(hosts, "a")] * 2


class TestOneSite:
    def test_setup_takes_its_user_out_of_the_group(self, world):
        host = install(Hosts(world, ["a"]), "a")
        add_sites(host, {"shop": "www-data"})
        printed = host.run("cfgctl --timeout 60 env setup shop/prod /var/www/shop --yes")
        assert "www-data runs PHP and has all of this host's rights" in printed
        save_key = "runuser -u www-data -- cfgctl env recovery-key $(mktemp -u) && echo allowed; :"
        assert "allowed" in host.run(save_key)
        host.run("\n".join([*re.findall(r"^    sudo (.*)", printed, re.MULTILINE), "truncate -s0 /var/www/shop/.env"]))
        assert "allowed" not in host.run(save_key)
        eventually(lambda: page(host, "shop") == "secret-of-shop")


class TestWebServer:
    def test_nginx_stops_delivering_a_neighbours_keys(self, world):
        host = install(Hosts(world, ["a"]), "a")
        host.run("rm /etc/php/8.2/fpm/pool.d/www.conf")
        add_sites(host, {"blog": "anna", "crm": "bert"})
        host.path("/etc/nginx/nginx.conf").write_text(NGINX)
        host.run("mkdir -p /var/log/nginx /var/lib/nginx; nginx")
        host.run("ln -s /var/lib/cfgstore/mirror/keys /var/www/blog/keys")

        def status():
            return host.run("curl -s --noproxy '*' -o /dev/null -w '%{http_code}\\n' 127.0.0.1/keys").strip()

        printed = host.run("cfgctl --timeout 60 env setup crm/prod /var/www/crm --yes")
        assert "www-data runs nginx" in printed and "can read the secrets of crm/prod" in printed
        assert status() == "200"
        leave_group, reload = re.findall(r"^    sudo (.*)", printed, re.MULTILINE)
        host.run(leave_group)
        assert any("its running programs are in the group" in line for line in complaints(host))
        host.run(reload)
        eventually(lambda: status() == "403" and complaints(host) == [])


class TestMember(Role):
    names = ["a"]

    def set_up(self, hosts):
        (member := install(hosts, "a")).run("cfgctl --timeout 60 cluster create --address 10.0.0.1")
        return member, member


class TestApplicationHost(Role):
    names = ["a", "web1"]

    def set_up(self, hosts):
        member, host = install(hosts, "a"), install(hosts, "web1")
        token = TOKEN.findall(member.run("cfgctl --timeout 60 cluster create --address 10.0.0.1"))[1]
        host.run(f"cfgctl --timeout 60 join {token}")
        return member, host

    def move(self, member, host, site):
        member.run(f"cfgctl --timeout 60 env create {site}/prod")
        imported = super().move(member, host, site)
        member.run(f"cfgctl env grant {site}/prod --host web1")
        return imported


class TestAccessRules:
    def test_isolated_sites_get_no_warning_and_few_probes(self, world):
        host, users = install(Hosts(world, ["a"]), "a"), {f"site{it}": f"user{it}" for it in range(4)}
        host.run("rm /etc/php/8.2/fpm/pool.d/www.conf")
        add_sites(host, users)
        for site, user in users.items():
            host.run(f"""cfgctl env import {site}/prod /var/www/{site}; cfgctl role add {site}
                cfgctl role grant-permission {site} read --prefix /{site}/
                echo user:{user}={site} >>/var/lib/cfgstore/local-access
                echo /var/www/{site} = {site}/prod >>/etc/cfgstore/links""")
        host.run("systemctl restart cfgstored; cfgctl --timeout 60 get /site0/prod/env/DB_HOST")
        assert complaints(host) == []
        started = host.run("strace -f --seccomp-bpf -e trace=execve cfgctl --timeout 60 doctor || true")
        assert started.count('"--probe"') == 3 * len(users) + 2
        host.run("cfgctl --timeout 60 env unlink /var/www/site0")
