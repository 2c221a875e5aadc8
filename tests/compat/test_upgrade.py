"""Rolls three members, two agents and php-fpm forward under load, from the last release to the build.

While the versions are mixed, every kind of write passes through an old and a new member, with an old and a new leader.
After each kind, all members must apply a further write. After each round, every member and every host must hold all
that was acknowledged, and the members' hashes must agree.
"""

import base64
import contextlib
import json
import time

import pytest

from compat import release
from compat.load import through_host, through_member
from compat.mixed_locks import MixedLocks
from compat.populate import purge_log
from compat.system import Host, Member
from compat.workspace import Workspace, b64
from compat.writes import NUMBERS, Writes, change_members, require, wait_for_instances
from features.environments.keys import switch_off
from features.environments.status import WORKER, start, until_current, until_found
from features.environments.test_links import ENV, URL, Site
from features.environments.test_status import HELD_PAGE
from harness import PATIENCE_SECS, eventually, fpm
from harness.jobs import Job, leases, locks_held
from operations.join.joining import add_member, create

# A new store of the last release lets clients write this key below /_cfgstore/.
RESERVED_KEY = "invite/mine"


class Upgrade:
    def __init__(self, old, new):
        self.old, self.new = old, new
        self.members = [Member(name) for name in "abc"]
        self.hosts = [Host(name, new.directory, self.members) for name in ("web1", "web2")]
        self.registered = list(self.hosts)
        self.expected, self.writers = {}, []

    def describe(self, member):
        return f"{'old' if member.build is self.old else 'new'} member {member.name}"

    @contextlib.contextmanager
    def step(self, name):
        print(f"{name} …", end=" ")
        began = time.monotonic()
        yield
        print(f"ok, {time.monotonic() - began:.0f} s")

    def run(self):
        (a, b, c), (web1, web2), old, new = self.members, self.hosts, self.old, self.new
        with self.step("start the old release"):
            self.start()
        with self.step("upgrade member a, the agent of web1 and the extension of web2"):
            self.restart(a, new)
            web1.start_agent(new)
            web2.start_fpm(new)
            self.check_moved_key()
            self.verify()
        for leader in (c, a):
            self.write_everything(leader, {a: new, c: old})
        with self.step("upgrade member b, restart member c, and serve ZooKeeper's clients"):
            self.restart(b, new, zookeeper=True)
            self.restart(c, old, zookeeper=True)
            self.verify()
        for leader in (c, b):
            self.write_everything(leader, {b: old, c: new})
        with self.step("upgrade the rest"):
            self.lead(c)
            self.restart(c, new, zookeeper=True)
            web1.start_fpm(new)
            web2.start_agent(new)
            self.verify()
        self.write_everything(a, {c: new})
        with self.step("the upgraded hosts remove the instances that they have registered before"):
            while self.registered:
                self.registered.pop().agent.cfgctl("service", "deregister", "web")
            self.verify()
        print("acknowledged under load:", ", ".join(f"{w.acknowledged} through {w.name}" for w in self.writers))

    def start(self):
        for member in self.members:
            member.start(self.old, self.members)
        for member in self.members:
            member.wait_until_serving()
        self.members[0].server.v3("kv/put", key=b64(f"/_cfgstore/{RESERVED_KEY}"), value=b64("1"))
        # A member that joins later must then load a snapshot of the other version.
        for member in self.members:
            purge_log(member.server)
        for host in self.hosts:
            host.start_agent(self.old)
            host.start_fpm(self.old)
        for host in self.registered:
            host.agent.cfgctl("service", "register", "web")
        self.writers = [through_member(member, self.expected) for member in self.members]
        self.writers += [through_host(host, self.expected) for host in self.hosts]
        for writer in self.writers:
            self.new.world.callback(writer.ended.set)
        self.verify()

    def check_moved_key(self):
        """The first new member takes over the server's folders, and the old members must follow."""

        def values(member, folder):
            found = member.server.v3("kv/range", key=b64(folder + RESERVED_KEY))
            return [pair["value"] for pair in found.get("kvs", [])]

        for member in self.members:
            eventually(lambda member=member: not values(member, "/_cfgstore/"), f"the move on member {member.name}")
            require(values(member, "/_cfgstore/moved/") == [b64("1")], f"member {member.name} has lost the moved key")

    def restart(self, member, build, zookeeper=False):
        member.start(build, self.members, zookeeper=zookeeper)
        member.wait_until_serving()

    def lead(self, leader):
        def is_leader():
            current = next((member for member in self.members if member.id == leader.leader_id()), None)
            if current not in (None, leader):
                current.server.v3("maintenance/transfer-leadership", targetID=str(leader.id))
            return all(member.leader_id() == leader.id for member in self.members)

        eventually(is_leader, f"member {leader.name} to lead")

    def write_everything(self, leader, clients_by_member):
        print(f"{self.describe(leader)} leads:")
        for member, clients in clients_by_member.items():
            writes = Writes(member, clients, self.members, self.expected)
            for kind in Writes.KINDS:
                if kind == "zookeeper" and not member.zookeeper_url:
                    continue
                with self.step(f"  {kind} through {self.describe(member)}"):
                    self.lead(leader)
                    getattr(writes, kind)()
                    self.check_members_apply(self.members)
        with self.step("  locks and recipes in php-fpm"):
            self.use_hosts()
        with self.step("  a member of the other version joins and leaves"):
            self.lead(leader)
            self.join_and_leave(leader)
        with self.step("  nothing is lost, and the hashes agree"):
            self.verify()

    def use_hosts(self):
        for writer in self.writers:
            writer.check_progress()
        for host in self.hosts:
            key = f"/data/{next(NUMBERS)}/locked"
            require(host.request("lock", key) == 1, f"{host.name} did not read its own write")
            self.expected.update({key: "1", f"{key}/gone": None})
            require(host.request("recipes", key) == 1, f"{host.name} did not complete its job")

    def join_and_leave(self, leader):
        guest = Member(f"guest{next(NUMBERS)}")
        added = change_members(leader, "add", peerURLs=[guest.peer_url], isLearner=True)["member"]["ID"]
        guest.start(self.old if leader.build is self.new else self.new, [*self.members, guest], state="existing")
        change_members(leader, "promote", ID=added)
        guest.wait_until_serving()
        require(any((guest.server.dir / "snapshot").iterdir()), "the member joined without a snapshot")
        self.compare([*self.members, guest])
        change_members(leader, "remove", ID=added)
        guest.server.kill()

    def check_members_apply(self, members):
        for member in members:
            key = f"/data/applied/{next(NUMBERS)}"
            member.server.v3("kv/put", key=b64(key), value=b64("1"))
            self.expected[key] = "1"

    def verify(self):
        for writer in self.writers:
            writer.check_progress()
        self.compare(self.members)
        wait_for_instances(self.members, "web", len(self.registered))
        expected = dict(self.expected)
        # PHP decodes the values, which loses their white space.
        decoded = {key: value and json.dumps(json.loads(value)) for key, value in expected.items()}
        for host in self.hosts:
            eventually(lambda host=host: self.holds(host.name, mirror_of(host), decoded), f"the mirror of {host.name}")
            eventually(lambda host=host: bool(host.request("alive")), f"PHP on {host.name} to see its agent")

    def compare(self, members):
        self.check_members_apply(members)
        expected = dict(self.expected)
        for member in members:
            self.holds(f"member {member.name}", keys_of(member), expected)
        with contextlib.ExitStack() as paused:
            for writer in self.writers:
                paused.enter_context(writer.turn)
            # The members apply an entry at different moments, so one difference is not yet a fault.
            eventually(lambda: self.agree(members), "the members to agree")

    def agree(self, members):
        found = {member.name: self.digest(member.server) for member in members}
        require(all(digest == found["a"] for digest in found.values()), f"the members differ: {found}")
        return True

    def digest(self, server):
        hashed = server.v3("maintenance/hashkv")
        digest = [hashed["header"]["revision"], hashed["hash"], hashed.get("compact_revision")]
        cfgctl = [self.new.build / "cfgctl", "--endpoints", server.socket, "--timeout=60", "--json"]
        digest += [self.new.run(*cfgctl, rules, "list").stdout for rules in ("schema", "retention")]
        digest.append(sorted(lease["ID"] for lease in server.v3("lease/leases").get("leases", [])))
        digest += [server.v3("auth/user/list").get("users"), server.v3("auth/role/list").get("roles")]
        digest.append(server.v3("maintenance/hash")["hash"])
        return digest

    @staticmethod
    def holds(who, found, expected):
        wrong = [f"{key} is {found.get(key)}, not {want}" for key, want in expected.items() if found.get(key) != want]
        require(not wrong, f"{who} has lost {len(wrong)} acknowledged writes: {wrong[:5]}")
        return True


