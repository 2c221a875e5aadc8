"""After the restore of a lost store, a host holds on to its newer variables until somebody writes them or chooses."""

import json
import os
import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from harness import eventually, run
from operations.join.joining import add_host, create, token

from features.environments.keys import PASSWORD, PROD, declare, refusal, switch_off
from features.environments.saved import bring_back, change, displaced, lose_and_restore, until_followed
from features.environments.status import holders, until_current, until_held
from features.environments.unix_users import BLOG, SHOP, Users

pytestmark = pytest.mark.root


class Site:
    """A site with its own unix user on an application host. `lacks` names what is newer than the backup."""

    def __init__(self, world, lacks=None):
        self.users = Users(world)
        self.store = create(self.users.store())
        self.host = self.users.store()
        steps = {
            "environment": lambda: declare(self.store).ctl("env", "set", PROD, "OLD=1", "REVIEWED=1", "SIZE=1"),
            "host": lambda: add_host(self.store, self.host, "--prefix=/blog/"),
            "grant": self.grant,
        }
        for name, step in steps.items():
            if name == lacks:
                self.save_backup(world)
            step()
        if not lacks:
            self.save_backup(world)
        self.users.link(self.host, PROD, "--unix-user", SHOP)
        self.store.ctl("env", "rotate", PROD)
        change(self.store, self.host, "DB_PASSWORD=rotated")

    def save_backup(self, world):
        self.backup = shutil.copy(self.store.ctl("backup", "create").strip(), world.dir / "backup.tar.gz")

    def grant(self):
        self.host.ctl("join", token(self.store, "host", "--prefix=/blog/", "--env", PROD))

    def restore(self):
        lose_and_restore(self.store, self.backup)

    def password(self):
        return self.users.password(self.host, SHOP)

    def variables(self):
        return json.loads(self.host.ctl("env", "export", PROD, "--host-copy", "--json"))["variables"]

    def run(self):
        return self.host.ctl("env", "run", PROD, "--", "printenv", "DB_PASSWORD").strip()

    @contextmanager
    def requests(self):
        """Fails unless every request in the block gets the rotated password."""
        done, seen = threading.Event(), set()

        def request():
            while not done.wait(0.02):
                seen.add(self.password())

        with ThreadPoolExecutor(1) as thread:
            requesting = thread.submit(request)
            try:
                yield
            finally:
                done.set()
            requesting.result()
        assert seen == {"rotated"}


def test_no_request_sees_the_backup_and_the_command_of_the_status_stores_the_values(world):
    site = Site(world)
    site.store.ctl("env", "unset", PROD, "OLD")
    change(site.store, site.host, "URL=db:${DB_PASSWORD}")
    before = site.variables()

    with site.requests():
        site.restore()
        finding = until_held(site.store, "for DB_PASSWORD, OLD, URL;")
        assert "rotated" not in finding and f"env set {PROD} --variables=backup" in finding
        assert site.variables() == before and site.run() == "rotated"
        assert "rotated" in site.host.ctl("env", "export", PROD)
        assert site.host.ctl("env", "get", PROD, "DB_PASSWORD") == "rotated\n"
        assert site.host.php(f'echo cfgstore_get("/{PROD}/env/URL");') == "db:rotated"
        assert "DB_PASSWORD, OLD, URL" in site.host.try_ctl("doctor").stdout
        assert "newer ones" in refusal(site.store, "env", "export", PROD, "--outage-copy")
        assert site.host.try_ctl("env", "set", PROD, "--variables=backup").returncode == 5

        export, import_ = re.search(r"`sudo cfgctl (.*?) \| sudo cfgctl (.*?)`", finding).groups()
        site.store.ctl(*import_.split(), stdin=site.host.ctl(*export.split()))
        until_current(site.store)
    assert json.loads(site.store.ctl("env", "export", PROD, "--json"))["variables"] == before


