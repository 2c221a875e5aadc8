"""An application host reads variables, and changes none unless its token has --write-variables."""

import base64
import json
from datetime import UTC, datetime, timedelta

import pytest
from harness import BUILD, eventually, run
from operations.join.joining import add_host, create, placement, token

from features.environments.keys import PASSWORD, PROD, STAGING, declare, refusal, reveal
from features.environments.moving import Move

LIMIT, CURE = "cfgstore:read-only-variables", "--write-variables"
NAME = "/shop/prod/env/NAME"


@pytest.fixture(scope="module")
def member(shared_world):
    return declare(create(shared_world.store()), PROD, STAGING)


def b64(text):
    return base64.b64encode(text.encode()).decode()


def warnings(member):
    findings = json.loads(member.try_ctl("cluster", "status", "--json").stdout)["findings"]
    return [finding for finding in findings if "may change variables" in finding["message"]]


def test_no_route_changes_a_variable(world):
    member, web = world.store(), world.store()
    printed = member.ctl("cluster", "create", f"--name={member.name}", *placement(member), "--json")
    web.ctl("join", stdin=json.loads(printed)["host_token"])
    # The environment is younger than the host.
    declare(member)
    before = json.loads(member.ctl("env", "set", PROD, "NAME=Newer", "--json"))["revision"]
    member.ctl("env", "set", PROD, "NAME=Newest")
    (world.dir / "new.env").write_text("NAME=Other\n")

    for command in (
        ("env", "set", PROD, "NAME=Other"),
        ("env", "set", PROD, "DB_PASSWORD=other-password"),
        ("env", "set", PROD, "ADDED=1"),
        ("env", "set", PROD, "NAME=Other", "--propose", "--comment=Rename"),
        ("env", "unset", PROD, "NAME"),
        ("env", "import", PROD, world.dir / "new.env", "--overwrite"),
        ("put", NAME, '"Other"'),
        ("put", NAME, '"Other"', "--ttl=60"),
        ("put", NAME, '"Other"', "--propose", "--comment=Rename"),
        ("del", NAME),
        ("rollback", NAME, f"--to={before}"),
    ):
        done = web.try_ctl(*command)
        assert done.returncode == 5 and CURE in done.stderr, (command, done.stderr)

    put = {"key": b64(NAME), "value": b64('"Other"')}
    for path, body in (
        ("kv/put", put),
        ("kv/put", {"key": b64("/shop/prod/env/"), "value": b64("{}")}),
        ("kv/put", {"key": b64(NAME), "ignore_value": True, "lease": web.call("lease/grant", {"TTL": 3600})["ID"]}),
        ("kv/deleterange", {"key": b64("/shop/"), "range_end": b64("/shop0")}),
        ("kv/txn", {"failure": [{"request_txn": {"success": [{"request_put": put}]}}]}),
    ):
        response = web.request("POST", f"/v3/{path}", body)
        assert response.status == 403 and CURE in response.text, (body, response.text)
    assert web.try_ctl("env", "delete", PROD, "--yes").returncode == 5

    assert web.ctl("env", "get", PROD, "NAME") == "Newest\n" and reveal(member) == PASSWORD
    for key in "/shop/prod/limit", "/shop/prod/env0", "/blog/env/plain":
        web.ctl("lock", key, "--", "true")
        web.ctl("put", key, "1", "--wait")
    assert web.try_ctl("env", "status", PROD).returncode != 5
    # The limit is a part of the stored state.
    member.ctl("backup", "restore", member.ctl("backup", "create").strip(), "--yes")
    eventually(lambda: web.ctl("put", "/shop/prod/limit", "2"))
    assert CURE in refusal(web, "put", NAME, '"Other"')


def test_prefixes_and_environments_add_up(shared_world, member):
    declare(member, "blog", "blog/staging")
    web = add_host(member, shared_world.store(), "--prefix=/crm/", "--env", PROD, "--env=blog")
    for key in "/crm/a", "/shop/prod/a", "/shop/prod.state/a", "/blog/a", "/blog/z", "/blog.state/a":
        web.ctl("lock", key, "--", "true")
        web.ctl("put", key, "1")
    for key in "/shop/a", "/shop/staging/env/NAME", "/blog/staging/env/NAME", "/blog/staging.state/a":
        assert web.try_ctl("get", key).returncode == 5, key
    declare(member, "crm/prod")
    for environment in PROD, "blog", "crm/prod":
        assert CURE in refusal(web, "env", "set", environment, "NAME=Other")


