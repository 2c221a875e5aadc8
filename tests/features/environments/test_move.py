"""Moves a Laravel and a Symfony site of different users as the README says, grows a cluster, and leaves again."""

import re
import shlex
import shutil

import pytest
from features.environments.frameworks import FETCH, LARAVEL, SYMFONY
from features.environments.machines import Database, Machines, Site
from features.environments.test_journey import DOTENV, KEY, PASSWORDS, report
from guides.hosts import HOSTS, Host
from guides.pages import blocks, inline
from guides.second_host import TOKEN
from harness import eventually

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(*FETCH)]

SITES = {"shop": (LARAVEL, "anna", "shop1"), "blog": (SYMFONY, "bert", "shop2")}
POOL = "[{0}]\nuser = {0}\nlisten = /run/php/{0}.sock\npm = static\npm.max_children = 2\n"
NO_COPY = "is known to be on another machine"
RESTART = r"`(php \S+ (?:queue:restart|messenger:stop-workers))`"


def install(machines, name):
    host = machines.install(name)
    for _, user, _ in SITES.values():
        host.run(f"useradd -lU {user}")
        host.path(f"/etc/php/8.2/fpm/pool.d/{user}.conf").write_text(POOL.format(user))
    host.run("systemctl restart php8.2-fpm")
    eventually(host.path("/run/php/bert.sock").exists)
    return host


def deploy(host, name):
    framework, user, login = SITES[name]
    lines = DOTENV.replace(PASSWORDS["shop1"], PASSWORDS[login]).replace("shop1", login)
    site = Site(host, f"/var/www/{name}", f"{lines}{framework.key_name}={KEY}\n{framework.variables}", framework, user)
    site.name, site.expected = name, report(login)
    host.run(f"chown -R {user}: {site.top}; chmod 750 {site.top}")
    site.deploy()
    site.deploy()
    return site


def follow(host, printed):
    """Runs the commands that a warning lists on lines of their own."""
    for command in re.findall(r"(?m)^    sudo (.*)", printed):
        host.run(command)


def steps_of_readme(site):
    block = next(text for _, _, text in blocks("README.md") if " env setup " in text).replace("shop", site.name)
    return re.sub(r" *#.*", "", block).replace("&&\n", "&&").replace("sudo ", "").splitlines()


def move(site):
    setup, save_key, save_backup, clean = steps_of_readme(site)
    printed = site.host.run(f"{setup} --yes")
    assert "settings are the same" in printed and "Next:" in printed, printed
    assert re.search(rf"(?m)^users +{site.user} .*cron.*\n +Add any", printed), printed
    follow(site.host, printed)
    site.host.run(f"echo '@daily root . {site.root}/{site.framework.dotenv}; mysqldump' >/etc/cron.d/dump")
    refusal = site.host.run(f"{clean} --yes || true")
    assert "began before the link" in refusal and "/etc/cron.d/dump reads" in refusal
    site.host.run(f"echo '@daily root cfgctl env run {site.name}/prod -- mysqldump' >/etc/cron.d/dump")
    site.run(re.search(RESTART, printed)[1])
    eventually(lambda: "restarted" in site.logs(), "the worker's restart")
    without_ssh = re.sub(r"ssh other-host '(.*)'", r"\1", save_backup)
    site.host.run(f"{save_key}; rm recovery.key; {without_ssh}; rm backup.tar.gz; {clean} --yes")


def leave(site):
    (command,) = set(re.findall(r"`sudo ([^`]*)`", site.host.run(f"cfgctl env unlink {site.top} || true")))
    assert "Unlinked" in site.host.run(command)
    site.check(site.expected)


