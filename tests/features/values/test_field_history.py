"""The history, diff, blame and rollback of a field, in cfgctl, PHP and Python."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

DB = "/app.v2/db"
HOST = f"{DB}.host"


def history(store, *arguments):
    changes = map(json.loads, store.ctl("--json", "history", *arguments).splitlines())
    return [(change["revision"], change["change"]) for change in changes]


def test_the_history_has_only_the_changes_of_the_field(store):
    created = store.write("put", DB, '{"host":"a","port":1}')
    changed = store.write("set", HOST, "b")
    store.write("put", DB, '{ "port": 2, "host": "b" }')
    removed = store.write("unset", HOST)
    added = store.write("set", HOST, "c")
    store.write("set", f"{DB}.port", "3")

    assert history(store, HOST) == [(added, "put"), (removed, "delete"), (changed, "put"), (created, "put")]
    assert history(store, HOST, "-n1") == history(store, HOST, f"--since={added}") == [(added, "put")]
    assert history(store, HOST, "--author=nobody") == []
    assert "no field" in store.refused(1, "history", f"{DB}.other")
    expected = [["db.host", "c", None], ["db.host", None, "b"], ["db.host", "b", "a"], ["db.host", "a", None]]
    assert store.php("array_map(fn ($e) => [$e->key, $e->value, $e->previous], $c->history('db.host'))") == expected
    assert store.python("[e.revision for e in c.history('db.host', limit=2)]") == [added, removed]

    assert '"a" → "c"' in store.refused(1, "diff", HOST, created)
    assert store.ctl("diff", HOST, added) == ""
    assert store.php(f"array_map(fn ($d) => [$d->before, $d->after], $c->diff('db.host', {created}))") == [["a", "c"]]
    assert store.ctl("blame", HOST).startswith(f"{added} ")
    assert store.php("$c->blame('db.host')[0]->change->revision") == added
    store.refused(1, "blame", f"{DB}.other")

    deleted = store.write("del", DB)
    assert history(store, HOST)[:2] == [(deleted, "delete"), (added, "put")]


@pytest.mark.parametrize("client", ["cfgctl", "strict", "php", "python"])
def test_a_rollback_changes_only_the_field(store, client):
    def roll_back(name, revision):
        if client == "php":
            store.php(f"$c->rollback('{name}', {revision})")
        elif client == "python":
            store.python(f"c.rollback('{name}', {revision})")
        else:
            store.ctl("rollback", f"/app.v2/{name}", f"--to={revision}", *["--strict"] * (client == "strict"))

    good = store.write("put", DB, '{"host":"a","port":1,"ini":{"x.y":1}}')
    store.write("put", DB, '{"host":"b","port":2,"ini":{},"new":1}')
    for name in "db.host", "db.host", "db.new", "db.ini.x.y":
        roll_back(name, good)
    assert store.get(DB) == {"host": "a", "port": 2, "ini": {"x.y": 1}}
    store.write("del", DB)
    roll_back("db.host", good)
    assert store.get(DB) == {"host": "a"} and store.keys("/app.v2/") == [DB]


def test_concurrent_rollbacks_of_other_fields_all_succeed(store):
    fields = {f"f{number}": 0 for number in range(6)}
    good = store.write("put", DB, json.dumps(fields))
    store.write("put", DB, "{}")
    with ThreadPoolExecutor(len(fields)) as pool:
        list(pool.map(lambda name: store.ctl("rollback", f"{DB}.{name}", f"--to={good}"), fields))
    assert store.get(DB) == fields


def test_a_rollback_obeys_the_schema_protection_and_permissions_of_the_document(store):
    bad = store.write("put", DB, '{"host":1}')
    good = store.write("put", DB, '{"host":"a"}', "--yes")
    store.write("put", DB, '{"host":"b","port":2}')
    store.ctl("schema", "bind", DB, "-", stdin='{"properties":{"host":{"type":"string"}}}')
    for mode in [], ["--dry-run"]:
        assert "schema" in store.refused(2, "rollback", HOST, f"--to={bad}", *mode)
    assert '"b" → "a"' in store.refused(1, "rollback", HOST, f"--to={good}", "--dry-run")
    assert store.php(f"$c->previewRollback('db.host', {good})[0]->after") == "a"

    store.host.enable_auth({"reader": {"/app.v2/": "read"}, "dots": {f"{DB}.": "readwrite"}})
    root, reader, dots = (f"--user={name}:{name}-password" for name in ("root", "reader", "dots"))
    assert len(history(store, HOST, reader)) == 3
    store.refused(5, "rollback", HOST, f"--to={good}", reader)
    store.refused(5, "rollback", HOST, f"--to={good}", dots)
    store.ctl("protect", "set", "/app.v2/", "--approvals=0", root)
    store.refused(9, "rollback", HOST, f"--to={good}", root)
    number = store.write("rollback", HOST, f"--to={good}", "--propose", "--comment=Back", root)
    assert store.get(HOST, root) == "b"
    store.ctl("change", "publish", number, root)
    assert store.get(DB, root) == {"host": "a", "port": 2}


def test_a_field_of_a_secret_needs_the_keyring_and_is_not_printed(store):
    keyring = "--keyring=keys"
    plain = store.write("put", DB, '{"host":"Pa55-0"}')
    store.ctl(keyring, "keys", "new", f"--pattern={DB}")
    good = store.write(keyring, "put", DB, '{"host":"Pa55-1","port":1}')
    store.write(keyring, "put", DB, '{"host":"Pa55-1","port":2}')
    store.write(keyring, "set", HOST, "Pa55-2")
    for command in ["history", HOST], ["blame", HOST], ["diff", HOST, good], ["rollback", HOST, f"--to={good}"]:
        assert "keyring" in store.refused(10, *command)
        for style in [], ["--json"]:
            done = store.host.try_ctl(keyring, *command, *style, cwd=store.dir)
            assert done.returncode in (0, 1) and done.stdout and "Pa55" not in done.stdout + done.stderr, done
    assert store.get(keyring, DB) == {"host": "Pa55-1", "port": 2} and "$sealed" in store.get(DB)
    assert len(history(store, HOST, keyring)) == 4

    body = f"try {{ $c->rollback('db', {plain}); }} catch (Exception $e) {{ return $e::class; }}"
    assert store.php(f"(function () use ($c) {{ {body} }})()").endswith("SealedException")
    assert "$sealed" in store.get(DB)


def test_a_name_with_two_histories_is_refused_and_its_cures_work(store):
    store.raw(DB, '{"host":"a"}')
    store.raw(HOST, '"b"')
    store.raw(f"{DB}.bak", "1")
    with_key = store.write("put", "/other", "1")
    store.write("del", HOST)
    store.write("del", f"{DB}.bak")
    for command in ["history", HOST], ["blame", HOST], ["diff", HOST, 2], ["rollback", HOST, "--to=2"]:
        assert "both as a key and as a field" in store.refused(2, *command)
    assert len(history(store, DB)) == 1 and len(history(store, HOST, "--prefix")) == 2
    store.ctl("rollback", "--prefix", HOST, f"--to={with_key}", "--yes")
    # The document has never had this field, so the name is the deleted key.
    store.ctl("rollback", f"{DB}.bak", f"--to={with_key}")
    assert store.keys(DB) == [DB, f"{DB}.bak", HOST]


def test_a_rollback_that_cannot_be_exact_is_refused(store):
    short = store.write("put", DB, '{"list":[1]}')
    store.write("put", DB, '{"list":[1,2,3]}')
    assert "shape" in store.refused(2, "rollback", f"{DB}.list.1", f"--to={short}")
    store.ctl("redact", DB)
    assert "redacted" in store.refused(2, "rollback", f"{DB}.list", f"--to={short}")
    assert store.get(DB) == {"list": [1, 2, 3]}

    leased = store.write("put", "/sale", '{"off":1}', "--ttl=1h")
    assert "lease" in store.refused(10, "rollback", "/sale.off", f"--to={leased}")
    assert store.get("/sale") == {"off": 1}
