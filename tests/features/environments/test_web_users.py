"""What the web server's user gets on a host with the packages, and how it leaves the administrators' group."""

import re

import pytest
from compat import release
from features.environments import extensions
from features.environments.packaged_sites import (
    CFGCTL,
    COUNTING_PAGE,
    add_sites,
    complaints,
    doctor,
    install,
    page,
    restart_php,
    traffic,
    upgrade_two_sites,
)
from guides.hosts import Host, Hosts
from guides.second_host import TOKEN
from harness import eventually, run

pytestmark = pytest.mark.isolated
USERS = {"shop": "anna", "blog": "www-data"}
NGINX = """user www-data; pid /run/nginx.pid; error_log /dev/null; events {}
    http { server { listen 127.0.0.1:80; root /var/www/shop/public; } }"""
# The calls of a newcomer, and those with which the Composer package keeps its locks and cached values.
FIRST_CALLS = """<?php
    $config = new Cfgstore\\Client(timeout: 60);
    $changes = $config->subscribe();
    $config->withLock('export', fn () => $config->put('greeting', 'hello'));
    $state = new Cfgstore\\Client(prefix: '.state/', timeout: 60);
    $state->withLock('locks/import', fn () => $state->put('cache/page', 'cached', ttl: 3600));
    echo $changes->next(60)->key, ' ', $config->get('greeting'), ' ', $config->all()['.state/cache/page'];"""
LISTING = """<?php
    $changes = (new Cfgstore\\Client(timeout: 60))->subscribe();
    echo implode(' ', array_keys((new Cfgstore\\Client(prefix: '/shop/'))->all())), "\\n";
    echo $changes->next(120)->key, "\\n";"""
AS_BEFORE = "rm /etc/cfgstore/web-users; usermod -aG cfgstore www-data"


def exit_codes(host, commands, user="www-data"):
    lines = (f"runuser -u {user} -- {CFGCTL} {it} >/dev/null 2>&1 && echo 0 || echo $?" for it in commands)
    return dict(zip(commands, map(int, host.run("\n".join(lines)).split()), strict=True))


def expect(host, codes, user="www-data"):
    assert exit_codes(host, list(codes), user) == codes


def start_nginx(host):
    """The shop links to the keys of the main mirror, and to those of its own."""
    host.path("/etc/nginx/nginx.conf").write_text(NGINX)
    host.run("""mkdir -p /var/log/nginx /var/lib/nginx /var/www/shop/public; nginx; cd /var/www/shop/public
        ln -s /var/lib/cfgstore/mirror/keys all; ln -s /var/lib/cfgstore/mirror-of-user-$(id -u anna)/keys own""")


def status(host, path):
    return host.run(f"curl -s --noproxy '*' -o /dev/null -w '%{{http_code}}\\n' 127.0.0.1/{path}").strip()


