"""Generates calls of Consul's API from a seed.

Two servers have different indexes and session ids, so a call names them by placeholders: `$index:KEY$` is the key's
present ModifyIndex, `$older:KEY$` an earlier one, and `$session:N$` the id of the Nth session.
"""

import base64
import json
import random
from dataclasses import dataclass

from features.discovery.foreign import NODE

KEYS = ["a", "ab", "a/", "a/b", "a/b/c", "a/d/", "b", "b c+d", "é"]
PREFIXES = ["", "a", "a/", "a/b", "a/b/", "b", "none"]
VALUES = [b"", b"1", b"2", b'{"a": 1.10}', b"\0\xff\n"]
FLAGS = [0, 0, 1, 2**64 - 1]
SERVICES = ["web", "db", "my_app.v2"]
IDS = ["web", "db", "i1", "i2", "pg/a"]
TAGS = ["v1", "v2", "eu.west"]
STATES = ["passing", "warning", "critical"]
WRITING_VERBS = ["set", "cas", "lock", "unlock"]
TXN_VERBS = [*WRITING_VERBS, "set", "get", "get-tree", "check-index", "check-session"]
TXN_VERBS += ["check-not-exists", "delete", "delete-tree", "delete-cas"]


@dataclass
class Call:
    method: str
    path: str
    body: bytes = b""

    def __str__(self):
        return f"{self.method} /v1/{self.path} {repr(self.body)[2:-1]}"


def put(path, fields=None):
    return Call("PUT", path, b"" if fields is None else json.dumps(fields, ensure_ascii=False).encode())


def deletes(operation, key):
    if operation["Verb"] == "delete-tree":
        return key.startswith(operation["Key"])
    return operation["Verb"].startswith("delete") and key == operation["Key"]


