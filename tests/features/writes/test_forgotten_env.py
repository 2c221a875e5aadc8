"""A write that is meant for a variable, but lacks the word `env`, is refused and names the right command."""

import shlex

import pytest

WARNING = "changes no variable"


@pytest.fixture(scope="module")
def host(shared_world):
    host = shared_world.store()
    for name in "shop/prod", "shop/staging", "shop/dev", "blog":
        host.ctl("env", "create", name)
    host.ctl("env", "set", "shop/prod", "DB_PASSWORD=first")
    return host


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
        ("set shop/prod B=1 --propose --comment why", "env set shop/prod B"),
        ("set shop/prod DB_PASSWORD=hunter2", "env set shop/prod DB_PASSWORD"),
        ("put /shop/prod/DB_PASSWORD hunter2", "env set shop/prod DB_PASSWORD"),
        ("set shop/prod/env/DB_PASSWORD hunter2", "env set shop/prod DB_PASSWORD"),
    ],
)
def test_the_refusal_names_the_command(host, command, meant):
    before = host.ctl("get", "--prefix", "")
    done = host.try_ctl(*shlex.split(command))
    assert done.returncode == 2 and WARNING in done.stderr and f"`cfgctl {meant}`" in done.stderr, done.stderr
    assert "hunter2" not in done.stderr and host.ctl("get", "--prefix", "") == before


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
        "put /shop/prod/VAT 7",
    ],
)
def test_an_ordinary_value_gets_no_such_warning(host, command):
    done = host.try_ctl(*shlex.split(command))
    assert done.returncode == 0 and WARNING not in done.stderr, done.stderr
    host.ctl("del", shlex.split(command)[1])


def test_several_variables_get_a_hint_too(host):
    done = host.try_ctl("set", "shop/prod", "A=1", "B=2")
    assert done.returncode == 2 and "cfgctl env set" in done.stderr
