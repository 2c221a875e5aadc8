"""After each of many random writes and faults, the watches of every language reach what get() returns."""

import base64
import json
import random
import shutil

import harness
import pytest
from conformance.servers import Servers
from conformance.test_cases import Process, languages  # noqa: F401

STEPS = 120 if harness.LONG else 24
NAMES = {"db.host": "get_path", "limits/": "tree"}


def encode(text):
    return base64.b64encode(text.encode()).decode()


class Watcher:
    def __init__(self, language, servers, name):
        self.process, self.name = Process(language, servers), name
        self.value = None
        self.call("open", servers.near, "/shop/", "60", "0")
        self.call("watch_value", name)

    def call(self, *words):
        self.process.send(list(words))
        status, _, result = self.process.result().partition("\t")
        if status == "error" and result.lower().replace("_", "").startswith("notfound"):
            return "missing"
        assert status == "ok", f"{words}: {result}"
        return json.loads(result)

    def reach(self, expected):
        """The expected value of a missing name is "missing", and any other is in a list."""
        while self.value != expected:
            reported = self.call("next_value", "50")
            assert reported not in (None, self.value), f"{self.name} stays at {self.value}, and not {expected}"
            self.value = reported
        read = self.call(NAMES[self.name], self.name)
        assert (read if read == "missing" else [read]) == expected


class Story:
    """A member, an agent, and the keys that they must have."""

    def __init__(self, world, seed):
        self.chance, self.backup = random.Random(seed), world.dir / "backup.db"
        self.servers = Servers(world, "embedded", has_far_host=False, prefixes=[])
        self.member = self.servers.agent
        self.agent = world.agent(self.member.socket)
        self.servers.near = self.agent.socket
        self.keys = {}

    def write(self):
        number = self.chance.randrange(1_000_000)
        key, value = self.chance.choice([("db", {"host": number}), ("db.host", number), ("limits/a", number)])
        # Unlike cfgctl, etcd's protocol writes a key that hides a field.
        self.member.call("kv/put", {"key": encode(f"/shop/{key}"), "value": encode(json.dumps(value))})
        self.keys[key] = value

    def delete(self):
        key = self.chance.choice(["db", "db.host", "limits/a"])
        self.member.call("kv/deleterange", {"key": encode(f"/shop/{key}")})
        self.keys.pop(key, None)

    def compact(self):
        self.write()
        revision = self.member.call("kv/put", {"key": "eA=="})["header"]["revision"]
        self.member.call("kv/compaction", {"revision": revision})

    def restart_agent(self):
        self.chance.choice([self.agent.stop, self.agent.kill])()
        self.chance.choice([self.write, self.compact])()
        self.agent.start()

    def restart_member(self):
        self.member.restart()
        self.write()

    def save(self):
        self.write()
        self.member.ctl("snapshot", "save", self.backup)
        self.saved_keys = dict(self.keys)

    def restore(self):
        self.member.remove()
        shutil.rmtree(self.member.dir)
        harness.run(harness.BUILD / "cfgctl", "snapshot", "restore", self.backup, "--data-dir", self.member.dir)
        self.member.start()
        self.keys = dict(self.saved_keys)

    def steps(self):
        faults = [self.compact, self.restart_agent, self.restart_member]
        steps = faults + self.chance.choices([self.write, self.delete, *faults], [12, 6, 2, 1, 1], k=STEPS - 5)
        self.chance.shuffle(steps)
        steps.insert(STEPS // 6, self.save)
        steps.insert(2 * STEPS // 3, self.restore)
        return steps

    def expected(self, name):
        if name == "limits/":
            return [{"a": self.keys["limits/a"]} if "limits/a" in self.keys else {}]
        if "db.host" in self.keys:
            return [self.keys["db.host"]]
        return [self.keys["db"]["host"]] if "db" in self.keys else "missing"


@pytest.mark.parametrize("seed", range(10 if harness.LONG else 1))
def test_watches_reach_the_value_of_get(languages, world, seed):  # noqa: F811
    story = Story(world, seed)
    real = [language for language in languages if not language.is_fake]
    watchers = [Watcher(language, story.servers, name) for language in real for name in NAMES]
    for step in story.steps():
        step()
        for watcher in watchers:
            watcher.reach(story.expected(watcher.name))
