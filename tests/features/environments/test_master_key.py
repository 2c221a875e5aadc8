"""`env rotate --master`, and the messages that lead to it."""

import base64
import os

import pytest
from features.environments.keys import (
    PASSWORD,
    PROD,
    STAGING,
    declare,
    decrypt,
    envelope,
    master_keys,
    opens,
    refusal,
    reveal,
)
from harness import eventually, run
from operations.join.joining import add_host, three_members


@pytest.fixture
def old(world):
    return world.dir / "old.key"


@pytest.fixture
def new(world):
    return world.dir / "new.key"


def linked_password(world, host):
    (script := world.dir / "page.php").write_text('<?php echo getenv("DB_PASSWORD");')
    return run(*host.php_command("", f"cfgstore.environment={PROD}")[:-2], script, env=host.env()).stdout


def test_the_old_key_opens_nothing_later_and_the_new_file_everything(world, old, new):
    store = declare(world.store(), PROD, STAGING)
    store.ctl("env", "delete", STAGING, "--yes")
    store.ctl("env", "recovery-key", old)
    unchanged = store.ctl("env", "rotate", PROD, "--recovery-key-lost")
    assert "new recovery key" not in unchanged and "rotate --master" in unchanged
    store.ctl("snapshot", "save", earlier := world.dir / "earlier.db")
    for file in old, earlier, world.dir / "missing/new.key", "-":
        refusal(store, "env", "rotate", "--master", file)
    assert len(master_keys(store)) == 1

    before = envelope(store)
    store.ctl("env", "rotate", "--master", new)
    assert envelope(store) == before and opens(store, old) == PASSWORD and new.stat().st_mode & 0o777 == 0o600
    assert "key" not in store.ctl("cluster", "status")
    store.ctl("env", "recovery-key", new)
    for file in old, new:
        assert "name a new file" in refusal(store, "env", "rotate", "--master", file)
    declare(store, STAGING).ctl("env", "set", PROD, "DB_PASSWORD=later")
    assert [opens(store, key, it) for key in (old, new) for it in (PROD, STAGING)] == ["", "", "later", PASSWORD]
    store.ctl("backup", "verify", earlier, "--recovery-key", new)

    restored = world.store()
    backup = store.ctl("backup", "create").strip()
    assert "is sealed" in refusal(restored, "backup", "restore", backup, "--recovery-key", old)
    store.ctl("snapshot", "save", later := world.dir / "later.db")
    restored.ctl("backup", "restore", later, "--recovery-key", old)
    assert "DB_PASSWORD is locked" in refusal(restored, "env", "get", PROD, "DB_PASSWORD")
    assert "env unlock" in refusal(restored, "env", "set", PROD, "DB_PASSWORD=under-the-old-key")
    saved = new.read_text()
    for line_break in " ", "", "\r\n":
        new.write_text(saved.replace("\n", line_break))
        restored.ctl("env", "unlock", new)
    assert reveal(restored) == "later"


def test_a_member_that_lacks_the_new_key_keeps_its_sites_running(world, old, new):
    first, second, third = three_members(world)
    declare(first).ctl("env", "recovery-key", old)
    eventually(lambda: third.ctl("env", "grant", PROD) and linked_password(world, third) == PASSWORD)
    web = add_host(first, world.store(), "--env", PROD)
    folder = third.dir / "master-keys"
    aside = folder.rename(world.dir / "aside")
    folder.touch()
    first.ctl("env", "rotate", "--master", new)
    second.ctl("env", "set", PROD, "DB_PASSWORD=later")
    assert envelope(third) == envelope(first) and linked_password(world, third) == PASSWORD
    assert linked_password(world, web) in (PASSWORD, "later")
    assert "locked" in refusal(third, "env", "set", PROD, "DB_PASSWORD=under-the-old-key")
    folder.unlink()
    aside.rename(folder)
    eventually(lambda: linked_password(world, third) == decrypt(web, envelope(first)) == "later")
    assert "rotate --master" in first.ctl("cluster", "remove", third.name)


def test_a_key_file_is_replaced_as_the_refusal_says(world, old, new):
    first_line, second_line = (base64.b64encode(os.urandom(32)).decode() + "\n" for _ in range(2))
    for file in old, (named := world.dir / "master.key"):
        file.write_text(first_line)
    members = world.cluster(2, "--master-key-file", named)
    first = declare(members[0])
    assert "openssl rand" in refusal(first, "env", "rotate", "--master", new) and not new.exists()
    named.write_text(first_line + second_line)
    assert "Restart them" in refusal(first, "env", "rotate", "--master", named)
    assert "not every member" in refusal(first.restart(), "env", "rotate", "--master", named)
    assert "the rotation has begun" in refusal(first, "env", "rotate", PROD)
    assert "an earlier master key still opens" in first.try_ctl("cluster", "status").stdout
    members[1].restart().ctl("env", "rotate", "--master", named)
    first.ctl("env", "set", PROD, "DB_PASSWORD=later")
    assert [opens(first, it) for it in (old, named)] == ["", "later"] and not any(map(master_keys, members))


def test_a_restore_does_not_bring_the_old_key_back(world, old, new):
    store = declare(world.store())
    store.ctl("env", "recovery-key", old)
    backup = store.ctl("backup", "create").strip()
    store.ctl("env", "rotate", "--master", new)
    done = store.try_ctl("backup", "restore", backup, "--yes")
    assert "the master key" in done.stdout and "rotate --master" not in done.stderr, done.stderr
    store.ctl("env", "set", PROD, "DB_PASSWORD=later")
    assert [opens(store, it) for it in (old, new)] == ["", "later"]
