"""A host follows a restore that has asked for the backup's variables, and keeps the values that this displaces."""

import json
import shutil

import pytest
from harness import eventually, run
from operations.join.joining import add_host, create, shifted_clock, token

from features.environments.keys import PASSWORD, PROD, STAGING, declare, refusal, reveal, switch_off
from features.environments.saved import BEFORE_RESTORE, bring_back, change, displaced, lose_and_restore, until_followed
from features.environments.status import until_current
from features.environments.unix_users import BLOG, SHOP, Users

pytestmark = pytest.mark.root
OLD_VARIABLES = "--yes", "--variables=backup"


class Site:
    """A linked site with its own unix user, whose password has changed since the backup."""

    def __init__(self, world, role="application host"):
        self.world, self.users = world, Users(world)
        self.store = self.host = declare(self.users.store(), PROD, STAGING)
        if role == "application host":
            self.host = add_host(create(self.store), self.users.store(), "--env", PROD)
        self.users.link(self.host, PROD, "--unix-user", SHOP)
        self.backup = self.take_backup()
        self.change("DB_PASSWORD=rotated")

    def take_backup(self):
        copy = self.world.dir / f"backup{next(self.world.numbers)}.tar.gz"
        return shutil.copy(self.store.ctl("backup", "create").strip(), copy)

    def change(self, *assignments):
        change(self.store, self.host, *assignments)

    def restore(self, backup=None):
        self.store.ctl("backup", "restore", backup or self.backup, *OLD_VARIABLES)
        until_followed(self.store, self.host)

    def kept(self):
        return json.loads(self.host.ctl(*BEFORE_RESTORE, "--json"))["variables"]


@pytest.mark.parametrize("role", ["single host", "application host"])
def test_an_export_and_an_import_bring_the_values_back(world, role):
    site = Site(world, role)
    site.change("API_TOKEN=it's $a \"new\"\n\\one", "URL=db:${DB_PASSWORD}")
    before = site.host.ctl("env", "export", PROD, "--host-copy", "--reader=laravel")
    assert "--host-copy" in refusal(site.host, *BEFORE_RESTORE)

    site.restore()
    assert site.users.password(site.host, SHOP) == PASSWORD
    assert switch_off(site.host).ctl(*BEFORE_RESTORE, "--reader=laravel") == before
    site.host.start()

    too_late = site.host.try_ctl("env", "export", PROD, "--host-copy", "--reader=laravel")
    assert too_late.returncode == 0 and "URL, use --before-restore" in too_late.stderr

    if role == "application host":
        until_current(site.store)

    bring_back(site.host, site.store)
    eventually(lambda: site.users.password(site.host, SHOP) != PASSWORD, "the import")
    assert site.users.password(site.host, SHOP) == "rotated"
    assert site.store.ctl("env", "export", PROD, "--reader=laravel") == before


def test_they_return_whatever_was_imported_and_outrank_no_later_import(world):
    site, dotenv = Site(world), world.dir / ".env"
    dotenv.write_text("DB_USERNAME=blue\nPER_PAGE=10\n")
    site.store.ctl("env", "import", PROD, dotenv)
    site.change("DB_USERNAME=green")
    backup = site.take_backup()
    site.change("DB_USERNAME=blue", "DB_PASSWORD=for-blue")

    site.restore(backup)
    bring_back(site.host, site.store)
    dotenv.write_text("DB_USERNAME=blue\nPER_PAGE=20\n")
    site.store.ctl("env", "import", PROD, dotenv)

    stored = json.loads(site.store.ctl("env", "export", PROD, "--json"))["variables"]
    assert [stored[name] for name in ("DB_USERNAME", "DB_PASSWORD", "PER_PAGE")] == ["blue", "for-blue", "20"]


def test_only_the_servers_user_reads_them(world):
    site = Site(world)
    site.restore()
    for file in displaced(site.host):
        assert "rotated" not in file.read_text()
        for user in SHOP, BLOG:
            assert run(*site.users.become(user), "cat", file, check=False).returncode
    assert len(displaced(site.host)) == 1

    done = site.users.ctl(site.host, SHOP, *BEFORE_RESTORE)
    assert done.returncode and "sudo" in done.stderr and not done.stdout


def test_a_second_restore_that_changes_no_variable_loses_nothing_of_the_first(world):
    site = Site(world, "single host")
    for _ in range(2):
        site.restore()
        assert site.kept()["DB_PASSWORD"] == "rotated"


def test_a_host_that_was_down_keeps_only_values_that_are_newer_than_the_backup(world):
    site = Site(world)
    behind = add_host(site.store, site.users.store(), "--env", PROD)
    site.users.link(behind, PROD, "--unix-user", SHOP)
    change(site.store, behind, "DB_PASSWORD=oldest")
    switch_off(behind)
    site.change("DB_PASSWORD=of-backup")
    backup = site.take_backup()
    site.change("DB_PASSWORD=newest")
    switch_off(site.host)

    lose_and_restore(site.store, backup)
    for host in site.host, behind:
        until_followed(site.store, host.start())
    assert site.kept()["DB_PASSWORD"] == "newest" and not displaced(behind)


def test_a_restore_without_the_recovery_key_displaces_them_only_with_the_unlock(world):
    site, key = Site(world, "single host"), world.dir / "recovery.key"
    site.store.ctl("env", "recovery-key", key)
    site.store.stop()
    shutil.rmtree(site.store.dir / "master-keys")
    site.store.start().ctl("backup", "restore", site.backup, *OLD_VARIABLES)
    assert site.users.password(site.host, SHOP) == "rotated"

    site.store.ctl("env", "unlock", key)
    until_followed(site.store, site.host)
    eventually(lambda: site.users.password(site.host, SHOP) == PASSWORD, "the backup's password")
    assert site.kept()["DB_PASSWORD"] == "rotated"


