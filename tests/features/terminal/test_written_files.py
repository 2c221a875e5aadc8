"""The permissions of the files that cfgctl replaces."""

import os

import pytest
from harness import BUILD, run
from features.terminal.terminal import Store


def test_mode_owner_and_group_stay(store: Store) -> None:
    store.run("put", "/a/db", "1")
    owner = (33, 34) if os.geteuid() == 0 else (os.geteuid(), os.getegid())
    for name, command in {
        "files/db.json": "export --prefix /a/ -o files --force",
        "tls/web.key": "tls init --client web --renew",
        "seed": "mirror save seed",
    }.items():
        file = store.dir / name
        store.run(*command.split())
        file.chmod(0o640)
        os.chown(file, *owner)
        old = file.stat()
        store.run(*command.split())
        new = file.stat()
        assert (new.st_mode & 0o777, new.st_uid, new.st_gid) == (0o640, *owner) and new.st_ino != old.st_ino
    assert not list(store.dir.rglob(".cfgstore-*"))


def test_a_decrypted_export_is_never_world_readable(store: Store) -> None:
    store.run("--keyring=keys", "keys", "new", "--pattern", "/a/*")
    store.run("--keyring=keys", "put", "/a/db", "1")
    file = store.dir / "db.json"
    file.touch()
    for before, after in (0o664, 0o600), (0o640, 0o640):
        file.chmod(before)
        store.run("--keyring=keys", "export", "--prefix", "/a/", "-o", ".", "--force")
        assert file.stat().st_mode & 0o777 == after


@pytest.mark.root
def test_the_file_of_a_colleague_is_replaced_without_wider_access(store: Store) -> None:
    store.run("put", "/a/db", "1")
    file = store.dir / "db.json"
    file.touch()
    without_chown = "setpriv", "--bounding-set=-chown", "--inh-caps=-chown", "--groups=34"
    export = BUILD / "cfgctl", "--timeout=60", "export", "--prefix=/a/", "-o", store.dir, "--force"
    for group, expected in (34, (0o660, 34)), (35, (0o600, os.getegid())):
        os.chown(file, 33, group)
        file.chmod(0o660)
        assert f"no longer belongs to 33:{group}" in run(*without_chown, *export, env=store.env).stderr
        assert (file.stat().st_mode & 0o777, file.stat().st_gid) == expected
