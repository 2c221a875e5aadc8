"""Rotates a database password as docs/env/variables.md says, on two packaged hosts and a container under traffic."""

import re

import pytest
from operations.containers.containers import ENTRYPOINT, PHP, Container, app_file, php_fpm
from features.environments.frameworks import FETCH, LARAVEL
from features.environments.machines import MYSQL, Database, Machines, Site
from features.environments.test_journey import DOTENV, KEY, PASSWORDS, report
from guides.hosts import HOSTS
from guides.pages import blocks
from guides.second_host import TOKEN
from harness import PATIENCE_SECS, eventually, fpm, free_port

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(*FETCH)]

LOGIN = """$v = getenv() + (@parse_ini_file('.env') ?: []);
$login = fn () => new PDO("mysql:host=$v[DB_HOST]", $v['DB_USERNAME'], $v['DB_PASSWORD'])
    ? "$v[DB_USERNAME]\\n" : '';"""
DAEMON = f"<?php {LOGIN} while (true) {{ echo $login(); usleep(200_000); }}"


def supervise(site, name, command):
    """Runs a command again and again, and returns its output so far."""
    site.run(f"while :; do {command} || echo status $?; sleep 1; done </dev/null >{site.top}/{name}.out 2>&1 &")
    file = site.host.path(f"{site.top}/{name}.out")
    eventually(lambda: file.exists() and file.read_text(), name)
    return file.read_text


def daemon(site, name):
    site.host.path(f"{site.top}/releases/1/{name}.php").write_text(DAEMON)
    return supervise(site, name, f"php {name}.php")


def status(host, options=""):
    return host.run(f"cfgctl --timeout 60 env status shop/prod {options} || echo exit $?")


def token(member, options=""):
    (found,) = set(TOKEN.findall(member.run(f"cfgctl token create host --env shop/prod {options}")))
    return found


def containers(world, member):
    """Starts php-fpm and a daemon, and returns a request for the first, and a way to start the second."""
    env = {"CFGSTORE_JOIN_TOKEN": token(member, "--reusable --ttl 1d"), "CFGSTORE_ENVIRONMENT": "shop/prod"}
    env["CFGSTORE_START_TIMEOUT"] = PATIENCE_SECS
    (port, server), page = php_fpm(world), app_file(world, "page.php", f"<?php {LOGIN} echo $login();")
    Container(world, *ENTRYPOINT, *server, *MYSQL, "-O", env=env).until("ready to handle")
    command = *ENTRYPOINT, *PHP, *MYSQL, app_file(world, "boxed.php", DAEMON)
    return lambda: fpm.receive(fpm.send(port, page))[1], lambda: Container(world, *command, env=env)


def test_nothing_fails_if_the_old_password_is_dropped_right_after_the_wait(world):
    machines = Machines(world, ["a", "web1"], LARAVEL)
    database = Database(world)
    for user in "shop1", "shop2":
        database.add_user(user, PASSWORDS[user], "shop")
    a, web1 = machines.install("a"), machines.install("web1")
    first, second = (Site(it, "/var/www/shop", f"{DOTENV}APP_KEY={KEY}\n{LARAVEL.variables}") for it in (a, web1))
    first.deploy()
    second.deploy()
    outputs = [daemon(second, "early")]
    a.run(f"cfgctl env import shop/prod {first.root}; cfgctl cluster create --address {HOSTS['a']}")
    web1.run(f"cfgctl join {token(a)}")
    for host in a, web1:
        host.run(f"cfgctl env link shop/prod {first.root}")
    outputs += daemon(first, "plain"), supervise(first, "cron", LARAVEL.cron.format(root=first.root))
    second.start_worker()
    finish_job = second.start_job()
    request, start_box = containers(world, a)
    box = start_box().until("shop1")
    (steps,) = (text for heading, _, text in blocks("docs/env/variables.md") if heading.startswith("Rotate a database"))
    change, wait = (it.removeprefix("sudo ") for it in steps.splitlines())

    with first.traffic() as on_a, second.traffic() as on_web1:
        assert request() == "shop1\n"
        machines.run(change, on="a", typed=f"{PASSWORDS['shop2']}\n")
        named = "early.php", "plain.php", "boxed.php", "artisan queue:work", "exit 8"
        text = eventually(lambda: (text := status(a)) and all(it in text for it in named) and text)
        for host, name in (a, "plain"), (web1, "early"):
            host.run("kill " + re.search(rf"{name}.php \(process (\d+)", text)[1])
        box.stop()
        outputs += box.log, start_box().log
        assert re.search(r"(?s)queue:work.*exit 8", status(a, "--wait --wait-timeout 1"))
        assert finish_job() == report("shop1")
        a.run(wait)
        database.query("DROP USER shop1")
        assert second.start_job()() == report("shop2") and request() == "shop2\n"
        eventually(lambda: all("shop2" in it() for it in outputs if it is not box.log))
    assert on_a[-1] == on_web1[-1] == report("shop2")
    assert not [it() for it in outputs if re.search(r"denied|status (?!143)", it())]

    # An upgrade of PHP brings a php-fpm without the extension.
    pool = f"error_log=/run/new.log\n[new]\nuser=www-data\nlisten=127.0.0.1:{free_port()}\npm=ondemand\n"
    a.path("/run/new.conf").write_text(f"{pool}pm.max_children=1\n")
    a.run("php-fpm8.2 -n -y /run/new.conf </dev/null >/dev/null 2>&1")
    assert re.search(r"(?s)a +unknown +/var/www/shop.*has not loaded the extension.*exit 8", status(a))
    for command in "doctor", "env links":
        assert re.search("/var/www/shop.*has not loaded the extension", a.run(f"cfgctl {command} || true"))
