"""The warnings about Laravel environments that share a Redis or a database."""

import itertools

import pytest

NUMBERS = itertools.count()
QUEUE = "QUEUE_CONNECTION=redis APP_NAME=Shop REDIS_HOST=redis1"
CACHE = "CACHE_STORE=redis REDIS_HOST=redis1"
MYSQL = "QUEUE_CONNECTION=sync DB_CONNECTION=mysql DB_HOST=db1 DB_DATABASE=orders"
SQLITE = "QUEUE_CONNECTION=sync DB_CONNECTION=sqlite"
PASSWORD = "Xk29fjq0Lm3z"


@pytest.fixture(scope="module")
def host(shared_world):
    return shared_world.store()


def application(host, *environments):
    number = next(NUMBERS)
    names = [f"shop{number}/{it}" for it in ("prod", "staging", "test")]
    for name, variables in zip(names, environments):
        host.ctl("env", "create", name)
        host.ctl("env", "set", name, *variables.split())
    return names


def warnings(host, *arguments):
    done = host.try_ctl(*arguments)
    assert done.returncode == 0 and PASSWORD not in done.stderr, done
    return [it for it in done.stderr.splitlines() if " share " in it or "promoting" in it]


def assert_only(found, expected):
    assert [expected in it for it in found] == ([True] if expected else []), found


@pytest.mark.parametrize(
    ("prod", "staging", "expected"),
    [
        (QUEUE, "A=1", "jobs"),
        (QUEUE, "APP_NAME=SHOP", "jobs"),
        (QUEUE, "APP_NAME=Other", ""),
        (QUEUE, "APP_NAME=Other REDIS_PREFIX=shop-database-", "jobs"),
        (QUEUE, "REDIS_PREFIX=own", "if you use Horizon"),
        (QUEUE, "REDIS_PREFIX=own HORIZON_PREFIX=own", ""),
        (QUEUE, "REDIS_DB=2", ""),
        (QUEUE, "REDIS_HOST=redis2", ""),
        (QUEUE, "QUEUE_CONNECTION=sync", ""),
        (QUEUE, "REDIS_HOST=redis2 REDIS_URL=redis://redis1:6379/0", "jobs"),
        (QUEUE, "REDIS_URL=tcp://redis1?database=3", ""),
        (QUEUE + " APP_ENV=prod REDIS_PREFIX=${APP_ENV} HORIZON_PREFIX=${APP_ENV}", "APP_ENV=staging", ""),
        (QUEUE + f" REDIS_URL=redis://:{PASSWORD}@redis1", "A=1", "unless their secrets"),
        ("SESSION_DRIVER=redis", "REDIS_HOST=127.0.0.1", "if they run on one host"),
        (CACHE, "REDIS_DB=2", "cache and locks"),
        (CACHE, "REDIS_CACHE_DB=2", ""),
        (CACHE, "CACHE_PREFIX=own", ""),
        (MYSQL, "DB_PORT=3306", "a database"),
        (MYSQL, "DB_DATABASE=test", ""),
        (MYSQL, "DB_URL=mysql://db2/orders", ""),
        (SQLITE, "A=1", ""),
        (SQLITE + " DB_DATABASE=/srv/shop.db", "A=1", "a database"),
        ("DB_HOST=db1 DB_DATABASE=orders REDIS_HOST=redis1", "A=1", ""),
    ],
)
def test_a_copy_warns_of_what_it_shares(host, prod, staging, expected):
    source, target, _ = application(host, prod, staging)
    copy = "env", "copy", source, target
    strict = host.try_ctl(*copy, "--strict", "--dry-run")
    assert strict.returncode == (2 if "warning:" in strict.stderr else 0)
    assert strict.returncode == 2 or not expected
    assert_only(warnings(host, *copy), expected)


def test_a_copied_secret_is_known_to_be_equal(host):
    source, target, _ = application(host, f"{MYSQL} DB_URL=mysql://shop:{PASSWORD}@db2/orders")
    copy = "env", "copy", source, target, "--dry-run"
    assert not warnings(host, *copy)
    assert_only(warnings(host, *copy, "--with-secrets"), "a database")


def test_a_copy_is_compared_with_its_application_only(host):
    application(host, QUEUE)
    source, other, target = application(host, QUEUE, QUEUE)
    first, second = warnings(host, "env", "copy", source, target)
    assert source in first and other in second


@pytest.mark.parametrize(
    ("prod", "staging", "options", "expected"),
    [
        (QUEUE, "REDIS_PREFIX=own HORIZON_PREFIX=own A=1", [], "promoting HORIZON_PREFIX, REDIS_PREFIX changes"),
        (QUEUE, "REDIS_PREFIX=own A=1", ["--except=env/REDIS_PREFIX"], ""),
        (QUEUE, "REDIS_PORT=6379", [], ""),
        (QUEUE, "APP_NAME=Other", ["--only=env/APP_NAME"], "promoting APP_NAME"),
        (MYSQL, "DB_HOST=db2 A=1", [], ""),
        (MYSQL, "DB_HOST=db2", ["--only=env/DB_HOST"], "promoting DB_HOST"),
        ("QUEUE_CONNECTION=sync", "SESSION_DRIVER=redis", [], "after the promotion"),
    ],
)
def test_a_promotion_warns_of_what_it_carries(host, prod, staging, options, expected):
    target, source, _ = application(host, prod, staging)
    promote = "promote", f"/{source}/", f"/{target}/", "--comment=Sprint 12"
    assert_only(warnings(host, *promote, *options), expected)
