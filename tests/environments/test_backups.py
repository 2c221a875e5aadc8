"""A backup follows new secrets and encryption keys."""

from harness import eventually
from join.test_backups import backups, newest_has

from environments.keys import PROD, declare, envelope


def test_a_backup_follows_each_kind_of_change(world):
    off = declare(world.store("--backup-interval=0"))
    stores = [declare(world.store("--backup-interval=24h", "--backup-keep=1")) for _ in range(5)]
    for store in stores:
        eventually(lambda store=store: len(backups(store, "scheduled")) == 1)
        store.ctl("backup", "create")
    before = [set(backups(it)) for it in stores]
    plain, changed, restarted, rotated, replaced = stores

    def added(store):
        return set(backups(store, "secrets")) - before[stores.index(store)]

    plain.ctl("env", "set", PROD, "NAME=Other")
    plain.restart()
    for store in changed, restarted:
        store.ctl("env", "set", PROD, "DB_PASSWORD=second")
    restarted.restart()
    rotated.ctl("env", "rotate", PROD)
    replaced.ctl("env", "rotate", "--master", world.dir / "key")
    eventually(lambda: all(map(added, stores[1:])), secs=60)
    assert newest_has(restarted, envelope(restarted)[1])
    assert "Verified" in replaced.ctl("backup", "verify", "--recovery-key", world.dir / "key")

    changed.ctl("env", "set", PROD, "DB_PASSWORD=third")
    third = envelope(changed)[1]
    eventually(lambda: newest_has(changed, third) and len(backups(changed, "secrets")) == 1, secs=60, pause=0.2)
    for store, files in zip(stores, before):
        assert {*backups(store, "scheduled"), *backups(store, "manual")} == {
            it for it in files if "secrets" not in it.name
        }
    assert not added(plain) and not backups(off)
