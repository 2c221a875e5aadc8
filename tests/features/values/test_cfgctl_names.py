"""What a name means to cfgctl's reads and writes, and the keys that hide a field."""

import json

import harness

DB = "/app.v2/db"


def test_a_write_of_a_field_keeps_its_document(store):
    revision = store.write("put", DB, '{"host":"a","port":1,"old":0}', "--ttl=1h")
    store.refused(4, "put", f"{DB}.port", "2", "--if-absent")
    store.refused(4, "put", f"{DB}.port", "2", f"--if-revision={revision + 1}")
    store.refused(2, "put", f"{DB}.port", "2", "--ttl=1h")
    store.refused(2, "put", f"{DB}.port", "2", "--format=raw")
    store.refused(2, "put", f"{DB}.port", "{broken")
    assert "an integer" in store.refused(2, "put", f"{DB}.port", "high")
    store.write("put", f"{DB}.port", "2", f"--if-revision={revision}", "--wait")
    store.write("del", f"{DB}.old", "--strict")
    store.refused(1, "del", f"{DB}.old", "--strict")
    (store.dir / "new").write_text('"b"')
    env = store.host.env(EDITOR="cp new", TMPDIR=store.dir)
    harness.run(harness.BUILD / "cfgctl", "--timeout=60", "edit", f"{DB}.host", env=env, cwd=store.dir)
    found = json.loads(store.ctl("--json", "get", DB))
    assert found["value"] == {"host": "b", "port": 2} and found["lease"] and store.keys("/app.v2/") == [DB]


def test_a_proposal_of_a_field_changes_its_document(store):
    store.write("put", DB, '{"host":"a","port":1}')
    store.refused(2, "put", f"{DB}.new", "1", "--propose", "--comment=x")
    for command in ["put", f"{DB}.host", "b"], ["del", f"{DB}.port"]:
        store.ctl("change", "publish", store.write(*command, "--propose", "--comment=x"))
    assert store.get(DB) == {"host": "b"} and store.keys("/app.v2/") == [DB]


def test_the_first_layer_that_has_the_value_decides(store):
    store.write("put", "/base/db.host", '"base"')
    store.write("put", "/base/db.pool", '{"min":1,"max":2}')
    store.write("put", "/prod/db", '{"host":"prod","pool":{"max":3}}')
    layers = "--layers=/prod/,/base/"
    assert store.get("db.host", layers) == store.get("db.host", layers, "--merge") == "prod"
    assert store.get("db.pool.min", layers) == 1
    explained = store.ctl("get", "db.pool", layers, "--merge", "--explain")
    assert explained == "db.pool.min\t/base/\t1\ndb.pool.max\t/prod/\t3"


def test_get_reveals_a_variable_as_env_get_does(store):
    store.ctl("env", "create", "shop/prod")
    store.ctl("env", "create", "shop/base")
    store.ctl("env", "set", "shop/base", "DB_PASSWORD=base")
    store.ctl("env", "set", "shop/prod", "DB_PASSWORD=first", "HOST=db1", "ADDRESS=${HOST}:1")
    before = store.write("put", "/other", "1")
    store.ctl("env", "set", "shop/prod", "DB_PASSWORD=second")
    secret = "/shop/prod/env/DB_PASSWORD"
    assert [store.get(secret), store.get(secret, f"--rev={before}")] == ["second", "first"]
    assert store.get("env/DB_PASSWORD", "--layers=/shop/prod/,/shop/base/", "--merge") == "second"
    assert store.ctl("get", "/shop/prod/env/ADDRESS", "--raw") == "db1:1"
    for member in f"{secret}.$sealed", "/shop/prod/env/ADDRESS.$template":
        store.refused(1, "get", member)

    store.host.enable_auth({"reader": {"/shop/": "read"}})
    reader = "--user=reader:reader-password"
    assert store.get("/shop/prod/env/ADDRESS", reader) == "db1:1"
    assert store.refused(5, "get", secret, reader) == store.refused(5, "env", "get", "shop/prod", "DB_PASSWORD", reader)