class TestSingleHost:
    """The tests share a host, and each can run alone."""

    @pytest.fixture(scope="class")
    def host(self, shared_world):
        host = install(Hosts(shared_world, ["a"]), "a")
        add_sites(host, USERS)
        host.path("/var/www/blog/first.php").write_text(FIRST_CALLS)
        assert page(host, "blog", "first.php") == "greeting hello cached"
        with traffic(host, USERS):
            for site in USERS:
                assert "www-data runs" not in host.run(f"{CFGCTL} env setup {site}/prod /var/www/{site} --yes")
            host.run("truncate -s0 /var/www/*/.env")
        return host

    def test_it_has_ordinary_keys_and_the_variables_of_its_site(self, host):
        host.run(f"{CFGCTL} env create crm/prod; {CFGCTL} env set crm/prod DB_HOST=db3; id -nG www-data")
        expect(host, {
            "put /limit 1": 0, "put /crm/prod/limit 1": 0, "put /blog/prod/limit 1": 0, "lock export -- true": 0,
            "env get blog/prod DB_PASSWORD": 0, "env set blog/prod DB_HOST=evil": 5,
            "get /crm/prod/env/DB_HOST": 5, "put /crm/prod/env/DB_HOST 1": 5, "get --prefix /crm/prod/env/": 5,
            "get /shop/prod/limit": 5, "put /shop/prod.state/down 1": 5, "lock /shop/prod/job -- true": 5,
            "env get shop/prod DB_PASSWORD": 5, "watch --prefix /shop/prod/": 5, "get --prefix /_cfgstore/env/": 5,
            "env create mine": 5, "env allow blog/prod LD_PRELOAD": 5, "user add x --no-password": 5,
        })
        assert complaints(host) == []

    def test_a_listing_and_a_watch_leave_out_what_it_may_not_read(self, host):
        host.run(f"{CFGCTL} put /shop/prod/hidden 1; {CFGCTL} put /shop/shown 1; {CFGCTL} put /shop/zone 1")
        host.path("/run/list.php").write_text(LISTING)
        host.run("runuser -u www-data -- php /run/list.php &>/run/listed &")
        listed = host.path("/run/listed")
        eventually(lambda: listed.read_text().endswith("\n"))
        # This environment is younger than the watch.
        host.run(f"""{CFGCTL} env create shop/staging; {CFGCTL} env set shop/staging NAME=Hidden
            {CFGCTL} put /shop/prod/hidden 2; {CFGCTL} put /shop/shown 2""")
        eventually(lambda: listed.read_text().count("\n") > 1)
        assert listed.read_text() == "shown zone\n/shop/shown\n"

        as_user = f"runuser -u www-data -- {CFGCTL}"
        host.run(f"{as_user} get --prefix /shop/ --keys-only", "/shop/shown\n/shop/zone")
        host.run(f"{as_user} get --prefix /shop/ --keys-only --limit 1 2>/dev/null", "/shop/shown")

    def test_nginx_delivers_no_keys_through_a_symlink(self, host):
        start_nginx(host)
        assert [status(host, path) for path in ("all", "own")] == ["403", "403"]

    def test_a_link_that_takes_keys_asks_first(self, host):
        host.run(f"""mkdir /var/www/wiki; {CFGCTL} env create wiki; {CFGCTL} env set wiki TITLE=Wiki
            {CFGCTL} put /wiki.state/down 1""")
        link = f"{CFGCTL} env link wiki /var/www/wiki"
        refused = host.run(f"! {link} --unix-user anna")
        assert "www-data loses" in refused and "/wiki.state/down" in refused and "--yes" in refused
        expect(host, {"get /wiki.state/down": 0, "env get wiki TITLE": 5})
        host.run(f"{link} --pool blog")
        expect(host, {"get /wiki.state/down": 0, "env get wiki TITLE": 0})
        assert "loses the variables" in host.run(f"! {link} --unix-user anna --pool shop")
        host.run(f"{link} --unix-user anna --pool shop --yes")
        expect(host, {"get /wiki.state/down": 5, "env get wiki TITLE": 5})
        host.run("test ! -e /var/lib/cfgstore/saved/mirror-of-user-33/wiki*")
        host.run(f"{CFGCTL} env unlink /var/www/wiki --force")
        expect(host, {"get /wiki.state/down": 0, "env get wiki TITLE": 5})

    def test_the_server_follows_its_files(self, host):
        host.run(f"echo later >>/etc/cfgstore/web-users; {CFGCTL} env create docs; {CFGCTL} env set docs TITLE=Docs")
        host.run("useradd -lU later; echo /var/www/docs = docs >>/etc/cfgstore/links")
        eventually(lambda: expect(host, {"put /later 1": 0, "env get docs TITLE": 0}, "later"))
        host.run("sed -i /^later/d /etc/cfgstore/web-users; sed -i /docs/d /etc/cfgstore/links")
        eventually(lambda: expect(host, {"put /later 1": 5, "env get docs TITLE": 5}, "later"))

    def test_a_link_beyond_its_limit_is_reported(self, host):
        links = "".join(f"/var/www/many{it} = many{it}\\n" for it in range(48))
        host.run(f"printf '{links}' >>/etc/cfgstore/links")
        eventually(lambda: "www-data cannot read many47, because a unix user has at most 48" in doctor(host))
        host.run("sed -i /many/d /etc/cfgstore/links")
        eventually(lambda: "at most 48" not in doctor(host))

    def test_its_site_runs_after_a_reboot_without_the_server(self, host):
        eventually(lambda: list(host.path("/var/lib/cfgstore/saved/mirror-of-user-33").iterdir()))
        host.run("systemctl stop cfgstored; rm -r /dev/shm/cfgstore-*")
        restart_php(host, USERS)
        # A client that begins meanwhile waits for the service.
        read = 'echo "began ", (new Cfgstore\\Client(timeout: 60))->get("greeting");'
        host.run(f"runuser -u www-data -- php -r '{read}' &>/run/waiting &")
        eventually(host.path("/run/waiting").read_text)
        with traffic(host, USERS):
            host.run(f"systemctl start cfgstored; {CFGCTL} put /back 1")
        eventually(lambda: host.path("/run/waiting").read_text() == "began hello")

    def test_authentication_leaves_it_only_its_site(self, host):
        host.run(f"{CFGCTL} user add root --no-password; {CFGCTL} auth enable")
        expect(host, {"put /limit 1": 5, "put /blog/prod/limit 1": 0})
        assert page(host, "blog") == "secret-of-blog"
        host.run(f"{CFGCTL} auth disable")


