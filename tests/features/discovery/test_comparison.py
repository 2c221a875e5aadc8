"""Sends the same generated calls to Consul and to cfgstore, and compares the answers.

After each write it also compares all keys, or all instances and checks. CFGSTORE_SEEDS=5-9 chooses other seeds.
"""

import json
import os
import re
from urllib.parse import quote

import harness
from features.discovery import foreign
from features.discovery.calls import Call, Generator, put
from features.discovery.differences import without_differences

CALLS_PER_SEED = 100
HEADERS = "X-Consul-Index", "X-Consul-KnownLeader", "X-Consul-LastContact"
# Patroni looks for these words. Nothing else of an error's text is compared.
ERRORS_THAT_CLIENTS_READ = "invalid session", "Invalid Session TTL"
UNKNOWN_SESSION = "00000000-1111-2222-3333-444444444444"


class Side:
    """One server, with the meaning of its indexes and session ids."""

    def __init__(self, host):
        self.host, self.sessions, self.indexes, self.steps, self.seen = host, [], {}, {}, {}

    def fill(self, text):
        def value(match):
            kind, name = match.groups()
            if kind == "session":
                return (self.sessions[int(name):] or [UNKNOWN_SESSION])[0]
            # Index 1 is older than any key.
            history = [1, 1, *self.indexes.get(name, [])]
            return str(history[-1 if kind == "index" else -2])

        return re.sub(r"\$(\w+):([^$]*)\$", value, text)

    def send(self, call):
        path, _, query = self.fill(call.path).partition("?")
        body = self.fill(call.body.decode(errors="surrogateescape")).encode(errors="surrogateescape")
        return self.host.http(call.method, f"/v1/{quote(path, '/+:')}?{query}".rstrip("?"), body)

    def ask(self, call, step):
        """Returns the answer in a form that is equal for equal behaviour."""
        response = self.send(call)
        answer = {"status": response.status}
        if call.method == "GET" and response.status in (200, 404):
            answer["headers"] = [name for name in HEADERS if name in response.headers]
        if response.status not in (200, 409):
            return answer | {"error": [text for text in ERRORS_THAT_CLIENTS_READ if response.text.startswith(text)]}
        if "raw" in call.path.partition("?")[2].split("&") or not response.body:
            return answer | {"bytes": response.body}
        if call.path == "session/create":
            self.sessions.append(response.json()["ID"])
        text = response.text
        for number, id in enumerate(self.sessions):
            text = text.replace(id, f"session {number}")
        body = json.loads(text)
        if call.method == "GET" and call.path.endswith("?recurse"):
            for entry in body:
                if entry["ModifyIndex"] not in self.indexes.setdefault(entry["Key"], []):
                    self.indexes[entry["Key"]].append(entry["ModifyIndex"])
        if call.path.startswith(("kv/", "txn", "session/")):
            self.name_indexes(body, step)
        if call.path.startswith(("session/list", "session/node")):
            body.sort(key=lambda session: session["ID"])
        if response.status == 409:
            body["Errors"] = [error["OpIndex"] for error in body["Errors"]]
        if call.path == "catalog/services":
            body = {name: sorted(tags) for name, tags in body.items()}
        if "X-Consul-Index" in response.headers and not call.path.startswith("agent/"):
            self.check_index(call, response.index, body)
        return answer | {"body": body}

    def name_indexes(self, value, step):
        """Replaces each index with the step that first showed it."""
        for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else []:
            self.name_indexes(item, step)
        if isinstance(value, dict) and "ModifyIndex" in value:
            for field in "CreateIndex", "ModifyIndex":
                value[field] = value[field] and self.steps.setdefault(value[field], f"step {step}")

    def check_index(self, call, index, body):
        """Clients ignore an answer whose index has not grown, and spin on index 0."""
        if not isinstance(self.host, foreign.RealConsul):
            last_index, last_body = self.seen.get(call.path, (0, None))
            is_right = index > last_index or (index == last_index > 0 and body == last_body)
            assert is_right, f"{call}: index {last_index} had {last_body}, and then {index} had {body}"
            self.seen[call.path] = index, json.loads(json.dumps(body))

    def clear(self):
        self.send(Call("DELETE", "kv/?recurse"))
        for id in self.sessions:
            self.send(put(f"session/destroy/{id}"))
        for id in self.send(Call("GET", "agent/services")).json():
            self.send(put(f"agent/service/deregister/{id}"))


def mismatches(expected, found, path=""):
    if isinstance(expected, dict) and isinstance(found, dict):
        for name in expected | found:
            yield from mismatches(expected.get(name, "<absent>"), found.get(name, "<absent>"), f"{path}.{name}")
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for position, item in enumerate(expected):
            yield from mismatches(item, found[position], f"{path}[{position}]")
    elif expected != found or type(expected) is not type(found):
        yield f"  {path}: Consul has {expected!r}, cfgstore {found!r}"


class Comparison(harness.Case):
    def test_the_answers_are_those_of_consul(self):
        seeds = range(204 if harness.LONG else 2)
        if chosen := os.environ.get("CFGSTORE_SEEDS"):
            seeds = range(int(chosen.split("-")[0]), int(chosen.split("-")[-1]) + 1)
        consul = foreign.RealConsul(self.world)
        if foreign.USES_REAL_CONSUL:
            own = foreign.RealConsul(self.world).ready()
        else:
            own = foreign.agent(self.world, self.world.cluster(1))
        hosts = consul.ready(), own
        for seed in seeds:
            self.sides, self.history = [Side(host) for host in hosts], []
            with self.subTest(seed=seed):
                self.run_seed(Generator(seed))
            for side in self.sides:
                side.clear()

    def run_seed(self, generator):
        for step in range(CALLS_PER_SEED):
            call = generator.next()
            self.same(call, step)
            if call.method != "GET":
                self.history.append(f"{step}: {call}")
                about_keys = [f"kv/{generator.folder}?recurse"]
                about_services = ["agent/services", "agent/checks", "health/state/any"]
                for path in about_services if call.path.startswith("agent/") else about_keys:
                    self.same(Call("GET", path), step)

    def same(self, call, step):
        def check():
            answers = (without_differences(call, side.ask(call, step)) for side in self.sides)
            if found := list(mismatches(*answers)):
                self.fail("\n".join([f"step {step}: {call}", *found, "after these writes:", *self.history]))

        # Both agents may show a change a moment later in these reads.
        if call.method == "GET" and re.match(r"health/|catalog/|.*\bstale", call.path):
            harness.eventually(check, secs=harness.PATIENCE_SECS / 10)
        else:
            check()
