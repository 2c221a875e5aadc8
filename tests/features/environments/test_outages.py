"""One table of events, each with a reboot, against a linked site in each role."""

import contextlib
import os
import re
import shutil
import socket
import subprocess

import harness
import pytest
from features.environments.disk import Disk
from features.environments.keys import PROD, declare, envelope, switch_off
from features.environments.saved import BEFORE_RESTORE, change, copies, displaced, lose_and_restore, until_followed
from features.environments.status import until_held
from features.environments.unix_users import BLOG, SHOP, Users
from harness import eventually, run
from harness.fpm import Fpm
from operations.join.joining import add_host, add_member, create, voters

pytestmark = pytest.mark.isolated


class Site:
    def __init__(self, world, role):
        self.world, self.users, self.disk = world, Users(world), Disk(world, "web", "-N300")
        self.host = self.leader = self.disk.host
        if role != "single host":
            self.leader = create(self.users.store())
        declare(self.leader)
        if role == "member":
            add_member(self.leader, self.host)
        elif role == "application host":
            add_host(self.leader, self.host, "--env", PROD)
        self.users.link(self.host, PROD, "--unix-user", SHOP)
        (world.dir / "php.ini").write_text(f"extension={world.dir}/cfgstore.so\ncfgstore.autostart=0\n")

    def change_password(self):
        self.password = f"password-{next(self.world.numbers)}"
        change(self.leader, self.host, f"DB_PASSWORD={self.password}")

    def boot(self):
        """Returns whether the server has started. A member without a leader is never ready, but has a socket."""
        def listens():
            with socket.socket(socket.AF_UNIX) as client:
                return client.connect_ex(str(self.host.dir / "cfgstore.sock")) == 0

        self.host.start(wait=False)
        eventually(lambda: self.host.process.poll() is not None or listens())
        return self.host.process.poll() is None

    def check(self, event):
        env = self.host.env()
        pool = Fpm(self.world, f"cfgstore.data_dir={self.host.dir}", workers=1, config=f"user={SHOP}", env=env)
        assert pool.respond(self.users.directory(PROD) / "index.php")[1] == self.password, event
        pool.stop()
        assert [self.users.password(self.host, it) for it in (SHOP, BLOG)] == [self.password, None], event
        variables = self.host.env(PHPRC=str(self.world.dir), PHP_INI_SCAN_DIR="")
        said = run(self.world.dir / "cfgctl", "--timeout=1", "doctor", env=variables, check=False).stdout
        assert f"php (user {SHOP}) gets the variables" in said, (event, said)

    @contextlib.contextmanager
    def flag(self, flag):
        self.host.flags.append(flag)
        yield
        self.host.flags.pop()

    @contextlib.contextmanager
    def damaged(self, pattern):
        files = list(self.host.dir.glob(pattern))
        for file in files:
            shutil.move(file, self.disk.folder / file.name)
            file.write_text("" if file.suffix == ".crt" else "damage" * 1000)
        yield
        for file in files:
            shutil.move(self.disk.folder / file.name, file)

    @contextlib.contextmanager
    def taken_port(self):
        with socket.create_server(("127.0.0.1", 0)) as taken:
            with self.flag(f"--listen-metrics-urls=http://127.0.0.1:{taken.getsockname()[1]}"):
                yield

    @contextlib.contextmanager
    def read_only(self):
        run("mount", "-oremount,ro", self.disk.folder)
        yield
        run("mount", "-oremount,rw", self.disk.folder)

    @contextlib.contextmanager
    def filled(self, size):
        """With a size of 0, the inodes run out."""
        (folder := self.disk.folder / "filling").mkdir()
        with contextlib.suppress(OSError):
            for number in range(1000):
                with open(folder / str(number), "w") as file:
                    if size:
                        os.posix_fallocate(file.fileno(), 0, size)
        yield
        shutil.rmtree(folder)

    @contextlib.contextmanager
    def lost_quorum(self):
        self.leader.kill()
        yield
        if self.leader != self.host:
            self.leader.start()


EVENTS = {
    "a typo": lambda site: site.flag("--log-levle=info"),
    "a taken port": Site.taken_port,
    "a rule for a deleted user": lambda site: site.flag("--local-access=user:deleted=shop"),
    "empty certificates": lambda site: site.damaged("cluster/*.crt"),
    "a read-only disk": Site.read_only,
    "a damaged log": lambda site: site.damaged("wal/*.wal"),
    "a full disk": lambda site: site.filled(1 << 30),
    "no inodes": lambda site: site.filled(0),
    "lost quorum": Site.lost_quorum,
}