class TestCluster:
    def test_the_rights_of_the_host_bound_it(self, world):
        hosts = Hosts(world, ["a", "web1"])
        member, host = install(hosts, "a"), install(hosts, "web1")
        member.run(f"{CFGCTL} cluster create --address 10.0.0.1; {CFGCTL} env create shop/prod")
        (token,) = set(TOKEN.findall(member.run(f"{CFGCTL} token create host --prefix /shop/")))
        host.run(f"{CFGCTL} join {token}")
        refused = {"put /shop/prod/env/A 1": 5, "get /shop/prod/env/A": 5, "token create member": 5}
        expect(member, {"put /shop/limit 1": 0, "put /other 1": 0} | refused)
        expect(host, {"put /shop/prod/limit 1": 0, "lock /shop/job -- true": 0, "put /other 1": 5} | refused)

        # The name of its role lists the environments of its neighbours.
        member.run(f"{CFGCTL} env create shop/neighbour-number-19")
        links = "".join(f"/var/www/n{it} = shop/neighbour-number-{it} user:daemon\n" for it in range(20))
        host.run(f"printf '{links}' >>/etc/cfgstore/links")
        put = "put /shop/neighbour-number-19/a 1"
        eventually(lambda: exit_codes(host, [put]) == {put: 5})
        expect(host, {"put /shop/limit 1": 0})

        # No server runs this site yet, so its link keeps the web server's user, who can read its file.
        member.run("install -d -o daemon /var/www/new; echo A=1 >/var/www/new/.env")
        member.run(f"{CFGCTL} env setup new /var/www/new --yes")
        expect(member, {"env get new A": 0})

        # A new link of another user costs it no other key while the members are down.
        read = "runuser -u www-data -- php -r 'echo (new Cfgstore\\Client())->get($argv[1]), PHP_EOL;'"
        member.run("systemctl stop cfgstored")
        host.run("echo /var/www/shop = shop/prod user:daemon >>/etc/cfgstore/links")
        eventually(lambda: "AccessDenied" in host.run(f"{read} /shop/prod/limit 2>&1 || true"))
        host.run(f"{read} /shop/limit", "1")


class TestEtcd:
    def test_it_has_the_keys_of_the_agent_and_administers_nothing(self, world):
        host = install(Hosts(world, ["a"]), "a")
        host.run(f"""etcd --data-dir /run/etcd &>/dev/null &
            echo CFGSTORE_ENDPOINTS=http://127.0.0.1:2379 >/etc/cfgstore/agent.env
            echo endpoints = unix:///run/cfgstore/agent.sock >>/etc/cfgstore/client.conf
            systemctl stop cfgstored; systemctl start cfgstore-agent; {CFGCTL} put /limit 1""")
        host.run(f"{AS_BEFORE}; {CFGCTL} env admit www-data")
        expect(host, {"put /limit 2": 0, "lock export -- true": 0, "role add mine": 5, "snapshot save /run/php/db": 5})
        host.run("runuser -u www-data -- php -r 'echo (new Cfgstore\\Client())->get(\"/limit\"), PHP_EOL;'", "2")


class TestGroup:
    def test_one_command_takes_it_out_of_the_group(self, world):
        hosts = Hosts(world, ["a"])
        (host := install(hosts, "a")).run(AS_BEFORE)
        upgrade_two_sites(
            host, lambda: host.run(f"apt install -y {hosts.scratch}/source/dist/*.deb"), restarts_php_first=False
        )


