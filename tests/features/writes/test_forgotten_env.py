"""A write of NAME=value to the name of an environment warns that `env` is missing, and says how to undo it."""

import re
import shlex

import pytest

WARNING = "changes no variable"


@pytest.fixture(scope="module")
def host(shared_world):
    host = shared_world.store()
    for name in "shop/prod", "shop/staging", "shop/dev", "blog":
        host.ctl("env", "create", name)
    return host


def warnings(host, *arguments, **options):
    done = host.try_ctl(*arguments, **options)
    assert done.returncode == 0, done.stderr
    return done.stderr


def follow(host, printed, *commands):
    for command in commands:
        host.ctl(*shlex.split(re.search(f"`cfgctl ({command} [^`]+)`", printed)[1]))


@pytest.mark.parametrize(
    ("command", "meant"),
    [
        ("set shop/prod APP_DEBUG=true", "env set shop/prod APP_DEBUG"),
        ("put shop/prod no_proxy=", "env set shop/prod no_proxy"),
        ("set /shop/prod APP_KEY=base64:YWJj==", "env set shop/prod APP_KEY"),
        ("put /shop/prod/ A=1", "env set shop/prod A"),
        ("put shop/prod/env A=1", "env set shop/prod A"),
        ("set blog DB_PASSWORD", "env set blog DB_PASSWORD"),
        ("set new/prod PORT=80", "env set new/prod PORT"),
        ("put /new/prod DB_HOST=db1", "env set new/prod DB_HOST"),
        ("put shop/prod '# shop\nexport A=1\nB=2'", "env import shop/prod FILE"),
        ("set shop/prod B=1 --strict", "env set shop/prod B"),
    ],
)
def test_the_warning_names_the_command(host, command, meant):
    printed = warnings(host, *shlex.split(command))
    assert WARNING in printed and f"`cfgctl {meant}`" in printed
    follow(host, printed, "del")


@pytest.mark.parametrize(
    "command",
    [
        "put /ldap/base CN=admin,DC=example",
        "put db/dsn 'host=db port=5432'",
        "put codes/first MFRGG===",
        "put log/level DEBUG",
        "put k A=1",
        "put /app/dotenv 'APP_ENV=prod\nAPP_DEBUG=0'",
        "put shop/prod '{\"A\": \"B=1\"}'",
        "put /shop/prod/motto 'E = mc2'",
    ],
)
def test_an_ordinary_value_gets_no_such_warning(host, command):
    assert WARNING not in warnings(host, *shlex.split(command))
    host.ctl("del", shlex.split(command)[1])


def test_the_advice_removes_a_password(host):
    printed = warnings(host, "set", "shop/staging", "DB_PASSWORD=hunter2")
    assert "`cfgctl env set shop/staging DB_PASSWORD`" in printed and "hunter2" not in printed
    follow(host, printed, "del", "redact")
    assert "hunter2" not in host.ctl("history", "shop/staging")


def test_the_advice_restores_a_value_that_was_replaced(host):
    host.ctl("put", "/shop/dev/", '{"not_promoted": ["a"]}')
    follow(host, warnings(host, "put", "/shop/dev/", "A=1"), "rollback")
    assert "not_promoted" in host.ctl("get", "/shop/dev/")


def test_a_proposal_is_warned_of_too(host):
    printed = warnings(host, "set", "shop/dev", "A=1", "--propose", "--comment", "why")
    assert WARNING in printed and "cfgctl change discard" in printed
