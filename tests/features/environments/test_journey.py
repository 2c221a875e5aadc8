"""Moves an unmodified application and its secrets into cfgstore, operates it there, and moves it out again."""

import hashlib
import itertools
import re
import shutil

import pytest
from features.environments.frameworks import FETCH, LARAVEL, SYMFONY
from features.environments.machines import DATABASE, Database, Machines, Site
from guides.hosts import HOSTS
from guides.second_host import TOKEN
from harness import eventually

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(*FETCH)]

PASSWORDS = {"shop1": "first-Zq81xv", "shop2": "second-Lm42kd", "shop3": "third-Hc07pe", "staging": "staging-Wt55ru"}
KEY, STAGING_KEY = "5f1c0e7ab39d4c68a2e4b7d09c31f856", "c94b27e0d1a85f36b7c2e90a4d6f1835"
SECRETS = KEY, STAGING_KEY, *PASSWORDS.values()
DOTENV = f"""APP_NAME="Our shop"
MAIL_FROM_NAME="${{APP_NAME}} #1"
DB_HOST={DATABASE}
DB_DATABASE=shop
DB_USERNAME=shop1
DB_PASSWORD={PASSWORDS["shop1"]}
"""


def report(user, name="Our shop", database="shop", key=KEY):
    digest = hashlib.sha256(key.encode()).hexdigest()
    return {"sender": f"{name} #1", "debug": False, "key": digest, "login": f"{user}@%", "database": database}