def test_two_sites_move_in_and_out_under_traffic(world):
    machines, secrets = Machines(world, ["a", "web1"], LARAVEL, SYMFONY), [KEY, *PASSWORDS.values()]
    database = Database(world)
    for _, _, login in SITES.values():
        database.add_user(login, PASSWORDS[login], "shop")
    a = install(machines, "a")
    shop, blog = sites = [deploy(a, name) for name in SITES]
    for site in sites:
        line = f"* * * * * {site.user} {site.framework.cron.format(root=site.root)}"
        a.run(f"mkdir -p /etc/cron.d; echo '{line}' >/etc/cron.d/{site.name}")
        site.start_worker()
        assert site.start_job()() == site.expected

    with shop.traffic() as of_shop, blog.traffic() as of_blog:
        for site, other in (shop, blog), (blog, shop):
            move(site)
            site.check(site.expected)
            assert "status 5" in other.run(f"cfgctl env get {site.name}/prod DB_PASSWORD || echo status $?")
        eventually(lambda: '"cached"' in a.run(f"cfgctl env explain {shop.root} --pool anna --json"), "Laravel's cache")
        for site in sites:
            site.deploy()
            site.check(site.expected)
            assert site.start_job()() == site.expected
        assert machines.files_with("a", secrets) == []
        assert "status" in a.run("runuser -u www-data -- cfgctl env get shop/prod DB_PASSWORD || echo status $?")
        assert not any(it in machines.printed for it in secrets)

        a.run(f"cfgctl cluster create --address {HOSTS['a']}")
        (token,) = set(TOKEN.findall(a.run("cfgctl token create host --env shop/prod")))
        web1 = install(machines, "web1")
        second = deploy(web1, "shop")
        web1.run("mkdir /var/www/crm; cd /var/www/crm; echo A=1 >.env; chown -R www-data:bert .")
        plan = web1.run("cfgctl env setup shop/prod /var/www/crm --dry-run")
        assert re.search(r"(?s)users +www-data .* bert .*left out +pool anna", plan), plan
        with second.traffic():
            printed = web1.run(f"cfgctl join {token}; cfgctl env setup shop/prod {second.top} --yes")
            assert "nothing, because shop/prod has" in printed and "settings are the same" in printed
            assert "Cleaned" in web1.run(f"cfgctl env clean {second.top} --yes")
            second.check(second.expected)
            a.run("cfgctl env status shop/prod --wait")
            leave(second)
        for site in sites:
            leave(site)
            assert site.start_job()() == site.expected
    assert of_shop == [shop.expected] * len(of_shop) and of_blog == [blog.expected] * len(of_blog)


# A class has its own namespaces.
class TestLostDisk:
    def test_a_site_returns_from_what_the_readme_has_saved(self, world):
        machines = Machines(world, ["a", "b", "web1"], LARAVEL)
        Database(world).add_user("shop1", PASSWORDS["shop1"], "shop")
        first, elsewhere = deploy(install(machines, "a"), "shop"), Host(machines, "web1")
        setup, save_key, save_backup, clean = steps_of_readme(first)
        first.host.run(f"{setup} --yes")
        assert "recovery key is not saved" in first.host.run(f"{clean} --yes || true")
        first.host.run(save_key)
        recovery_key = first.host.run("cat recovery.key; rm recovery.key")

        # Each way to stop short of the copy ends in a refusal, also if ssh fails.
        for skipped_copy in "true", "cfgctl backup create", save_backup.replace("ssh other-host", "false"):
            assert "backup confirm-copy" in first.host.run(f"{skipped_copy} || true; {clean} --yes || true")
        assert KEY in first.dotenv.read_text() and NO_COPY in first.host.run("cfgctl doctor || true")

        # The test's machines cannot log in to each other.
        create, send, receive, confirm = re.fullmatch(r"(.*)&&(.*)\| *ssh other-host (.*)&&(.*)", save_backup).groups()
        first.host.run(f'{create}; echo "$backup" >/root/path')
        send, confirm = (shlex.quote(f"backup=$(cat /root/path); {command}") for command in (send, confirm))
        machines.run(f"ssh root@a {send} | ssh root@web1 {receive} && ssh root@a {confirm}")
        assert NO_COPY not in first.host.run("cfgctl doctor || true")
        first.host.run(f"{clean} --yes")
        cleaned = first.dotenv.read_text()
        assert KEY not in cleaned
        first.host.run("systemctl stop php8.2-fpm; systemctl stop cfgstored")
        first.host.run("rm -rf /var/*/cfgstore /var/www /dev/shm/*")

        second = deploy(install(machines, "b"), "shop")
        second.dotenv.write_text(cleaned)
        second.console("config:clear")
        second.host.path("/root/recovery.key").write_text(recovery_key)
        shutil.copy(elsewhere.path("/root/backup.tar.gz"), second.host.path("/root"))
        second.host.run(f"{inline('README.md', 'sudo cfgctl backup restore').removeprefix('sudo ')}; {setup} --yes")
        second.check(second.expected)
