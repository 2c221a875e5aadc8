"""After the restore of a lost store, an access rule keeps the variables whose role or grant the backup merely lacks."""

import shutil

import pytest
from harness import eventually, run
from operations.join.joining import add_host, create

from features.environments.keys import PASSWORD, PROD, STAGING, declare, refusal, switch_off
from features.environments.saved import bring_back, change, lose_and_restore, until_followed
from features.environments.status import holders, until_held
from features.environments.unix_users import BLOG, DEPLOY, SHOP, Users

pytestmark = pytest.mark.root
FOLDER = f"/{PROD}/env/"


def read(users, host, user, key):
    """Returns what a PHP script of that user gets for a key, or None if it fails."""
    done = run(*users.php_command(user, "-r", f'echo cfgstore_get("{key}");'), env=host.env(), check=False, cwd="/")
    return None if done.returncode else done.stdout


def add_role(store, role, *keys):
    store.ctl("role", "add", role)
    store.ctl("role", "grant-permission", role, "read", *keys)


def test_each_rule_of_an_application_host_keeps_what_it_had_until_its_revocation(world):
    users = Users(world)
    store = declare(create(users.store()), PROD, STAGING)
    host = add_host(store, users.store(), "--env", PROD, "--env", STAGING)
    store.ctl("put", f"/{PROD}/title", "1")

    def give(role, *keys):
        add_role(store, role, *keys)
        store.ctl("user", "grant-role", f"host:{host.name}", role)

    # The backup has these two roles without their grants, and lacks the other two.
    give("deleted", "--prefix", FOLDER)
    give("narrowed", "--prefix", FOLDER)
    store.ctl("role", "grant-permission", "narrowed", "read", "/other")
    backup = shutil.copy(store.ctl("backup", "create").strip(), world.dir)
    give("lost", "--prefix", f"/{PROD}/")
    give("name", f"{FOLDER}NAME")
    store.ctl("env", "grant", PROD, "--role=deleted", "--role=narrowed", "--role=lost")
    store.ctl("env", "set", PROD, "DB_PASSWORD=rotated")
    rules = f"user:{SHOP}=lost", f"user:{BLOG}=deleted", f"user:{DEPLOY}=narrowed", "user:bin=name"
    (host.dir / "local-access").write_text("\n".join(rules))
    host.restart()

    def passwords():
        return [users.password(host, user) for user in (SHOP, BLOG, DEPLOY)]

    eventually(lambda: passwords() == ["rotated"] * 3, "the rules")
    lose_and_restore(store, backup)
    until_held(store, "for DB_PASSWORD;")
    assert passwords() == ["rotated"] * 3

    # The values are the store's again, but the rights are not.
    bring_back(host, store)
    finding = until_held(store, "follows changes")
    assert "deleted, lost, name, narrowed;" in finding and "user grant-role host:NAME ROLE" in finding
    got = users.ctl(host, SHOP, "env", "get", PROD, "DB_PASSWORD")
    assert (got.returncode, got.stdout) == (5, "")
    switch_off(host).start()
    eventually(lambda: passwords() == ["rotated"] * 3, "the mirrors after the reboot")
    assert read(users, host, "bin", f"{FOLDER}NAME") == "Shop"
    assert read(users, host, "bin", f"{FOLDER}DB_PASSWORD") is None
    assert read(users, host, SHOP, f"/{PROD}/title") is None and users.password(host, SHOP, STAGING) is None

    store.ctl("role", "revoke-permission", "narrowed", "/other")
    store.ctl("role", "delete", "deleted")
    eventually(lambda: passwords() == ["rotated", None, "rotated"], "the deletion of the role")

    switch_off(host)
    store.ctl("role", "revoke-permission", "narrowed", "--prefix", FOLDER)
    refusal(store, "role", "delete", "name")
    host.start()
    eventually(lambda: passwords() == ["rotated", None, None], "the revocation that the host has missed")
    eventually(lambda: read(users, host, "bin", f"{FOLDER}NAME") is None, "the deletion of a role that the store lacks")

    until_held(store, "follows changes")
    refusal(store, "env", "revoke", PROD, "--role=lots")
    store.ctl("env", "revoke", PROD, "--role=lost")
    eventually(lambda: passwords() == [None] * 3 and not holders(store), "the end of the hold")


def test_a_rule_of_a_single_host_keeps_unchanged_variables_unless_it_has_lost_its_role(world):
    users = Users(world)
    store = declare(users.store())
    users.link(store, PROD)
    backup = shutil.copy(store.ctl("backup", "create").strip(), world.dir)
    add_role(store, "shop", "--prefix", FOLDER)
    rules = store.dir / "local-access"
    rules.write_text(f"user:{SHOP}=shop\nuser:{BLOG}=shop")
    change(store.restart(), store, "NAME=Other", readers=3)
    change(store, store, "NAME=Shop", readers=3)

    run("rm", "-rf", "identity", "wal", "snapshot", "checkpoint", "progress", cwd=switch_off(store).dir)
    shutil.rmtree(f"{store.dir}-backups")
    rules.write_text(f"user:{SHOP}=shop\nuser:{BLOG}=other")
    store.start().ctl("backup", "restore", backup, "--yes")
    until_held(store, "follows changes")
    until_followed(store, store)
    assert users.password(store, SHOP) == users.password(switch_off(store).start(), SHOP) == PASSWORD
    assert users.password(store, BLOG) is None

    add_role(store, "shop", "--prefix", FOLDER)
    eventually(lambda: not holders(store), "the end of the hold")
    assert users.password(store, SHOP) == PASSWORD