class Journey:
    def test_journey(self, world):
        self.machines = Machines(world, ["a", "web1", "b"], self.framework)
        self.database = Database(world)
        self.run_from_files()
        self.move_in()
        self.rotate_the_password()
        self.run_the_tests()
        self.add_staging()
        self.join_a_second_host()
        self.reboot_in_an_outage()
        self.restore_on_a_new_machine()
        self.search_for_secrets()
        self.leave()

    def set_secret(self, host, arguments, secret):
        self.machines.run(f"cfgctl --timeout 60 env set {arguments}", on=host.name, typed=f"{secret}\n")

    def change_user(self, host, user, options=""):
        self.database.add_user(user, PASSWORDS[user], "shop")
        self.set_secret(host, f"shop/prod DB_USERNAME={user} DB_PASSWORD {options}", PASSWORDS[user])

    def new_site(self, host, environment, top="/var/www/shop"):
        """Such a site never has a variable in its own dotenv file."""
        site = Site(host, top, "")
        host.run(f"cfgctl env link {environment} {top}")
        site.deploy()
        return site

    def run_from_files(self):
        self.database.add_user("shop1", PASSWORDS["shop1"], "shop")
        self.database.query("CREATE TABLE shop.orders SELECT 42 AS id")
        self.a = self.machines.install("a")
        dotenv = f"{DOTENV}{self.framework.key_name}={KEY}\n{self.framework.variables}"
        self.shop = Site(self.a, "/var/www/shop", dotenv)
        self.shop.deploy()
        self.shop.check(report("shop1"))

    def move_in(self):
        shop, files = self.shop, (self.framework.dotenv, self.framework.cache)
        assert len(self.machines.files_with("a", SECRETS)) == len(files)
        with shop.traffic() as reports:
            self.a.run(f"cfgctl env import shop/prod {shop.root}")
            advice = self.a.run(f"cfgctl env link shop/prod {shop.root}")
            assert all(file in advice for file in files), advice
            self.a.run("cfgctl env recovery-key recovery.key")
            shop.dotenv.write_text(re.sub(rf"(?m)^.*({'|'.join(SECRETS)})\n", "", shop.dotenv.read_text()))
            shop.console(self.framework.refresh_cache)
            shop.check(report("shop1"))
            shop.deploy()
            shop.check(report("shop1"))
        assert reports == [report("shop1")] * len(reports)

    def rotate_the_password(self):
        shop = self.shop
        shop.start_worker()
        finish_job = shop.start_job()
        with shop.traffic() as reports:
            # With --wait, the command would wait for the job.
            self.change_user(self.a, "shop2")
            eventually(lambda: shop.page() == report("shop2"), "the first request with the new password")
            shop.check(report("shop2"))
            assert finish_job() == report("shop1")
            eventually(lambda: "restarts with the new ones" in shop.logs(), "the worker's restart")
            eventually(lambda: reports[-1] == report("shop2"), "the end of the requests with the old password")
            self.database.query("DROP USER shop1")
            assert shop.start_job()() == report("shop2")
        assert [found for found, _ in itertools.groupby(reports)] == [report("shop1"), report("shop2")]

    def run_the_tests(self):
        for command in self.framework.tests:
            assert "OK (1 test" in self.shop.run(command)
        assert self.database.query("SELECT id FROM shop.orders") == "42"

    def add_staging(self):
        self.database.add_user("staging", PASSWORDS["staging"], "staging")
        self.a.run("cfgctl env copy shop/prod shop/staging")
        changes = "APP_NAME=Staging DB_DATABASE=staging DB_USERNAME=staging DB_PASSWORD"
        self.set_secret(self.a, f"shop/staging {changes}", PASSWORDS["staging"])
        self.set_secret(self.a, f"shop/staging {self.framework.key_name}", STAGING_KEY)
        staging = self.new_site(self.a, "shop/staging", "/var/www/staging")
        staging.check(report("staging", "Staging", "staging", STAGING_KEY))
        # The same workers of php-fpm serve both.
        assert [self.shop.page() for _ in range(5)] == [report("shop2")] * 5
        assert re.search(r"DB_USERNAME +shop2 +staging", self.a.run("cfgctl env list shop"))

    def join_a_second_host(self):
        with self.shop.traffic():
            self.a.run(f"cfgctl cluster create --address {HOSTS['a']}")
        (token,) = set(TOKEN.findall(self.a.run("cfgctl token create host --env shop/prod")))
        self.web1 = self.machines.install("web1")
        self.web1.run(f"cfgctl join {token}")
        self.second = self.new_site(self.web1, "shop/prod")
        self.second.check(report("shop2"))
        assert "status 5" in self.web1.run("cfgctl env get shop/staging DB_PASSWORD || echo status $?")
        with self.second.traffic():
            self.a.run("cfgctl env rotate shop/prod")
            self.change_user(self.a, "shop3", "--wait")
        assert self.second.page() == report("shop3")

    def reboot_in_an_outage(self):
        self.a.run("cfgctl backup create; cfgctl snapshot save snapshot.db; systemctl stop cfgstored")
        assert self.shop.page() == self.second.page() == report("shop3")
        self.web1.run("systemctl stop php8.2-fpm; systemctl stop cfgstored; rm -rf /dev/shm/* /run/cfgstore*")
        self.web1.run("systemctl start cfgstored; systemctl start php8.2-fpm")
        eventually(self.second.page)
        self.second.check(report("shop3"))

    def restore_on_a_new_machine(self):
        self.b = self.machines.install("b")
        backup = max(self.a.path("/var/backups/cfgstore").glob("*.tar.gz"), key=lambda file: file.stat().st_mtime)
        for file in backup, self.a.path("/root/recovery.key"):
            shutil.copy(file, self.b.path("/root"))
        self.a.run("ip link set eth0 down")
        self.b.run(f"ip address add {HOSTS['a']}/24 dev eth0")
        self.web1.run("ip neighbour flush all")
        self.b.run(f"cfgctl backup restore {backup.name} --recovery-key recovery.key")
        self.new_site(self.b, "shop/prod").check(report("shop3"))
        with self.second.traffic():
            self.change_user(self.b, "shop2")
            eventually(lambda: self.second.page() == report("shop2"), "the second host to follow the new machine")

    def search_for_secrets(self):
        assert "DB_PASSWORD" in self.b.run("cfgctl history /shop/prod/env/DB_PASSWORD")
        self.b.run("cfgctl get --prefix /shop/; cfgctl env list shop --json; cfgctl status; cfgctl doctor || true")
        assert [secret for secret in SECRETS if secret in self.machines.printed] == []
        assert [file for name in ("a", "web1", "b") for file in self.machines.files_with(name, SECRETS)] == []

    def leave(self):
        self.b.run("cfgctl env export shop/prod >exported")
        self.second.dotenv.write_text(self.b.path("/root/exported").read_text())
        with self.second.traffic():
            self.second.run(f"rm -f {self.framework.cache}")
            self.web1.run(f"cfgctl env unlink {self.second.top}")
        self.web1.run("systemctl stop cfgstored; phpdismod cfgstore; systemctl restart php8.2-fpm")
        self.second.deploy()
        eventually(self.second.page)
        self.second.check(report("shop2"))


# Each class runs in its own namespaces.
class TestLaravel(Journey):
    framework = LARAVEL


class TestSymfony(Journey):
    framework = SYMFONY
