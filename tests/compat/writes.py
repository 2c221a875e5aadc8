"""Every kind of write, for the upgrade test. Each one checks its effect, and records the keys that must remain."""

import base64
import itertools
import json
import sys
import time

from compat.workspace import Receiver, b64, new_url
from compat.zookeeper import ZooKeeper
from harness import eventually

NUMBERS = itertools.count(1)
ADMINISTRATION = "alarm", "auth", "compaction", "notify", "retention", "role", "schema", "user"


def require(condition, what):
    if not condition:
        raise AssertionError(what)


class Writes:
    """Writes through one member, with the clients of one build. `expected` maps keys to values, or to None."""

    KINDS = (
        *("keys", "leases", "locks", "recipes", "compaction", "alarms", "schemas", "retention", "notifications"),
        *("membership", "rollback", "expiring", "services"),
        *("users", "logins", "queues", "zookeeper", "drafts", "change_sets", "releases", "sticky"),
        *("set_times", "periods", "amendments", "environments", "redaction", "kill_switches", "invitations"),
        "reveals",
    )

    def __init__(self, member, clients, members, expected):
        self.member, self.clients, self.members, self.expected = member, clients, members, expected
        self.v3, self.number = member.server.v3, next(NUMBERS)
        self.name, self.prefix = f"n{self.number}", f"/data/{self.number}/"

    def cfgctl(self, *arguments, **options):
        program = self.clients.build / "cfgctl"
        # Once the store has an environment, its port lets no anonymous client administer it.
        address = self.member.server.socket if arguments[0] in ADMINISTRATION else self.member.client_url
        return self.clients.run(program, "--endpoints", address, "--timeout=60", *arguments, **options)

    def python(self, code):
        opening = "import cfgstore, sys; c = cfgstore.open(sys.argv[1], call_timeout=60); name = sys.argv[2]\n"
        self.clients.run(sys.executable, "-c", opening + code, self.member.client_url, self.name)

    def put(self, name, value, **fields):
        response = self.v3("kv/put", key=b64(self.prefix + name), value=b64(value), **fields)
        self.expected[self.prefix + name] = value
        return int(response["header"]["revision"])

    def every_member_refuses(self, name, value, reason):
        for member in self.members:
            eventually(member.server.serves, f"member {member.name} to serve")
            status, body = member.server.http("/v3/kv/put", json.dumps({"key": b64(name), "value": b64(value)}))
            require(status != 200 and reason in body, f"member {member.name} responded with {status}: {body}")

    def keys(self):
        for name in ("kept", "deleted", "range/a", "range/b", "moved"):
            self.put(name, "1")
        self.cfgctl("put", self.prefix + "kept", 2, "--comment", "changed")
        self.cfgctl("del", self.prefix + "deleted", "--comment", "removed")
        self.v3("kv/deleterange", key=b64(self.prefix + "range/"), range_end=b64(self.prefix + "range0"))
        source, target = b64(self.prefix + "moved"), b64(self.prefix + "target")
        move = [{"request_delete_range": {"key": source}}, {"request_put": {"key": target, "value": b64("3")}}]
        for is_first in (True, False):
            done = self.v3("kv/txn", compare=[{"key": source, "target": "VALUE", "value": b64("1")}], success=move)
            require(done.get("succeeded", False) == is_first, f"the transaction returned {done}")
        values = {"kept": "2", "target": "3", **dict.fromkeys(("deleted", "range/a", "range/b", "moved"))}
        self.expected.update({self.prefix + name: value for name, value in values.items()})

    def leases(self):
        kept, revoked, expiring = (self.v3("lease/grant", TTL=ttl)["ID"] for ttl in (86400, 86400, 1))
        self.put("leased", "1", lease=kept)
        self.cfgctl("lease", "keep-alive", f"{int(kept):x}", "--once")
        self.put("revoked", "1", lease=revoked)
        self.v3("lease/revoke", ID=revoked)
        self.expected[self.prefix + "revoked"] = None
        eventually(lambda: {"ID": expiring} not in self.v3("lease/leases")["leases"], "a lease to expire")

    def locks(self):
        self.cfgctl("lock", self.name, "--ttl", 60, "--", "true")
        lease = self.v3("lease/grant", TTL=600)["ID"]
        self.v3("lock/unlock", key=self.v3("lock/lock", name=b64(f"/lock/{self.name}"), lease=lease)["key"])
        leader = self.v3("election/campaign", name=b64(f"/election/{self.name}"), lease=lease)["leader"]
        self.v3("election/proclaim", leader=leader, value=b64("1"))
        self.v3("election/resign", leader=leader)
        self.v3("lease/revoke", ID=lease)

    def recipes(self):
        self.python(
            "c.read_lock(name, ttl=60, wait=60).release()\n"
            "c.write_lock(name, ttl=60, wait=60).release()\n"
            "c.semaphore(name, 2, ttl=60, wait=60).release()\n"
            "c.double_barrier(name, 1, ttl=60).leave()\n"
            "with c.leader_latch(name, 'me', ttl=60) as latch: assert latch.await_leadership(wait=60)\n"
        )

    def queues(self):
        self.python(
            "c.put_job(name, 1); c.put_job(name, 2)\n"
            "c.take_job(name, ttl=60, wait=60).complete()\n"
            "assert c.count_jobs(name) == 1\n"
        )

    def compaction(self):
        revision = self.put("compacted", "1")
        self.cfgctl("compaction", revision)
        status, body = self.member.server.http("/v3/kv/range", json.dumps({"key": b64("x"), "revision": revision - 1}))
        require(status != 200 and b"compacted" in body, f"a compacted revision gave {status}: {body}")

    def alarms(self):
        self.v3("maintenance/alarm", action="ACTIVATE", memberID=str(self.member.id), alarm="NOSPACE")
        self.every_member_refuses(self.prefix + "alarmed", "1", b"space")
        self.cfgctl("alarm", "disarm")
        self.put("disarmed", "1")

    def schemas(self):
        (self.clients.directory / "schema.json").write_text('{"type": "integer"}')
        for name in ("bound", "unbound"):
            self.cfgctl("schema", "bind", self.prefix + name, "schema.json")
        self.cfgctl("schema", "unbind", self.prefix + "unbound")
        self.every_member_refuses(self.prefix + "bound", "true", b"schema")
        self.put("bound", "1")
        self.put("unbound", "true")

    def retention(self):
        for name in ("short/", "removed/"):
            self.cfgctl("retention", "set", self.prefix + name, "--count", 2, "--max-age", "30d")
        self.cfgctl("retention", "remove", self.prefix + "removed/")
        for value in "1234":
            self.put("short/key", value)

    def notifications(self):
        world = self.clients.world
        receivers = {f"{self.name}-taken": Receiver(world, 200), f"{self.name}-refused": Receiver(world, 503)}
        for name, receiver in receivers.items():
            self.cfgctl("notify", "set", name, "--prefix", self.prefix + "told", "--webhook", receiver.url)
        self.put("told", "1")
        eventually(lambda: all(receiver.requests for receiver in receivers.values()), "the notifications")
        eventually(lambda: self.cfgctl("notify", "dead-letters", f"{self.name}-refused").stdout, "a dead letter")
        self.cfgctl("notify", "retry", f"{self.name}-refused", "--forget")
        for name in receivers:
            self.cfgctl("notify", "remove", name)

    def membership(self):
        added = change_members(self.member, "add", peerURLs=[new_url()], isLearner=True)["member"]["ID"]
        change_members(self.member, "update", ID=added, peerURLs=[new_url()])
        change_members(self.member, "remove", ID=added)

    def rollback(self):
        revision = self.put("undo/changed", "1")
        self.put("undo/changed", "2")
        self.put("undo/added", "1")
        self.cfgctl("rollback", "--prefix", self.prefix + "undo/", "--to", revision, "--comment", "undo")
        self.expected.update({self.prefix + "undo/changed": "1", self.prefix + "undo/added": None})

    def expiring(self):
        for name, ttl in (("lasting", 86400), ("shortened", 86400), ("kept", 2), ("shortened", 2)):
            self.cfgctl("put", self.prefix + name, 1, "--ttl", ttl)
            if name == "kept":
                self.put(name, "2")
        eventually(lambda: "kvs" not in self.v3("kv/range", key=b64(self.prefix + "shortened")), "a key to expire")
        self.expected.update({self.prefix + "lasting": "1", self.prefix + "shortened": None})

    def services(self):
        cfgctl = self.member.server.cfgctl
        for instance in ("kept", "removed"):
            cfgctl("service", "register", self.name, "--id", instance + self.name, "--ttl", "1h")
            cfgctl("service", "heartbeat", instance + self.name)
        wait_for_instances(self.members, self.name, 2)
        cfgctl("service", "deregister", "removed" + self.name)
        wait_for_instances(self.members, self.name, 1)

    def users(self):
        for name in (self.name, f"{self.name}-removed"):
            self.cfgctl("role", "add", name)
            self.cfgctl("role", "grant-permission", name, "readwrite", self.prefix, "--prefix")
            self.cfgctl("user", "add", f"{name}:first")
            self.cfgctl("user", "grant-role", name, name)
        self.v3("auth/user/changepw", name=self.name, password="example")
        self.v3("auth/role/revoke", role=name, key=b64(self.prefix), range_end=b64(self.prefix[:-1] + "0"))
        self.v3("auth/user/revoke", name=name, role=name)
        self.v3("auth/user/delete", name=name)
        self.v3("auth/role/delete", role=name)

    def logins(self):
        if "root" not in self.v3("auth/user/list").get("users", []):
            self.cfgctl("user", "add", "root:example")
            self.cfgctl("user", "grant-role", "root", "root")
        self.cfgctl("auth", "enable")
        self.cfgctl("--user", f"{self.name}:example", "put", self.prefix + "own", 1)
        refused = self.cfgctl("--user", f"{self.name}:example", "put", "/data/foreign", 1, check=False)
        self.cfgctl("--user", "root:example", "auth", "disable")
        require(refused.returncode == 5, f"a write without permission gave {refused}")
        self.expected.update({self.prefix + "own": "1", "/data/foreign": None})

    def zookeeper(self):
        client, node = ZooKeeper.session(self.member.zookeeper_url), f"/{self.name}"
        client.create(node, "1")
        client.set(node, "2")
        client.delete(client.create(f"{node}/item-", "1", mode=2))
        client.create(f"{node}/ephemeral", "1", mode=1)
        client.call(7, client.text(node) + client.acl([(29, "world", "anyone")]) + bytes(4))
        client.call(-11, b"")
        self.expected.update({f"/data/zk{node}": "2", f"/data/zk{node}/ephemeral": None})

    def drafts(self):
        schema = {"$schema": "http://json-schema.org/draft-04/schema#", "type": "integer"}
        (self.clients.directory / "draft.json").write_text(json.dumps(schema))
        self.cfgctl("schema", "bind", self.prefix + "draft", "draft.json")
        self.every_member_refuses(self.prefix + "draft", "1.0", b"must be an integer")
        self.put("draft", "1")

    def change_sets(self):
        key = self.prefix + "protected/key"
        self.v3("protection/set", rule={"prefix": b64(self.prefix + "protected/")})
        self.every_member_refuses(key, "1", b"protected")
        entries = [{"key": b64(key), "value": b64("2")}]
        proposed = self.v3("changesets/propose", description="upgraded", apply={"entries": entries})
        self.v3("changesets/publish", id=proposed["change_set"]["id"])
        self.expected[key] = "2"

    def releases(self, step="10%"):
        key = f"{self.prefix}released-{step}"
        entries = [{"key": b64(key), "value": b64("2")}]
        number = self.v3("changesets/propose", description="upgraded", apply={"entries": entries})["change_set"]["id"]
        self.v3("releases/start", id=number, plan={"steps": [step], "manual": True})
        self.every_member_refuses(key, "1", b"frozen")
        self.v3("releases/advance", id=number, step=1)
        self.expected[key] = "2"

    def sticky(self):
        self.releases("users:10%")

    def set_times(self):
        key = f"{self.prefix}timed"
        entries = [{"key": b64(key), "value": b64("2")}]
        number = self.v3("changesets/propose", description="upgraded", apply={"entries": entries})["change_set"]["id"]
        self.v3("changesets/schedule", id=number, schedule={"at_unix_ms": int(time.time() + 10) * 1000})
        eventually(lambda: self.v3("changesets/get", id=number)["change_set"].get("state") == "PUBLISHED", "its time")
        self.expected[key] = "2"

    def periods(self):
        key, start_ms = f"{self.prefix}sale", int(time.time() + 10) * 1000
        entries = [{"key": b64(key), "value": b64("2")}]
        number = self.v3("changesets/propose", description="upgraded", apply={"entries": entries})["change_set"]["id"]
        self.v3("changesets/setperiod", id=number, period={"start_unix_ms": start_ms, "end_unix_ms": start_ms + 1})
        self.v3("changesets/publish", id=number)
        eventually(lambda: not self.v3("changesets/get", id=number)["change_set"].get("awaits_end"), "its end")
        self.expected[key] = None

    def amendments(self):
        key, start_ms = f"{self.prefix}offer", int(time.time() + 3600) * 1000
        entries = [{"key": b64(key), "value": b64("2")}]
        number = self.v3("changesets/propose", description="upgraded", apply={"entries": entries})["change_set"]["id"]
        self.v3("changesets/setperiod", id=number, period={"start_unix_ms": start_ms, "end_unix_ms": start_ms + 1})
        self.v3("changesets/publish", id=number)
        self.expected[key] = "2"
        amendment = self.v3("changesets/amend", id=number, end_unix_ms=start_ms)["change_set"]
        self.v3("changesets/revert", id=amendment["id"])
        self.expected[key] = None

    def environments(self):
        variables = [{"name": "DB_PASSWORD", "template": "example"}]
        self.v3("environments/write", environment=self.name, create=True, variables=variables)
        self.every_member_refuses(f"/{self.name}/env/DB_PASSWORD", '"plain"', b"is a secret")

    def kill_switches(self):
        prefix, flag = f"{self.prefix}guarded/", '{"state":"ENABLED","variants":{"on":true}}'
        self.put("guarded/flags/a", flag)
        self.v3("protection/set", rule={"prefix": b64(prefix), "kill_switch_role": "root"})
        self.v3("changesets/killflag", key=b64(f"{prefix}flags/a"))
        # The member that gets the call computes the value, and one of version 0.6.0 only disables the flag.
        (stored,) = self.v3("kv/range", key=b64(f"{prefix}flags/a"))["kvs"]
        off = base64.b64decode(stored["value"]).decode()
        require(off == flag.replace("ENABLED", "DISABLED") or "cfgstore-off" in off, f"the flag is still on: {off}")
        self.expected[f"{prefix}flags/a"] = off

    def invitations(self):
        root, user = ("--user", "root:example"), f"{self.name}-invited"
        self.put("invited", "1")
        self.cfgctl("auth", "enable")
        try:
            created = self.cfgctl(*root, "invite", "create", user, self.prefix, "--url=https://config.example.com")
            secret = created.stdout.decode().strip().split("=")[1]
            self.v3("invitations/accept", secret=secret, password="invited-example")
            self.cfgctl("--user", f"{user}:invited-example", "get", self.prefix + "invited")
        finally:
            self.cfgctl(*root, "auth", "disable")

    def reveals(self):
        variables = [{"name": "DB_PASSWORD", "template": "example"}]
        self.v3("environments/write", environment=self.name, create=True, variables=variables)
        # Without authentication, only a member's socket reveals a secret.
        cfgctl = self.clients.build / "cfgctl", "--endpoints", self.member.server.socket, "--timeout=60"
        revealed = self.clients.run(*cfgctl, "env", "get", self.name, "DB_PASSWORD").stdout
        require(revealed == b"example\n", "the secret is revealed")

    def redaction(self):
        for value in "12":
            self.put("leaked", value)
        self.v3("history/redact", key=b64(self.prefix + "leaked"))


def wait_for_instances(members, service, count):
    keys = {"key": b64(f"/services/{service}/"), "range_end": b64(f"/services/{service}0")}

    def all_agree():
        return all(len(member.server.v3("kv/range", **keys).get("kvs", [])) == count for member in members)

    eventually(all_agree, f"{count} instances of {service}")


def change_members(member, action, **request):
    """Members refuse a change until a majority responds, and a promotion until the learner has caught up."""
    return eventually(lambda: member.server.v3(f"cluster/member/{action}", **request), f"member {action}")