class Role:
    def test_the_site_has_its_last_values(self, world):
        site = Site(world, self.role)
        for name, event in EVENTS.items():
            site.change_password()
            switch_off(site.host)
            with event(site):
                site.boot()
                site.check(name)
                site.host.kill()
            site.host.start()

        site.change_password()
        # The server begins these files only when it has synced the previous ones.
        change(site.leader, site.host, "NAME=Later")
        with site.lost_quorum():
            site.disk.cut_power()
            site.check("a power cut")
            assert site.boot()
            site.check("a power cut without quorum")
        site.change_password()
        for link in site.host.dir.glob("mirror*"):
            shutil.rmtree(link.resolve(), ignore_errors=True)
        site.check("a wiped /dev/shm")

        backup = site.leader.ctl("backup", "create").strip()
        if site.leader != site.host:
            switch_off(site.host)
        site.leader.ctl("backup", "restore", backup, "--yes")
        for _ in range(2):
            switch_off(site.host)
            assert site.boot()
            site.check("a restore")


class TestSingleHost(Role):
    role = "single host"

    def test_php_still_starts_the_store(self, world):
        site = Site(world, self.role)
        site.change_password()
        switch_off(site.host)
        settings = f"-dextension={harness.BUILD}/cfgstore.so", f"-dcfgstore.cfgstored={harness.BUILD}/cfgstored"
        page = site.users.directory(PROD) / "index.php"
        world.callback(subprocess.run, [harness.BUILD / "cfgctl", "stop"], env=site.host.env())
        assert run("php", "-n", *settings, page, env=site.host.env()).stdout == site.password
        site.change_password()


class TestMember(Role):
    role = "member"

    def test_the_site_runs_while_a_damaged_log_is_replaced(self, world):
        site = Site(world, self.role)
        add_member(site.leader, site.users.store())
        site.change_password()
        switch_off(site.host)
        for file in site.host.dir.glob("wal/*.wal"):
            file.write_text("damage" * 1000)
        assert not site.boot()
        manual = (harness.ROOT / "docs/troubleshooting/recovery.md").read_text()
        run("sh", "-ec", re.search(r"sh -c 'cd /var/lib/cfgstore && (.*)'", manual)[1], cwd=site.host.dir)
        site.host.start()
        site.change_password()
        site.check("a start without the log")
        add_member(site.leader, site.host)
        site.change_password()
        site.check("the join")
        eventually(lambda: len(voters(site.leader)) == 3, "the member's vote")


class TestApplicationHost(Role):
    role = "application host"

    @pytest.mark.parametrize("size", [0, 1 << 30])
    def test_a_change_and_a_revocation_reach_a_full_disk(self, world, size):
        site = Site(world, self.role)
        site.change_password()
        with site.filled(size):
            site.change_password()
            site.leader.ctl("env", "revoke", PROD, "--host=web")
            eventually(lambda: all('"keys":""' in it.read_text() for it in copies(site.host)))
            assert site.users.password(switch_off(site.host), SHOP) is None

    def test_a_full_disk_loses_no_value_to_a_restore(self, world):
        site = Site(world, self.role)
        site.change_password()
        backup = shutil.copy(site.leader.ctl("backup", "create").strip(), world.dir)
        site.change_password()
        with site.filled(0):
            lose_and_restore(site.leader, backup)
            until_held(site.leader, "DB_PASSWORD")
            assert site.users.password(site.host, SHOP) == site.password
            assert site.password in site.host.ctl(*BEFORE_RESTORE) and not displaced(site.host)
        until_followed(site.leader, site.host)
        assert site.password in site.host.ctl(*BEFORE_RESTORE) and displaced(site.host)

    def test_a_redaction_and_a_deletion_reach_a_full_disk(self, world):
        def holders(text):
            return [it.stat().st_ino for it in copies(site.host) if text in it.read_text()]

        site = Site(world, self.role)
        # The next content is shorter, and must not leave the end of this one in the file.
        change(site.leader, site.host, "NAME=" + "leaked " * 100)
        _, secret = envelope(site.leader)
        assert len(files := holders(secret)) == 2 and holders("leaked") == files
        with site.filled(1 << 30):
            site.leader.ctl("env", "set", PROD, "NAME=Harmless", "DB_PASSWORD=second")
            for name in "NAME", "DB_PASSWORD":
                site.leader.ctl("redact", f"/{PROD}/env/{name}", "--secrets")
            eventually(lambda: holders("Harmless") == files, "the change in place")
            assert holders("leaked") == holders(secret) == []
            site.leader.ctl("env", "delete", PROD, "--yes")
            eventually(lambda: not copies(site.host), "the removal of the copies")