def keys_of(member):
    pairs = member.server.v3("kv/range", key=b64("/data/"), range_end=b64("/data0"))["kvs"]
    return {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv.get("value", "")).decode() for kv in pairs}


def mirror_of(host):
    return {key: json.dumps(value) for key, value in host.request("all", "/data/").items()}


@pytest.fixture
def old_build():
    return release.build()


@pytest.mark.long
@pytest.mark.timeout(func_only=True)
def test_a_rolling_upgrade_loses_nothing(world, old_build):
    Upgrade(Workspace(world, old_build), Workspace(world)).run()


@pytest.mark.long
def test_a_sleeping_job_keeps_its_lock_once_its_agent_and_extension_are_upgraded(world, old_build):
    host = world.host("store", build=old_build).start()
    sleeping, checking = Job(world, host).lock("a", ttl=10), Job(world, host).lock("b")
    host.build = world.build
    host.restart()
    assert checking("$b->isHeld()")
    upgraded = Job(world, host).lock("d", ttl=10)
    host.restart()
    host.call("lease/grant", {"TTL": 12})
    eventually(lambda: leases(host) == 3, "the leases that nobody renews to expire")
    assert locks_held(host) == 3
    assert sleeping("$a->isHeld()")
    assert checking("$b->isHeld()") and upgraded("$d->isHeld()")