def test_the_hold_outlasts_reboots_and_restores_and_ends_for_each_written_name(world):
    site = Site(world)
    change(site.store, site.host, "SIZE=2", "ADDED=1", "OLD=2", "REVIEWED=2")
    switch_off(site.host)
    site.restore()
    site.store.ctl("env", "unset", PROD, "OLD")
    proposed = site.store.ctl("env", "unset", PROD, "REVIEWED", "--propose", "--comment=Unused", "--json")
    site.store.ctl("change", "publish", str(json.loads(proposed)["change_set"]))
    site.host.start()
    until_held(site.store, "for ADDED, DB_PASSWORD, SIZE;")
    until_followed(site.store, site.host)
    assert site.users.password(switch_off(site.host), SHOP) == "rotated"
    site.host.start()

    site.store.ctl("env", "set", PROD, "SIZE=1", "--wait")
    until_held(site.store, "for ADDED, DB_PASSWORD;")
    assert "has no variable ADDDE" in refusal(site.store, "env", "unset", PROD, "ADDDE")
    refusal(site.store, "env", "revoke", "shop/prdo", f"--host={site.host.name}")
    site.store.ctl("env", "unset", PROD, "ADDED")
    until_held(site.store, "for DB_PASSWORD;")
    assert site.variables()["SIZE"] == "1" and not {"ADDED", "OLD", "REVIEWED"} & set(site.variables())

    site.restore()
    until_held(site.store, "for DB_PASSWORD, OLD, REVIEWED;")
    assert site.password() == "rotated"
    watch = "env", "run", PROD, "--watch", "--", "sh", "-c", "echo $DB_PASSWORD; exec sleep 600"
    worker = world.spawn(site.host.build / "cfgctl", "--no-start", *watch, env=site.host.env())
    eventually(lambda: "rotated" in worker.log(), "the program's start")
    site.store.ctl("env", "set", PROD, "--variables=backup")
    eventually(lambda: PASSWORD in worker.log(), "the program's restart")
    until_current(site.store)
    assert site.password() == site.run() == PASSWORD


def test_a_grant_that_the_backup_lacks_is_no_revocation(world):
    site = Site(world, lacks="grant")
    with site.requests():
        site.restore()
        until_held(site.store, "serves all its values")
        assert site.run() == "rotated"
    until_followed(site.store, site.host)
    switch_off(site.host).start()
    until_held(site.store, "serves all its values")
    assert site.password() == "rotated"

    site.store.ctl("env", "revoke", PROD, f"--host={site.host.name}")
    eventually(lambda: site.password() is None and not displaced(site.host), "the revocation")


def put_pipe(file):
    os.mkfifo(f"{file}.new")
    os.replace(f"{file}.new", file)


def hold_up_reader(file, text, is_due):
    """Serves `text` through the pipe `file`. Returns the open pipe once a reader waits for its end, and `is_due()`."""
    while True:
        pipe = os.fdopen(eventually(lambda: os.open(file, os.O_WRONLY | os.O_NONBLOCK)), "w")
        pipe.write(text)
        if is_due():
            return pipe
        put_pipe(file)
        pipe.close()


def test_a_host_that_has_joined_again_serves_its_users_before_a_member_answers(world):
    site = Site(world, lacks="host")
    host, store = site.host, site.store

    def add_role():
        store.ctl("role", "add", "shop")
        store.ctl("role", "grant-permission", "shop", "read", "--prefix", f"/{PROD}/")

    def passwords():
        return [site.users.password(host, user) for user in (SHOP, BLOG)]

    add_role()
    store.ctl("user", "grant-role", f"host:{host.name}", "shop")
    store.ctl("env", "grant", PROD, "--role=shop")
    rules, rule = host.dir / "local-access", f"user:{BLOG}=shop"
    rules.write_text(rule)
    host.restart()
    eventually(lambda: passwords() == ["rotated"] * 2, "the rule")
    site.restore()
    add_role()

    # The join sets the host's rights aside, and its new server then waits for the rules until the store is paused.
    rights = host.dir / "last.rights"
    put_pipe(rules)
    with ThreadPoolExecutor(1) as thread:
        joining = thread.submit(host.ctl, "join", token(store, "host", "--role=shop", "--env", PROD))
        with hold_up_reader(rules, rule, lambda: not rights.exists()):
            store.pause()
            rules.unlink()
            rules.write_text(rule)
        try:
            eventually(lambda: host.call("local/role"), "the new server")
            assert passwords() == ["rotated"] * 2 and not rights.exists()
        finally:
            store.resume()
        joining.result()
    until_held(store, "for DB_PASSWORD;")
    assert passwords() == ["rotated"] * 2


