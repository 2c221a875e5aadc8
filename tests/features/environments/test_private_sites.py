"""Three sites of different users move in on a packaged host, under traffic, and end as private as they began."""

import pytest
from features.environments.packaged_sites import add_sites, check_privacy, complaints, install, page, traffic
from guides.hosts import Hosts
from guides.second_host import TOKEN
from harness import eventually

pytestmark = pytest.mark.isolated
USERS = {"shop": "www-data", "blog": "anna", "crm": "bert"}


class Role:
    def test_three_sites(self, world):
        hosts = Hosts(world, self.names)
        member, host = self.set_up(hosts)
        add_sites(host, USERS)
        with traffic(host, USERS):
            for site, user in USERS.items():
                assert "runs PHP" not in self.move(member, host, site)
                link = f"cfgctl --timeout 60 env link {site}/prod /var/www/{site}"
                refused = eventually(lambda it=link: (said := host.run(f"! {it}")) and "--pool" in said and said)
                assert "--unix-user anna" in refused and "group" not in refused
                # The link of the first site names nobody, and so serves the web server's user.
                printed = host.run(f"{link} --pool shop" if site == "shop" else f"{link} --unix-user {user}")
                assert "runs PHP" not in printed
                host.run(f"echo DB_PASSWORD=removed >/var/www/{site}/.env")
            assert "no running pool" in host.run(f"! {link} --no-unix-user {user} --unix-writer daemon")
            host.run("truncate -s0 /var/www/*/.env")
            check_privacy(host, member, USERS)
            assert complaints(host) == []
        member.run("cfgctl env set shop/prod DB_PASSWORD=later")
        eventually(lambda: page(host, "shop") == "later")

    def move(self, member, host, site):
        return host.run(f"cfgctl --timeout 60 env import {site}/prod /var/www/{site}")


class TestSingleHost(Role):
    names = ["a"]

    def set_up(self, hosts):
        return [install(hosts, "a")] * 2


class TestMember(Role):
    names = ["a"]

    def set_up(self, hosts):
        (member := install(hosts, "a")).run("cfgctl --timeout 60 cluster create --address 10.0.0.1")
        return member, member


class TestApplicationHost(Role):
    names = ["a", "web1"]

    def set_up(self, hosts):
        member, host = install(hosts, "a"), install(hosts, "web1")
        member.run("cfgctl --timeout 60 cluster create --address 10.0.0.1")
        token = TOKEN.findall(member.run("cfgctl --timeout 60 token create host --write-variables"))[0]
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