def test_a_restore_that_changes_no_variable_keeps_nothing(world):
    site = Site(world, "single host")
    backup = site.take_backup()
    site.store.ctl("env", "rotate", PROD)
    site.change("NAME=Other")
    site.change("NAME=Shop")
    site.restore(backup)
    assert not displaced(site.host)


REMOVALS = {
    "revoke": lambda site: site.store.ctl("env", "revoke", PROD, f"--host={site.host.name}"),
    "remove": lambda site: site.store.ctl("cluster", "remove", site.host.name),
    "delete": lambda site: site.store.ctl("env", "delete", PROD, "--yes"),
    "redact": lambda site: (
        site.store.ctl("env", "set", PROD, "NAME=Harmless"),
        site.store.ctl("redact", f"/{PROD}/env/NAME"),
    ),
    "leave": lambda site: site.host.ctl("leave", "--force"),
    "unlink": lambda site: switch_off(site.host).ctl("env", "unlink", site.users.directory(PROD), "--force"),
}


def test_encrypting_a_variable_keeps_them(world):
    site = Site(world)
    site.restore()
    site.store.ctl("env", "set", PROD, "NAME=Shop", "--secret")
    site.store.ctl("env", "set", PROD, "LAST=write")
    eventually(lambda: "LAST" in site.host.ctl("env", "export", PROD, "--host-copy"), "the host's new copy")
    assert displaced(site.host)


@pytest.mark.parametrize("removal", REMOVALS)
def test_what_removes_the_saved_copy_removes_them(world, removal):
    site = Site(world)
    site.restore()
    assert displaced(site.host)
    REMOVALS[removal](site)
    eventually(lambda: not displaced(site.host), "their removal")
    assert "keeps no values" in refusal(site.host, *BEFORE_RESTORE)


def test_a_revocation_reaches_a_host_that_has_missed_the_restore_too(world):
    site = Site(world)
    switch_off(site.host)
    site.store.ctl("backup", "restore", site.backup, *OLD_VARIABLES)
    REMOVALS["revoke"](site)
    until_followed(site.store, site.host.start())
    eventually(lambda: not displaced(site.host), "their removal")


def test_they_end_after_seven_days(world):
    site = Site(world, "single host")
    site.restore()
    for days, stay in (6, True), (8, False):
        site.host.variables |= shifted_clock(f"+{days}d")
        site.host.restart()
        site.change(f"NAME=Day {days}")
        eventually(lambda stay=stay: bool(displaced(site.host)) == stay)


@pytest.mark.parametrize("source", ["--before-restore", "--host-copy"])
def test_a_secret_with_a_harmless_name_returns_encrypted(world, source):
    site, export = Site(world, "single host"), ("env", "export", PROD, source)
    assert "#" not in site.host.ctl("env", "export", PROD, "--host-copy")
    site.change("--secret", "SUPPLIER=acme", "SEATS=twelve")
    if source == "--host-copy":
        file = site.host.ctl(*export)
    site.restore()
    if source == "--before-restore":
        file = site.host.ctl(*export)

    site.store.ctl("env", "import", PROD, "-", "--before-restore", "--plain=SEATS", stdin=file)
    assert site.store.ctl("env", "get", PROD, "SUPPLIER") == "acme\n"
    assert "$sealed" in site.store.ctl("get", "--prefix", f"/{PROD}/env/SUPPLIER")
    assert "twelve" in site.store.ctl("get", "--prefix", f"/{PROD}/env/SEATS")

    assert "descriptions" not in site.store.ctl("env", "import", "blog/prod", "-", "--descriptions", stdin=file)
    assert "acme" in site.store.ctl("get", "--prefix", "/blog/prod/env/SUPPLIER")


def test_an_import_that_would_leave_out_a_variable_writes_nothing(world):
    site, file = Site(world, "single host"), world.dir / "last.env"
    site.store.ctl("env", "allow", PROD, "HTTP_TIMEOUT")
    site.change("HTTP_TIMEOUT=5")
    site.restore()
    site.host.ctl(*BEFORE_RESTORE, "-o", file)
    load = "env", "import", PROD, file, "--before-restore"

    (empty := world.dir / "empty.env").touch()
    assert "has no variables" in refusal(site.store, "env", "import", PROD, empty, "--before-restore")

    said = refusal(site.store, *load)
    assert "left out: HTTP_TIMEOUT" in said and f"env allow {PROD}" in said
    assert reveal(site.store) == PASSWORD

    site.store.ctl(*load, "--except=HTTP_TIMEOUT")
    assert reveal(site.store) == "rotated"
    site.store.ctl("env", "allow", PROD, "HTTP_TIMEOUT")
    site.store.ctl(*load)
    assert site.store.ctl("env", "get", PROD, "HTTP_TIMEOUT") == "5\n"


@pytest.mark.parametrize("is_own_restored", [False, True])
def test_a_move_to_a_restored_cluster_displaces_nothing(world, is_own_restored):
    users = Users(world)
    cluster, host = create(declare(users.store())), declare(users.store())
    for store in [cluster, host] if is_own_restored else [cluster]:
        store.ctl("backup", "restore", store.ctl("backup", "create").strip(), "--yes")
    users.link(host, PROD)
    change(host, host, "DB_PASSWORD=own", readers=1)

    host.ctl("join", token(cluster, "host", "--env", PROD), f"--name={host.name}", "--set-aside")
    until_followed(cluster, host)
    assert not displaced(host)