def test_a_role_decides_about_keys_but_not_about_variables(shared_world, member):
    web = add_host(member, shared_world.store(), "--role=cfgstore:viewer:shop/prod", "--env", PROD)
    assert web.try_ctl("put", "/shop/prod/a", "1").returncode == 5
    web.ctl("join", token(member, "--role=cfgstore:editor:shop/prod"))
    web.ctl("put", "/shop/prod/a", "1")
    assert CURE in refusal(web, "put", NAME, '"Other"')


def test_another_join_gives_and_takes_the_right(shared_world, member):
    web = add_host(member, shared_world.store(), "--env", STAGING)
    member.ctl("env", "grant", PROD, "--host", web.name)
    assert f"revoked: {LIMIT}\n" in web.ctl("join", token(member, "--env", STAGING, CURE))
    web.ctl("env", "set", STAGING, "NAME=Other")
    assert CURE not in refusal(web, "env", "set", PROD, "NAME=Other") and not warnings(member)
    assert "revoked" not in web.ctl("join", token(member, "--env", STAGING))
    assert CURE in refusal(web, "env", "set", STAGING, "NAME=Third")
    for kind in ["member"], ["user", "ci", "--env", PROD], ["host", "--read-only-variables"]:
        assert member.try_ctl("token", "create", *kind, CURE).returncode == 2


def test_the_status_names_hosts_that_write_without_the_option(world):
    member = declare(create(world.store()))
    web, unused = add_host(member, world.store()), token(member)
    assert not warnings(member)

    # Without the role, the host is like one that has joined with 0.6.0.
    member.ctl("role", "delete", LIMIT)
    web.ctl("env", "set", PROD, "NAME=Other")
    (warning,) = warnings(member)
    assert web.name in warning["message"] and CURE in warning["remedy"]
    report = json.loads(member.try_ctl("doctor", "--json").stdout)["findings"]
    assert [it["level"] for it in report if "may change variables" in it["message"]] == ["problem"]
    member.ctl(*warning["remedy"].split("`")[1].split()[1:])
    assert CURE in refusal(web, "env", "set", PROD, "NAME=Third") and not warnings(member)

    member.ctl("role", "delete", LIMIT)
    late = world.store()
    late.ctl("join", unused, "--name=late")
    assert CURE in refusal(late, "env", "set", PROD, "NAME=Third")


def test_the_end_of_a_change_plants_no_variable(shared_world, member):
    web = add_host(member, shared_world.store())
    web.ctl("put", "/wiki/prod/env/DB_HOST", '"elsewhere"')
    proposed = web.ctl("del", "/wiki/prod/env/DB_HOST", "--propose", "--comment=Pause", "--json")

    def schedule():
        start, end = ((datetime.now(UTC) + timedelta(seconds=it)).isoformat(timespec="seconds") for it in (2, 3600))
        return web.ctl("change", "schedule", str(json.loads(proposed)["change_set"]), f"--at={start}", f"--until={end}")

    # On a busy machine, the start may have passed before the command arrives.
    eventually(schedule)
    eventually(lambda: member.try_ctl("get", "/wiki/prod/env/DB_HOST").returncode)
    assert "change set" in refusal(member, "env", "create", "wiki/prod")


def test_a_scheduled_start_plants_no_variable(shared_world, member):
    web = add_host(member, shared_world.store())
    proposed = web.ctl("put", "/docs/prod/env/DB_HOST", '"elsewhere"', "--propose", "--comment=Later", "--json")
    start = (datetime.now(UTC) + timedelta(hours=1)).isoformat(timespec="seconds")
    web.ctl("change", "schedule", str(json.loads(proposed)["change_set"]), f"--at={start}")
    assert "is scheduled to write" in refusal(member, "env", "create", "docs/prod")


def test_one_command_limits_all_older_hosts(world):
    member = declare(create(world.store()))
    hosts = [add_host(member, world.store()) for _ in range(2)]
    member.ctl("role", "delete", LIMIT)
    (warning,) = warnings(member)
    command = warning["remedy"].split("`")[1]
    run("sh", "-c", command.replace("cfgctl", f"{BUILD}/cfgctl --endpoints={member.socket}"))
    for host in hosts:
        assert CURE in refusal(host, "env", "set", PROD, "NAME=Other")


@pytest.mark.root
def test_a_move_on_a_host_names_the_cure_and_goes_on_after_an_import(world):
    move = Move(world).write({"artisan": "", ".env": "APP_ENV=production\nNAME=Shop\n"})
    member = create(world.store())
    member.ctl("env", "create", PROD)
    add_host(member, move.host, "--env", PROD)
    assert CURE in move.refusal("--no-check")
    member.ctl("env", "import", PROD, move.dir)
    eventually(lambda: move.host.ctl("env", "run", PROD, "--", "printenv", "NAME") == "Shop\n")
    move.plan("--no-check")
    assert PROD in move.links.read_text()