@pytest.mark.long
def test_old_and_new_programs_share_their_locks(world, old_build):
    MixedLocks(world, old_build).run()


@pytest.mark.long
def test_a_restore_is_refused_while_a_member_of_the_last_release_runs(world, old_build):
    a, old = (world.host(name, build=old_build).start() for name in ("a", "old"))
    add_member(create(a), old)
    a.build = world.build
    backup = a.restart().ctl("backup", "create").strip()
    said = a.try_ctl("backup", "restore", backup, "--yes").stderr
    assert f"do not answer: {old.name}" in said and "stop the other members" in said
    eventually(lambda: a.ctl("put", "/n", "1") and old.ctl("put", "/n", "2"))


@pytest.mark.long
@pytest.mark.parametrize("old_part", ["member", "cfgctl"])
def test_the_status_keeps_its_verdict_between_the_versions(world, old_build, old_part):
    site = Site(world, build=old_build if old_part == "member" else world.build).linked()
    site.host.build = old_build if old_part == "cfgctl" else world.build
    site.write("../ini/cfgstore.ini", f"extension={old_build}/cfgstore.so\ncfgstore.timeout=60\ncfgstore.autostart=0\n")
    site.write("artisan", WORKER)
    request = fpm.send(site.pool(build=old_build).address, site.write("held.php", HELD_PAGE))
    eventually((site.dir / "held").exists)
    worker = start(site, "php artisan queue:work")
    until_current(site.host)

    write = "put", f"/{ENV}/env/HOST", '"db2"', "--wait"
    site.host.ctl(*write[:-1])
    assert worker.wait(PATIENCE_SECS) == 0
    until_found(site.host, "old_values", "worker_left")
    if old_part == "member":
        waited = site.host.try_ctl(*write, "--wait-timeout=3")
        assert waited.returncode == 8 and "a request" in waited.stderr, waited.stderr
    (site.dir / "held").unlink()
    fpm.receive(request)
    site.host.ctl(*write, f"--wait-timeout={PATIENCE_SECS}")
    until_found(site.host, "worker_left")
    start(site, "php artisan queue:work")
    until_current(site.host)


@pytest.mark.long
def test_a_loaded_extension_of_the_last_release_is_waited_for_and_outlasts_an_outage(world, old_build):
    site = Site(world).linked()
    site.write("../ini/cfgstore.ini", f"extension={old_build}/cfgstore.so\ncfgstore.timeout=60\ncfgstore.autostart=0\n")
    site.write("artisan", WORKER)
    pool = site.pool(build=old_build)
    assert pool.respond(site.page)[1] == URL

    request = fpm.send(pool.address, site.write("held.php", HELD_PAGE))
    eventually((site.dir / "held").exists)
    assert site.host.try_ctl("env", "set", ENV, "DB_PASSWORD=second", "--wait", "--wait-timeout=1").returncode == 8
    assert "a request" in until_found(site.host, "old_values")
    (site.dir / "held").unlink()
    fpm.receive(request)
    until_current(site.host)

    site.host.kill()
    assert pool.respond(site.page)[1] == "db1/second"
    site.host.start()
    worker = start(site, "php artisan queue:work")
    site.set("DB_PASSWORD=third")
    assert worker.wait(PATIENCE_SECS) == 0
    assert pool.respond(site.page)[1] == "db1/third"

    switch_off(site.host)
    assert site.pool(build=old_build).respond(site.page)[1] == "db1/third"