def test_flags_and_variables_with_dots_never_touch_each_other(store):
    store.ctl("flag", "init", "/shop/flags/a", "--on")
    first = store.ctl("get", "/shop/flags/a")
    for name in "a.state", "a.v2":
        store.ctl("flag", "init", f"/shop/flags/{name}", "--on")
        store.ctl("flag", "disable", f"/shop/flags/{name}")
    store.ctl("del", "/shop/flags/a.v2")
    assert store.ctl("get", "/shop/flags/a") == first
    assert store.keys("/shop/flags/") == ["/shop/flags/a", "/shop/flags/a.state"]

    store.ctl("env", "create", "shop")
    store.ctl("env", "set", "shop", "x=1", "app=${x}", "app.name=2", "DB_PASSWORD=3", "DB_PASSWORD.old=4")
    good = store.write("put", "/shop/env/app.mode", '"5"')
    store.ctl("env", "set", "shop", "app.name=6")
    store.ctl("rollback", "/shop/env/app.name", f"--to={good}")
    store.ctl("env", "unset", "shop", "DB_PASSWORD.old")
    names = "app", "app.name", "app.mode", "DB_PASSWORD"
    assert [store.ctl("env", "get", "shop", name) for name in names] == ["1", "2", "5", "3"]
    assert hiding_keys(store) == []


def hiding_keys(store, *options):
    report = json.loads(store.host.try_ctl(*options, "doctor", "--json", cwd=store.dir).stdout)
    return [finding for finding in report["findings"] if "a field of" in finding["message"]]


def test_doctor_names_each_key_that_hides_a_field_with_a_command_that_folds_it_in(store):
    odd = "it's $(touch x) `b`\n"
    document = {"host": "a", "note": "", "pool": {"min": 1}, odd: 0}
    for key in DB, "-x":
        store.raw(key, json.dumps(document))
    hiding = {"host": '"b"', "note": "not JSON", "pool": '{"min":2}', "pool.min": "3", odd: "1"}
    for path, value in hiding.items():
        store.raw(f"{DB}.{path}", value)
    store.raw("-x.host", "1.10")
    store.raw(f"{DB}.bak", "1")

    findings = hiding_keys(store)
    assert len(findings) == len(hiding) + 1
    for finding in findings:
        harness.run("bash", "-c", *finding["commands"], cwd=store.dir)
    assert store.get(DB) == {"host": "b", "note": "not JSON", "pool": {"min": 3}, odd: 1}
    assert store.ctl("get", "--", "-x.host") == "1.10"
    assert store.keys(DB) == [DB, f"{DB}.bak"] and hiding_keys(store) == []
    store.refused(1, "set", "--fold", f"{DB}.bak")


def test_folding_exposes_no_secret_and_loses_no_value(store):
    keyring = "--keyring=keys"
    store.ctl(keyring, "keys", "new", f"--pattern={DB}.password", "--pattern=/vault")
    store.write(keyring, "put", f"{DB}.password", '"Pa55"')
    store.raw(DB, '{"password":null,"port":1}')
    store.raw(f"{DB}.port", '"high"')
    store.write(keyring, "put", "/vault", '{"pin":1}')
    store.raw("/vault.pin", "2")
    store.ctl("schema", "bind", DB, "-", stdin='{"properties":{"port":{"type":"integer"}}}')

    assert [finding["level"] for finding in hiding_keys(store)] == ["warning", "warning", "unexamined"]
    password, _, pin = hiding_keys(store, keyring)
    assert "commands" not in password and "patterns" in password["remedy"]
    store.refused(10, keyring, "set", "--fold", f"{DB}.password")
    store.refused(2, "set", "--fold", f"{DB}.port")
    assert store.get(f"{DB}.port") == "high"
    harness.run("bash", "-c", *pin["commands"], cwd=store.dir)
    assert store.get(keyring, "/vault") == {"pin": 2} and "$sealed" in store.get("/vault")
