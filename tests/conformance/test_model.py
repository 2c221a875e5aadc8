"""Mixes all calls on keys, fields, dotted names and layers. After each, every way to read must agree with model.py."""

import copy
import json
import random

import harness
import pytest
from conformance import model
from conformance.model import MISSING, Refused
from conformance.servers import Servers
from conformance.test_cases import Process, languages  # noqa: F401

STEPS = 200 if harness.LONG else 50
LAYERS = ["prod/", "stage/", "base/"]
KEYS = ["db", "db", "db", "app", "db/port", "db/pool/size", "app/v"]
DOTTED = ["db.host", "db.port", "db.pool", "db.pool.size", "db.l", "db.l.0", "db.l.1", "db.a.b", "db.ids.7", "app.v"]
NAMES = sorted({*KEYS, *DOTTED})
WATCHED = ["db", "db.host", "db.pool", "db.pool.size", "db.a.b", "db/"]


def comparable(value):
    """PHP does not tell a list from an object with the same indexes."""
    if model.is_document(value):
        return {name: comparable(member) for name, member in model.members(value).items()}
    return value


class Program:
    """An interpreter, and the model of its client."""

    def __init__(self, language, servers, root, layers, client):
        self.process, self.client, self.layer = Process(language, servers), client, layers[0]
        self.call("open", f"{servers.world.dir}/fake" if language.is_fake else servers.near, root, 60, 0)
        self.call("layers", json.dumps(client.merges), *layers)

    def attempt(self, *words):
        """Returns the result, or the refusal."""
        self.process.send(list(map(str, words)))
        status, _, result = self.process.result().partition("\t")
        if status == "ok":
            return json.loads(result)
        assert status == "error", f"{words}: {status}"
        kind, _, message = result.split("\t", 2)
        return Refused(kind.replace("_", "").lower(), message)

    def call(self, *words):
        """Returns the result, or MISSING."""
        result = self.attempt(*words)
        if isinstance(result, Refused):
            assert result.args[0] == "notfound", f"{words}: {result}"
            return MISSING
        return result


