"""A backup follows changed variables and new encryption keys."""

import shutil

from harness import eventually
from operations.join.test_backups import backups, newest_has

from features.environments.keys import PASSWORD, PROD, declare, envelope
from features.environments.saved import copies


def test_a_backup_follows_each_kind_of_change(world):
    off = declare(world.store("--backup-interval=0"))
    stores = [declare(world.store("--backup-interval=24h", "--backup-keep=1")) for _ in range(6)]
    for store in stores:
        eventually(lambda store=store: len(backups(store, "scheduled")) == 1)
        store.ctl("backup", "create")
    before = [set(backups(it)) for it in stores]
    other_key, plain, changed, restarted, rotated, replaced = stores

    def added(store):
        return set(backups(store, "variables")) - before[stores.index(store)]

    other_key.ctl("put", "/shop/fee", "1")
    other_key.restart()
    plain.ctl("env", "set", PROD, "NAME=Other")
    for store in changed, restarted:
        store.ctl("env", "set", PROD, "DB_PASSWORD=second")
    restarted.restart()
    rotated.ctl("env", "rotate", PROD)
    replaced.ctl("env", "rotate", "--master", world.dir / "key")
    eventually(lambda: all(map(added, stores[1:-1])), secs=60)
    assert newest_has(restarted, envelope(restarted)[1])
    assert "Verified" in replaced.ctl("backup", "verify", "--recovery-key", world.dir / "key")

    changed.ctl("env", "set", PROD, "DB_PASSWORD=third")
    third = envelope(changed)[1]
    eventually(lambda: newest_has(changed, third) and len(backups(changed, "variables")) == 1, secs=60, pause=0.2)
    for store, files in zip(stores[:-1], before):
        assert {*backups(store, "scheduled"), *backups(store, "manual")} == {
            it for it in files if "scheduled" in it.name or "manual" in it.name
        }
    assert not added(other_key) and not backups(off)


def test_a_restore_undoes_a_wrong_secret_but_gives_a_lost_store_the_newest(world):
    stores = by_prefix, whole, lost = [declare(world.store("--backup-interval=24h")) for _ in range(3)]
    for store in stores:
        eventually(lambda store=store: backups(store, "scheduled"))
        store.ctl("backup", "create")
        store.ctl("env", "set", PROD, "DB_PASSWORD=second")
    for store in stores:
        eventually(lambda store=store: newest_has(store, envelope(store)[1]), secs=60, pause=0.2)
    lost.ctl("env", "recovery-key", world.dir / "key")
    lost.stop()
    shutil.rmtree(lost.dir)
    lost.start().ctl("backup", "restore", "--yes", "--recovery-key", world.dir / "key")
    for store, options in (by_prefix, ["--prefix=/shop/"]), (whole, []):
        assert "-variables.tar.gz" in store.try_ctl("backup", "restore", "--yes", "--variables=backup", *options).stderr
    assert [it.ctl("env", "get", PROD, "DB_PASSWORD").strip() for it in stores] == [PASSWORD, PASSWORD, "second"]


def test_a_restore_prefers_no_backup_from_before_a_site_was_moved(world):
    variables = {"CFGSTORE_LINKS": str(world.dir / "links")}
    store = world.host("store", "--backup-interval=24h", variables=variables).start()
    store.ctl("put", "/hello", "1")
    eventually(lambda: backups(store, "scheduled"))
    declare(store).ctl("env", "link", PROD, world.dir, "--force")
    eventually(lambda: copies(store) and newest_has(store, envelope(store)[1]), secs=60, pause=0.2)
    store.ctl("backup", "restore", "--yes")
    assert store.ctl("env", "get", PROD, "DB_PASSWORD").strip() == PASSWORD


def test_a_restore_names_the_users_that_it_brings_back(world):
    store = world.store()
    store.ctl("user", "add", "anna", "--no-password")
    backup = store.ctl("backup", "create").strip()
    assert "users (anna)" in world.store().try_ctl("backup", "restore", backup).stderr
    assert "users (anna)" not in store.try_ctl("backup", "restore", backup, "--yes").stderr


def test_a_new_machine_without_links_says_how_to_link_its_sites(world):
    backup = declare(world.store()).ctl("backup", "create").strip()
    for name, links in ("bare", ""), ("linked", f"{world.dir} = {PROD}\n"):
        (file := world.dir / f"{name}.links").write_text(links)
        new = world.host(name, variables={"CFGSTORE_LINKS": str(file)}).start()
        done = new.try_ctl("backup", "restore", backup)
        assert done.returncode == 0, done.stderr
        assert (f"a site of {PROD}, run `sudo cfgctl env setup" in done.stderr) == (name == "bare")