class TestWithoutService:
    def test_php_owns_the_store_until_the_service_takes_over(self, world):
        hosts = Hosts(world, ["a"])
        host = Host(hosts, "a")
        extensions.disable_others(host)
        host.path("/usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
        host.run(f"chmod +x /usr/sbin/policy-rc.d; apt install -y {hosts.scratch}/source/dist/*.deb")
        add_sites(host, {"blog": "www-data"})
        host.path("/var/www/blog/index.php").write_text(COUNTING_PAGE)
        with traffic(host, ["blog"]):
            eventually(lambda: re.search("ok .* www-data owns the store", doctor(host)))
        host.run(f"systemctl start cfgstored; {CFGCTL} put /taken 1")
        with traffic(host, ["blog"]):
            assert "owns the store" not in doctor(host)
        expect(host, {"get /taken": 0, "role add mine": 5})


class TestObstacles:
    def test_it_stays_in_the_group_while_it_needs_that(self, world):
        host = install(Hosts(world, ["a"]), "a")
        host.run(AS_BEFORE)
        add_sites(host, {"shop": "anna"})
        start_nginx(host)
        printed = host.run(f"{CFGCTL} env setup shop/prod /var/www/shop --yes")
        assert "can read the secrets of shop/prod" in printed and "sudo cfgctl env admit www-data" in printed
        assert status(host, "all") == "200"

        admit = f"{CFGCTL} env admit www-data"
        pool = "/etc/php/8.2/fpm/pool.d/www.conf"
        for obstacle, cure, cause in [
            (f"echo 'php_value[cfgstore.environment] = shop/prod' >>{pool}", f"sed -i '$d' {pool}", "--unix-user"),
            ("chgrp cfgstore /etc/cfgstore; chmod 750 /etc/cfgstore", "chmod 755 /etc/cfgstore", "/etc/cfgstore/links"),
            ("systemctl stop cfgstored", f"systemctl start cfgstored; {CFGCTL} put /back 1", "does not answer"),
        ]:
            assert cause in host.run(f"{obstacle}; ! {admit}")
            host.run(f"{cure} >/dev/null; id -nG www-data", "www-data cfgstore")
        for user in "root", "cfgstore", "no-such-user":
            host.run(f"! {CFGCTL} env admit {user}")

        become = "setpriv --reuid www-data --regid www-data --init-groups"
        worker = host.run(f"{become} sleep 1h &>/dev/null & echo $!").strip()
        eventually(lambda: host.run(f"cat /proc/{worker}/comm") == "sleep\n")
        assert f"sleep {worker}" in host.run(admit)
        assert status(host, "all") == "403"
        assert re.search(f"problem .*sleep {worker}", doctor(host))
        host.run(f"kill {worker}")
        eventually(lambda: complaints(host) == [])


def install_last_release(hosts, name):
    """Returns the host, and a function that upgrades it."""
    old, host = release.unpack(hosts.scratch / "old", "deploy"), Host(hosts, name)
    run("cp", "-r", release.BUILD, old / "build")
    extensions.disable_others(host)
    apt = f"apt install -y {hosts.scratch}/source/dist/*.deb"
    host.run(f"hostname {name}; SOURCE={old} {apt}; {CFGCTL} put /old 1")
    return host, lambda: host.run(apt)


@pytest.mark.long
@pytest.mark.fetches(*release.FETCH)
class TestLastRelease:
    restarts_php_first = False

    def test_the_upgrade_takes_no_site_down(self, world):
        host, upgrade = install_last_release(Hosts(world, ["a"]), "a")
        upgrade_two_sites(host, upgrade, restarts_php_first=self.restarts_php_first)


class TestLastReleaseWithRestart(TestLastRelease):
    restarts_php_first = True


@pytest.mark.long
@pytest.mark.fetches(*release.FETCH)
class TestMemberOfLastRelease:
    def test_it_has_only_its_sites_until_the_members_are_upgraded(self, world):
        hosts = Hosts(world, ["a", "web1"])
        member, upgrade = install_last_release(hosts, "a")
        member.run(f"""{CFGCTL} cluster create --address 10.0.0.1
            {CFGCTL} env create blog/prod; {CFGCTL} env set blog/prod A=1""")
        (token,) = set(TOKEN.findall(member.run(f"{CFGCTL} token create host --prefix / --env blog/prod")))
        host = install(hosts, "web1")
        host.run(f"{CFGCTL} join {token}; mkdir /var/www/blog; {CFGCTL} env link blog/prod /var/www/blog")
        expect(host, {"env get blog/prod A": 0, "put /blog/prod/limit 1": 0, "put /other 1": 5})
        assert "no ordinary keys" in host.run(f"{AS_BEFORE}; ! cfgctl --timeout 10 env admit www-data")
        host.run("id -nG www-data", "www-data cfgstore")

        upgrade()
        host.run(f"{CFGCTL} env admit www-data")
        expect(host, {"env get blog/prod A": 0, "put /other 1": 0, "env set blog/prod A=2": 5})