class Story:
    """One program reads the layers and writes the first. Each later layer has a writer of its own."""

    def __init__(self, language, servers, layer_count, merges, seed):
        self.chance, self.language, self.log = random.Random(seed), language, []
        names = LAYERS[:layer_count]
        self.keys = {name: {} for name in names}
        self.revisions, self.expiring, self.past, self.newest = {}, set(), {}, 0
        self.were_expiring = set()
        root = f"/{language.name}/"
        self.reader = Program(language, servers, root, names, model.Client(list(self.keys.values()), merges))
        self.writers = [Program(language, servers, root, [name], model.Client([self.keys[name]])) for name in names[1:]]
        self.reported = dict.fromkeys(WATCHED, "nothing yet")
        for name in WATCHED:
            self.reader.call("watch_value", name)

    def value(self, name):
        number = self.chance.randrange(10**6)
        choices = {
            "host": [f"h{number}"],
            "port": [number, number, None],
            "pool": [{"size": number}, {"size": number, "max": 1}, {"max": number}, {}, number],
            "l": [[number], [number, 1], []],
            "a.b": [number],
            "a": [{"b": -number}, {}],
        }
        if name in ("db", "app") and self.chance.random() < (0.9 if name == "db" else 0.3):
            chosen = self.chance.sample(sorted(choices), self.chance.randrange(5))
            return {member: self.chance.choice(choices[member]) for member in chosen}
        return self.chance.choice(choices.get(name.removeprefix("db."), [number]))

    def name(self):
        return self.chance.choice(KEYS + DOTTED)

    def condition(self, program, name):
        """Returns a revision for a condition, where 0 means absent, and whether that holds."""
        present = self.revisions.get((program.layer, program.client.own_key(name)), 0)
        revision = self.chance.choice([present, present, present, 0, 1])
        return revision, revision == present if revision else program.client.own(name) is MISSING

    def write(self, program):
        call = self.chance.choices(["put", "set", "delete", "remove", "put_text", "put_ttl"], [8, 6, 3, 2, 2, 1])[0]
        name = self.name()
        value = MISSING if call in ("delete", "remove") else self.value(name)
        words = [call, name, *([] if value is MISSING else [json.dumps(value)]), *([3600] if call == "put_ttl" else [])]
        holds = True
        if call != "put_text" and self.chance.random() < 0.3:
            revision, holds = self.condition(program, name)
            words.append(revision)
        self.commit(program, words, [(call, name, value)], holds)

    def transaction(self, program):
        steps, writes, holds = [], [], True
        for name in self.chance.sample(NAMES, self.chance.randrange(3)):
            if self.chance.random() < 0.3 and self.language.name != "c":
                step, is_true = f"if_exists {name}", program.client.own(name) is not MISSING
            else:
                revision, is_true = self.condition(program, name)
                step = f"if_revision {name} {revision}" if revision else f"if_absent {name}"
            steps.append(step)
            holds = holds and is_true
        for name in self.chance.sample(NAMES, self.chance.randint(1, 3)):
            value = self.chance.choice([MISSING, self.value(name), self.value(name)])
            steps.append(f"delete {name}" if value is MISSING else f"put {name} {json.dumps(value)}")
            writes.append(("delete" if value is MISSING else "put", name, value))
        self.commit(program, ["txn", *steps], writes, holds)

    def commit(self, program, words, writes, holds):
        self.log.append(f"{program.layer} {' | '.join(map(str, words))}")
        result = program.attempt(*words)
        try:
            if not holds:
                raise Refused("Conflict")
            changed = program.client.write(writes)
        except Refused as refusal:
            assert isinstance(result, Refused) and result.args[0] == refusal.args[0].lower(), (result, refusal)
            return
        assert not isinstance(result, Refused), result

        for call, name, _ in writes:
            if program.client.field(name) is None and call != "set":
                self.expiring.discard((program.layer, name))
            if call == "put_ttl":
                self.expiring.add((program.layer, name))
                self.were_expiring.add((program.layer, name))
        self.record(program, changed)
        for _, name, value in writes:
            if len(writes) == 1 and isinstance(value, int | str):
                assert program.client.get(name) == value, "the write has succeeded without its effect"

    def rollback(self, program):
        """Restores a key, or a field of the first level. The table has the names with several histories."""
        name = self.chance.choice(["db", "app", "db.host", "db.port", "db.l"])
        key, _, member = name.partition(".")
        past = {revision: keys[program.layer] for revision, keys in self.past.items()}
        now = self.keys[program.layer]
        if not past or (program.layer, key) in self.were_expiring:
            return
        revision = self.chance.choice(sorted(past))
        restored = past[revision].get(key, MISSING)
        if member:
            if not isinstance(now.get(key), dict) or any(name in keys for keys in past.values()):
                return
            restored = model.edited(now[key], [member], model.at(restored, [member]))
        self.log.append(f"{program.layer} rollback {name} {revision}, when it had {past[revision]}")
        result = program.attempt("rollback", name, revision, "")
        is_same = restored == now.get(key, MISSING)
        # A name that has never existed is refused.
        assert is_same or not isinstance(result, Refused), result
        self.record(program, {key: restored})

    def record(self, program, changed):
        """Takes over the new values, and the one revision that they must have."""
        keys, newest = self.keys[program.layer], self.newest
        for key, value in changed.items():
            old = keys.pop(key, MISSING)
            self.revisions.pop((program.layer, key), None)
            if value is MISSING:
                self.expiring.discard((program.layer, key))
                continue
            keys[key] = value
            revision = self.revisions[program.layer, key] = program.call("revision_of", key)
            assert value == old or (revision > newest and self.newest in (newest, revision))
            self.newest = max(self.newest, revision)
        if self.newest > newest:
            self.past[self.newest] = copy.deepcopy(self.keys)

    def check_reads(self):
        reader, client = self.reader, self.reader.client
        for name in NAMES:
            value = client.get(name)
            assert comparable(reader.call("get", name)) == comparable(value), f"get {name}"
            assert reader.call("has", name) == (value is not MISSING), f"has {name}"
            text = reader.call("get_text", name)
            assert (text if text is MISSING else json.loads(text)) == value, f"get_text {name}"
            own = client.own(name)
            entry = own if own is MISSING else [own, self.revisions[reader.layer, client.own_key(name)]]
            assert comparable(reader.call("entry", name)) == comparable(entry), f"entry {name}"
        assert comparable(reader.call("all", "")) == comparable(client.all())
        assert comparable(reader.call("tree", "")) == comparable(client.tree())
        for key in self.keys[reader.layer]:
            assert (reader.call("ttl", key) is not None) == ((reader.layer, key) in self.expiring), f"ttl {key}"

    def check_watches(self):
        for name, reported in self.reported.items():
            expected = comparable(self.watched_value(name))
            news = self.reader.call("next_value", 0 if expected == reported else 50, name)
            if news is not None:
                self.reported[name] = news if news is MISSING else comparable(news[0])
            assert self.reported[name] == expected, f"the watch of {name}"

    def watched_value(self, name):
        if not name.endswith("/"):
            return self.reader.client.get(name)
        below = [
            {key.removeprefix(name): value for key, value in layer.items() if key.startswith(name)}
            for layer in self.keys.values()
        ]
        return model.Client(below, self.reader.client.merges).tree()

    def run(self):
        rollbacks = 1 if self.language.name in ("php", "python") else 0
        for _ in range(STEPS):
            program = self.chance.choice([self.reader, self.reader, *self.writers])
            self.chance.choices([self.write, self.transaction, self.rollback], [7, 2, rollbacks])[0](program)
            self.check_reads()
            self.check_watches()


@pytest.mark.parametrize("seed", range(5 if harness.LONG else 1))
@pytest.mark.parametrize("layering", ["single", "layers", "merged"])
@pytest.mark.parametrize("name", ["php", "fake", "python", "c"])
def test_every_read_agrees_with_the_model(languages, world, name, layering, seed):  # noqa: F811
    language = next(language for language in languages if language.name == name)
    servers = Servers(world, "embedded", has_far_host=False, prefixes=[])
    layer_count = 1 if layering == "single" else len(LAYERS)
    story = Story(language, servers, layer_count, layering == "merged", f"{name} {layering} {seed}")
    try:
        story.run()
    except AssertionError as error:
        error.add_note("\n".join(["The last steps:", *story.log[-5:], f"The model has: {story.keys}"]))
        raise
