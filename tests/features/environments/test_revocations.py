"""Whoever loses the right to decrypt an environment cannot open its later secrets with a key that it has kept."""

import json

import pytest
from features.environments.keys import DECRYPT, PROD, STAGING, declare, decrypt, envelope
from harness import eventually, run
from operations.join.joining import add_host, add_member, create, token

ROLE = f"cfgstore:decrypt:{PROD}"


@pytest.fixture
def member(world):
    return declare(create(world.store("--bcrypt-cost=4")), PROD, STAGING)


def new_key_id(member, environment=PROD):
    """Changes the password, and returns the id of the key that has encrypted it."""
    member.ctl("env", "set", environment, "DB_PASSWORD=changing")
    member.ctl("env", "set", environment, "DB_PASSWORD=later")
    return envelope(member, environment)[1].split(".")[1]


REMOVALS = {
    "revoke": lambda member, web: member.ctl("env", "revoke", PROD, "--host", web.name),
    "remove": lambda member, web: member.ctl("cluster", "remove", web.name),
    "leave": lambda member, web: web.ctl("leave"),
    "join": lambda member, web: web.ctl("join", "-", stdin=token(member, "host", "--env", STAGING)),
    "revoke-role": lambda member, web: member.ctl("user", "revoke-role", f"host:{web.name}", ROLE),
}


@pytest.mark.parametrize("removal", REMOVALS)
def test_a_kept_key_opens_no_later_value(world, member, removal):
    web, stays = (add_host(member, world.store(), "--env", PROD) for _ in range(2))
    kept, of_staging = (web.dir / "mirror/keys").read_text(), new_key_id(member, STAGING)

    def open_with_kept_key():
        return run("php", "-n", "-r", DECRYPT, *envelope(member), "php://stdin", stdin=kept).stdout

    assert "env rotate" not in REMOVALS[removal](member, web)
    assert open_with_kept_key() == decrypt(stays, envelope(member)) != ""
    new_key_id(member)
    assert open_with_kept_key() == ""
    eventually(lambda: decrypt(stays, envelope(member)) == "later")
    assert new_key_id(member, STAGING) == of_staging


def test_the_next_leader_rotates_the_keys_of_one_that_has_left(world, member):
    successor, first = add_member(member, world.store()), new_key_id(member)
    member.ctl("leave")
    eventually(lambda: successor.leads() and new_key_id(successor) != first)
    eventually(lambda: "removed" not in successor.ctl("get", "/_cfgstore/join/key/", "--prefix"))


def test_only_a_lost_key_is_rotated(world, member):
    first = new_key_id(member)
    member.ctl("token", "create", "user", "anna", "--env", PROD)
    member.ctl("env", "grant", PROD, "--reveal=anna")
    member.ctl("env", "revoke", PROD, "--reveal=anna")
    member.ctl("env", "revoke", PROD, "--agent=anna")
    member.ctl("token", "revoke", token(member, "host", "--env", PROD))
    assert new_key_id(member) == first

    used = token(member, "host", "--env", PROD, "--reusable", "--ttl=1h")
    world.host("container", variables={"CFGSTORE_JOIN_TOKEN": used}).start().ctl("env", "list", PROD)
    assert f"Rotated the encryption key of {PROD}" in member.ctl("token", "revoke", used)
    assert new_key_id(member) != first


def test_a_failed_rotation_blocks_no_removal_and_is_reported(world, member):
    web = add_host(member, world.store(), "--env", PROD)
    member.call("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 1})
    rotation = json.loads(member.ctl("cluster", "remove", web.name, "--json"))["rotation"]
    assert (rotation["rotated"], rotation["failed"]) == ([], [PROD]) and "space" in rotation["reason"]
    eventually(lambda: not (web.dir / "mirror/keys").exists())

    member.ctl("alarm", "disarm")
    assert "was not rotated" in member.try_ctl("cluster", "status", "--json").stdout
    member.ctl("env", "rotate", PROD)
    assert "was not rotated" not in member.try_ctl("cluster", "status", "--json").stdout