def test_no_copy_is_exported_unless_the_cluster_says_that_nothing_is_held(world):
    site = Site(world)
    exporter = add_host(site.store, site.users.store(), "--prefix=/blog/")
    site.store.ctl("env", "grant", PROD, f"--reveal=host:{exporter.name}")
    site.save_backup(world)
    change(site.store, site.host, "DB_PASSWORD=newest")
    export = "env", "export", PROD, "--outage-copy"

    site.restore()
    until_held(site.store)
    eventually(lambda: exporter.try_ctl("env", "status", PROD).returncode == 5, "the refusal of the status")
    assert "newer ones" in refusal(exporter, *export)
    site.store.ctl("env", "set", PROD, "--variables=backup")
    eventually(lambda: not holders(site.store), "the end of the hold")
    assert "rotated" in exporter.ctl(*export)

    site.store.pause()
    unanswered = run(exporter.build / "cfgctl", "--no-start", "--timeout=0.2", *export, env=exporter.env(), check=False)
    assert unanswered.returncode and not unanswered.stdout
    assert "nothing is exported: cannot tell whether a host has newer values" in unanswered.stderr


@pytest.mark.long
@pytest.mark.parametrize("lacks", ["host", "grant"])
def test_a_host_that_joins_again_holds_on_to_its_values(world, lacks):
    site = Site(world, lacks)
    with site.requests():
        site.restore()
        site.grant()
        until_held(site.store, "for DB_PASSWORD;")

    site.store.ctl("cluster", "remove", site.host.name)
    eventually(lambda: site.password() is None and not displaced(site.host), "the removal")


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--variables=backup",)])
def test_a_site_outlasts_a_backup_without_its_environment(world, options):
    users = Users(world)
    store = create(users.store())
    host = add_host(store, users.store())
    backup = shutil.copy(store.ctl("backup", "create").strip(), world.dir)
    declare(store).ctl("env", "grant", PROD, f"--host={host.name}")
    users.link(host, PROD, "--unix-user", SHOP)
    change(store, host, "DB_PASSWORD=rotated")

    lose_and_restore(store, backup, *options)
    until_followed(store, host)
    assert users.password(host, SHOP) == users.password(switch_off(host).start(), SHOP) == "rotated"
    assert "--before-restore" in refusal(store, "env", "status", PROD)
    bring_back(host, store)
    store.ctl("env", "grant", PROD, f"--host={host.name}")
    until_current(store)
    assert users.password(host, SHOP) == "rotated"


def test_a_single_host_that_has_lost_only_its_store_holds_on_to_its_saved_copy(world):
    users = Users(world)
    store = declare(users.store())
    users.link(store, PROD, "--unix-user", SHOP)
    backup = shutil.copy(store.ctl("backup", "create").strip(), world.dir)
    change(store, store, "DB_PASSWORD=rotated")
    run("rm", "-rf", "identity", "wal", "snapshot", "checkpoint", "progress", cwd=switch_off(store).dir)

    store.start().ctl("backup", "restore", backup, "--yes")
    until_held(store, "for DB_PASSWORD;")
    assert users.password(store, SHOP) == users.password(store.restart(), SHOP) == "rotated"
    store.ctl("env", "set", PROD, f"DB_PASSWORD={PASSWORD}")
    assert users.password(store, SHOP) == PASSWORD
    eventually(lambda: not holders(store), "the end of the hold")
