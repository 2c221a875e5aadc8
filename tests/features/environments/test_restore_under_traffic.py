"""Restores a backup from before a password was rotated, while two sites log in to a real database."""

import json
import shutil

import pytest
from features.environments.frameworks import FETCH, LARAVEL
from features.environments.machines import Database, Machines, Site
from features.environments.test_journey import DOTENV, KEY, PASSWORDS, report
from guides.hosts import HOSTS
from guides.second_host import TOKEN
from harness import eventually

pytestmark = [pytest.mark.isolated, pytest.mark.long, pytest.mark.fetches(*FETCH)]


def join(member, host, kind, options=""):
    (token,) = set(TOKEN.findall(member.run(f"cfgctl token create {kind} --env shop/prod")))
    host.run(f"cfgctl join {token} {options}")


def has_users(member):
    return set(json.loads(member.run("cfgctl user list --json"))["users"])


def test_no_request_fails_in_a_working_cluster_or_after_the_loss_of_all_members(world):
    machines, database = Machines(world, ["a", "b", "c", "d", "web1"], LARAVEL), Database(world)
    for user in "shop1", "shop2":
        database.add_user(user, PASSWORDS[user], "shop")
    a, b, c, d, web1 = (machines.install(name) for name in ("a", "b", "c", "d", "web1"))
    sites = [Site(host, "/var/www/shop", f"{DOTENV}APP_KEY={KEY}\n{LARAVEL.variables}") for host in (a, b, web1)]
    for site in sites:
        site.deploy()
    a.run(f"cfgctl env import shop/prod {sites[0].root}; cfgctl cluster create --address {HOSTS['a']}")
    for member in b, c:
        join(a, member, "member", f"--address {HOSTS[member.name]}")
    join(a, web1, "host")
    for site in sites:
        site.host.run(f"cfgctl env link shop/prod {site.root}")
    a.run("cfgctl env recovery-key recovery.key; cfgctl user add anna --no-password; cfgctl put /shop/prod/limit 1")
    a.run('cp "$(cfgctl backup create)" backup.tar.gz')

    with sites[0].traffic() as on_a, sites[1].traffic() as on_b, sites[2].traffic() as on_web1:
        change = "cfgctl --timeout 60 env set shop/prod DB_USERNAME=shop2 DB_PASSWORD --wait"
        machines.run(change, on="a", typed=f"{PASSWORDS['shop2']}\n")
        eventually(lambda: on_a[-1] == on_b[-1] == on_web1[-1] == report("shop2"))
        database.query("DROP USER shop1")
        a.run("cfgctl user delete anna; cfgctl put /shop/prod/limit 2")

        a.run("cfgctl backup restore backup.tar.gz --yes --variables=current")
        for host in a, b, web1:
            eventually(lambda host=host: host.run("cfgctl get /shop/prod/limit || true").strip() == "1")
        eventually(lambda: "Failures tolerated now: 1" in a.run("cfgctl cluster status || true"))
        assert "anna" not in has_users(b)

    with sites[2].traffic() as reports:
        a.run("cfgctl put /shop/prod/limit 3")
        eventually(lambda: web1.run("cfgctl get /shop/prod/limit || true").strip() == "3")
        for name in "backup.tar.gz", "recovery.key":
            shutil.copy(a.path(f"/root/{name}"), d.path("/root"))
        for member in a, b, c:
            member.run("systemctl stop cfgstored")
        a.run("ip link set eth0 down")
        d.run(f"ip address add {HOSTS['a']}/24 dev eth0")
        web1.run("ip neighbour flush all")

        d.run("cfgctl backup restore backup.tar.gz --recovery-key recovery.key")
        eventually(lambda: web1.run("cfgctl get /shop/prod/limit || true").strip() == "1")
        eventually(lambda: "DB_PASSWORD" in d.run("cfgctl env status shop/prod || true"))
        sites[2].check(report("shop2"))
    assert reports == [report("shop2")] * len(reports)