class Generator:
    """Its keys start with `folder`, because Consul's lock-delay of a key outlives the key."""

    def __init__(self, seed):
        self.random, self.folder, self.sessions = random.Random(seed), f"seed{seed}/", 0
        self.pick, self.registered, self.planned = self.random.choice, {}, []
        weights = {
            self.put_key: 6, self.delete_key: 2, self.read_keys: 4, self.transaction: 5, self.use_session: 3,
            self.register: 3, self.change_instance: 4, self.read_services: 6, self.mistake: 1,
        }
        self.kinds = [kind for kind, weight in weights.items() for _ in range(weight)]

    def next(self):
        if self.planned:
            return self.planned.pop()
        return self.pick(self.kinds)() if self.sessions >= 2 else self.create_session()

    def some(self, **fields):
        return {name: value for name, value in fields.items() if self.random.random() < 0.5}

    def query(self, *choices):
        """Takes one of each list of parameters."""
        return "?" + "&".join(filter(None, map(self.pick, choices)))

    def key(self, names=KEYS):
        return self.folder + self.pick(names)

    def index(self, key):
        return self.pick(["0", f"$index:{key}$", f"$index:{key}$", f"$older:{key}$"])

    def session(self):
        return f"$session:{max(0, self.sessions - self.pick([1, 1, 2, 2, 3]))}$"

    def put_key(self):
        key = self.key()
        conditions = ["", "", f"cas={self.index(key)}", f"acquire={self.session()}", f"release={self.session()}"]
        query = self.query(conditions, ["", f"flags={self.pick(FLAGS)}"])
        return Call("PUT", f"kv/{key}{query}", self.pick(VALUES))

    def delete_key(self):
        key = self.key()
        return Call("DELETE", "kv/" + self.pick([key, f"{key}?cas={self.index(key)}", f"{self.key(PREFIXES)}?recurse"]))

    def read_keys(self):
        mode = ["", "consistent", "stale"]
        if self.random.random() < 0.5:
            return Call("GET", f"kv/{self.key()}{self.query(['', 'raw'], mode)}")
        lists = ["recurse", "recurse=false", "keys", "keys&separator=/", "keys&separator=b"]
        return Call("GET", f"kv/{self.key(PREFIXES)}{self.query(lists, mode)}")

    def operation(self):
        verb = self.pick(TXN_VERBS)
        key = self.key(PREFIXES if verb.endswith("-tree") else KEYS)
        fields = {"Verb": verb, "Key": key}
        if verb in WRITING_VERBS:
            fields |= self.some(Value=base64.b64encode(self.pick(VALUES)).decode(), Flags=self.pick(FLAGS))
        if verb in ("cas", "check-index", "delete-cas"):
            fields["Index"] = f"<{self.index(key)}>"
        if verb in ("lock", "unlock", "check-session"):
            fields["Session"] = self.session()
        return fields

    def transaction(self):
        operations = []
        for _ in range(self.pick([1, 1, 2, 2, 3, 5])):
            new = self.operation()
            # In cfgstore, a key that is deleted and written in one transaction keeps its CreateIndex.
            if new["Verb"] not in WRITING_VERBS or not any(deletes(old, new["Key"]) for old in operations):
                operations.append(new)
        call = put("txn", [{"KV": fields} for fields in operations])
        # An index is a number.
        call.body = call.body.replace(b'"<', b"").replace(b'>"', b"")
        return call

    def create_session(self):
        """No TTL and no lock-delay ends during a seed, so no answer depends on the time."""
        self.sessions += 1
        fields = self.some(Name="worker", TTL=self.pick(["1h", "3600.0s"]), Behavior=self.pick(["release", "delete"]))
        fields |= self.some(Node=NODE, Checks=self.pick([[], ["serfHealth"]]))
        return put("session/create", fields | {"LockDelay": self.pick(["0s", "0s", 0, "60s", 60])})

    def use_session(self):
        if self.random.random() < 0.25:
            return self.create_session()
        session = self.session()
        reads = [Call("GET", f"session/{path}") for path in (f"info/{session}", "list", f"node/{NODE}", "node/none")]
        return self.pick([*reads, put(f"session/renew/{session}"), *2 * [put(f"session/destroy/{session}")]])

    def check(self):
        return {"TTL": "1h"} | self.some(Status=self.pick(STATES), Notes="a note")

    def register(self):
        fields = {"Name": self.pick(SERVICES)}
        fields |= self.some(ID=self.pick(IDS), Tags=self.random.sample(TAGS, self.pick([0, 1, 2])))
        id = fields.get("ID", fields["Name"])
        # A check that Consul keeps has the old name and tags, so these change only when the checks are replaced.
        replaces = self.random.random() < 0.5
        if replaces:
            self.registered[id] = fields
        fields = self.registered.setdefault(id, fields) | self.some(
            Port=self.pick([80, 65535]), Address=self.pick(["127.0.0.1", "127.0.0.2", "::1"]),
            EnableTagOverride=self.pick([False, True]),
            Meta=self.pick([{}, {"zone": "a"}]), Weights={"Passing": self.pick([1, 10]), "Warning": self.pick([0, 1])},
        )
        checks = [{}, {"Check": None}, {"Check": self.check()}, {"Check": self.check()}]
        fields |= self.pick([*checks, {"Checks": [self.check(), self.check()]}])
        fields = {self.pick([name, name.lower()]): value for name, value in fields.items()}
        if not replaces:
            return put("agent/service/register", fields)
        # Consul would end the maintenance with the other checks.
        self.planned.append(put("agent/service/register?replace-existing-checks=true", fields))
        return put(f"agent/service/maintenance/{id}?enable=false")

    def change_instance(self):
        id = self.pick([*self.registered, self.pick(IDS)])
        check = self.pick([f"service:{id}", f"service:{id}", f"service:{id}:1", f"service:{id}:2", f"extra-{id}"])
        return self.pick([
            put(f"agent/service/deregister/{id}"),
            put(f"agent/service/maintenance/{id}?enable={self.pick(['true&reason=upgrade', 'false'])}"),
            put("agent/check/register", {"Name": f"extra-{id}", "ServiceID": id} | self.check()),
            put(f"agent/check/deregister/{check}"),
            put(f"agent/check/update/{check}", {"Status": self.pick(STATES)} | self.some(Output="some output")),
            *(put(f"agent/check/{verb}/{check}{self.query(['', 'note=why'])}") for verb in ("pass", "warn", "fail")),
        ])

    def read_services(self):
        name, node = self.pick([*SERVICES, "WEB", "none"]), self.pick([NODE, NODE, "none"])
        tags, place = ["", "", "tag=v1", "tag=V2", "tag=v1&tag=eu.west"], ["", "dc=dc1", "stale"]
        return Call("GET", self.pick([
            *3 * [f"health/service/{name}{self.query(['', 'passing', 'passing=false'], tags, place)}"],
            f"health/checks/{name}", f"health/state/{self.pick([*STATES, 'any'])}", f"health/node/{node}",
            f"catalog/service/{name}{self.query(tags, place)}", "catalog/services", "catalog/nodes",
            f"catalog/node/{node}", "catalog/datacenters", "agent/services", "agent/checks",
            f"agent/service/{self.pick(IDS)}",
        ]))

    def mistake(self):
        key = f"kv/{self.key()}"
        return self.pick([
            Call("GET", f"{key}?stale&consistent"), Call("GET", f"{key}?index=x"), Call("GET", f"{key}?index=1&wait=5"),
            Call("GET", f"{key}?dc=none"), Call("GET", "kv/"), Call("POST", key), Call("GET", "nothing"),
            put("kv/"), put(f"{key}?cas=x"), put(f"{key}?flags=-1"), put(f"{key}?cas=0&acquire={self.session()}"),
            put(f"kv/{self.folder}/a"), Call("DELETE", "kv/"), Call("DELETE", f"{key}?recurse&cas=1"),
            put("txn", 65 * [{"KV": {"Verb": "get", "Key": "a"}}]), Call("PUT", "txn", b"{"),
            put("session/create", {"TTL": "1s"}), put("session/create", {"TTL": "25h"}),
            put("session/create", {"Behavior": "keep"}), put("session/create", {"Node": "none"}),
            put("session/renew/"), Call("GET", "session/create"), Call("GET", "health/service/"),
            Call("GET", "health/service/web?passing=maybe"), Call("GET", "catalog/services?dc=none"),
            Call("GET", "agent/service/deregister/web"), put("agent/service/maintenance/web"),
            put("agent/service/register", {"Port": 1}), put("agent/service/register", {"Name": "web", "Prot": 1}),
            put("agent/service/register", {"Name": "web", "Check": {"TTL": "1h", "Status": "fine"}}),
            put("agent/check/update/service:web", {"Status": "fine"}),
        ])
