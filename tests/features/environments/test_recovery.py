"""The master key survives changes of the cluster, and the recovery key its loss."""

import base64
import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor

from harness import BUILD, eventually, run
from operations.join.joining import add_host, add_member, create, master_key, three_members, voters

from features.environments.keys import (
    PASSWORD,
    PROD,
    STAGING,
    declare,
    decrypt,
    envelope,
    lose_master_key,
    master_keys,
    refusal,
    reveal,
)


def status(host):
    report = json.loads(host.ctl("status", "--json"))
    return json.dumps(report | {"history": None, "old_revisions": None})


def test_a_single_host_grows_and_is_replaced(world):
    first = create(declare(world.store()))
    assert decrypt(first, envelope(first)) == PASSWORD
    second = add_member(first, world.store())
    assert voters(first) == [first.name] and master_keys(second) == master_keys(first)
    assert decrypt(second, envelope(first)) == ""
    assert "env rotate" in second.ctl("cluster", "remove", first.name)
    eventually(lambda: not master_keys(first))
    assert reveal(add_member(second, world.store())) == PASSWORD


def test_two_members_create_the_key_at_once_while_the_third_cannot_save_it(world):
    a, b, c = lose_master_key(three_members(world))
    (c.dir / "master-keys").touch()
    with ThreadPoolExecutor() as pool:
        list(pool.map(declare, (a, b), (PROD, STAGING)))
    a.kill()
    (c.dir / "master-keys").unlink()
    eventually(lambda: reveal(c) == reveal(c, STAGING) == PASSWORD)
    assert len(master_keys(c)) == 1


def test_the_only_member_with_the_key_cannot_be_removed(world):
    first = create(world.store())
    second = add_member(first, world.store())
    second.stop()
    shutil.rmtree(second.dir / "master-keys")
    (second.dir / "master-keys").touch()
    second.start()
    assert "master key" in refusal(declare(first), "cluster", "remove", first.name)


def test_restores_with_and_without_the_recovery_key(world):
    old, key, wrong = declare(world.store()), world.dir / "key", world.dir / "wrong"
    wrong.write_bytes(base64.b64encode(os.urandom(32)))
    assert "exists" in refusal(old, "env", "recovery-key", wrong)
    assert "env recovery-key" in status(old) and "env recovery-key" in old.ctl("cluster", "status")
    unsealed = shutil.copy(old.ctl("backup", "create").strip(), world.dir)
    old.ctl("env", "recovery-key", key)
    assert "recovery" not in status(old) and key.stat().st_mode & 0o777 == 0o600
    old.ctl("env", "rotate", PROD)
    backup = declare(old, STAGING).ctl("backup", "create").strip()
    old.ctl("backup", "restore", backup, "--yes")
    assert reveal(old) == PASSWORD

    new = world.store()
    assert "another store" in refusal(new, "backup", "restore", backup, "--recovery-key", wrong)
    assert PROD not in new.ctl("env", "list")
    new.ctl("backup", "restore", backup, "--recovery-key", key)
    assert reveal(new, STAGING) == decrypt(new, envelope(new)) == PASSWORD
    assert "plaintext" in refusal(new, "put", "/shop/prod/env/DB_PASSWORD", '"x"')

    late, named = world.store(), f"{PROD} (DB_PASSWORD)"
    assert named in late.try_ctl("backup", "restore", unsealed).stderr and named in status(late)
    late.ctl("env", "set", PROD, "NAME=Other")
    for command in ("get", PROD, "DB_PASSWORD"), ("set", PROD, "DB_PASSWORD=x"), ("rotate", PROD), ("create", "blog"):
        assert "env unlock" in refusal(late, "env", *command)
    assert "not the recovery key" in refusal(late, "env", "unlock", wrong) and not master_keys(late)
    late.ctl("env", "unlock", key)
    assert reveal(late) == decrypt(late, envelope(late)) == PASSWORD and "locked" not in status(late)

    old.ctl("snapshot", "save", world.dir / "snapshot")
    restore = BUILD / "cfgctl", "snapshot", "restore", world.dir / "snapshot", "--data-dir"
    assert named in run(*restore, world.dir / "without").stderr
    run(*restore, world.dir / "with", "--recovery-key", key)
    assert reveal(world.store(name="with")) == PASSWORD


def test_a_team_goes_on_without_its_recovery_key(world):
    old = declare(create(world.store()), PROD, STAGING)
    web, before = add_host(old, world.store(), "--env", PROD), envelope(old)
    backup, new = old.ctl("backup", "create").strip(), world.store()
    old.ctl("env", "recovery-key", world.dir / "key")
    old.kill()
    # The machine has the CA, so that the host follows it, but not the master key.
    new.ctl("backup", "restore", backup, master_key(old))
    lose_master_key([new])
    second = add_member(new, world.store())
    assert f"{PROD} (DB_PASSWORD)" in new.ctl("env", "rotate", PROD, "--recovery-key-lost")
    new.ctl("env", "set", PROD, "DB_PASSWORD=again")
    assert PROD not in status(new) and STAGING in status(new) and "not saved" in status(new)
    eventually(lambda: decrypt(web, envelope(new)) == "again")
    assert decrypt(web, before) == PASSWORD
    new.ctl("env", "unlock", world.dir / "key")
    eventually(lambda: (reveal(second), reveal(second, STAGING)) == ("again", PASSWORD))


def test_a_renamed_member_keeps_the_grants_and_a_found_key_must_be_saved(world):
    old, first, second = create(declare(world.store())), world.dir / "first", world.dir / "second"
    backup, new = shutil.copy(old.ctl("backup", "create").strip(), world.dir), world.store()
    old.ctl("env", "recovery-key", first)
    old.kill()
    new.ctl("backup", "restore", backup, "--name", "renamed")
    new.ctl("env", "rotate", PROD, "--recovery-key-lost")
    new.ctl("env", "recovery-key", second)
    assert "not saved" not in status(new)
    new.ctl("env", "unlock", first)
    assert "not saved" in status(new) and decrypt(new, envelope(new)) == PASSWORD
