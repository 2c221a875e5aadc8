"""The server keeps an environment usable, whichever client writes to it."""

import base64
import json
import random

import harness
import pytest
from compat.workspace import b64
from compat.zookeeper import ZooKeeper

ENV, FOLDER, PASSWORD = "shop/prod", "/shop/prod/env/", "correct-horse-4711"
ROOT_LOGIN = "root:root-password"


def declare(host, environment=ENV):
    host.ctl("env", "create", environment)
    variables = "HOST=db1", "NAME=Shop", f"DB_PASSWORD={PASSWORD}", "URL=${HOST}/${DB_PASSWORD}"
    host.ctl("env", "set", environment, *variables)
    return host


def value(host, name, environment=ENV):
    return host.ctl("env", "get", environment, name).removesuffix("\n")


def revision(host):
    return int(host.call("kv/range", {"key": b64("x")})["header"]["revision"])


def refusal(host, *arguments, **options):
    before = revision(host)
    done = host.try_ctl(*arguments, **options)
    assert done.returncode and revision(host) == before, done.stdout
    return done.stderr


@pytest.fixture(scope="module")
def shop(shared_world):
    zookeeper = f"http://127.0.0.1:{harness.free_port()}"
    # Only clients with a login reach an environment through a port.
    host = declare(shared_world.store(*harness.CONSUL, "--listen-zookeeper-urls", zookeeper, "--bcrypt-cost=4"))
    host.enable_auth()
    host.zookeeper = ZooKeeper.session(zookeeper, ROOT_LOGIN)
    with host.zookeeper.socket:
        yield host


def json_call(route, body):
    return lambda host, key, new: host.request("POST", f"/v3/{route}", body(b64(key), new and b64(new))).body.decode()


def operation(key, new):
    return {"request_put": {"key": key, "value": new}} if new else {"request_delete_range": {"key": key}}


def proposal(key, new):
    return {"apply": {"entries": [{"key": key, "value": new}]}} if new else {"deletions": [{"key": key}]}


def by_php(host, key, new):
    call = f"putBytes('{key}', base64_decode('{b64(new)}'))" if new else f"delete('{key}')"
    return host.php(f"try {{ (new Cfgstore\\Client())->{call}; }} catch (Exception $e) {{ echo $e->getMessage(); }}")


WRITERS = {
    "cfgctl": lambda host, key, new: host.try_ctl(
        *("put", key, "-", "--format=raw", "--yes") if new else ("del", key), stdin=new or ""
    ).stderr,
    "php": by_php,
    "nested": json_call("kv/txn", lambda *write: {"success": [{"request_txn": {"success": [operation(*write)]}}]}),
    "proposal": json_call("changesets/propose", lambda *write: {"description": "why", **proposal(*write)}),
    "consul": lambda host, key, new: host.http("PUT" if new else "DELETE", f"/v1/kv{key}?token={ROOT_LOGIN}", new).text,
}


@pytest.mark.parametrize("writer", WRITERS)
def test_each_client_is_refused_with_the_cause(shop, writer):
    before = shop.ctl("get", "--prefix", FOLDER)
    envelope = base64.b64decode(shop.call("kv/range", {"key": b64(FOLDER + "DB_PASSWORD")})["kvs"][0]["value"]).decode()
    for name, new, cause in [
        ("MY-NAME", '"x"', "not a valid name"),
        ("A/B", '"x"', "not a valid name"),
        ("HTTP_HOST", '"x"', "reserved"),
        ("ld_preload", '"x"', "reserved"),
        ("NAME", "3306", "JSON string"),
        ("NAME", '["x"]', "JSON string"),
        ("NAME", '"a\\u0000"', "zero byte"),
        ("NAME", '{"$template":"${HOTS}"}', "refers to HOTS"),
        ("NAME", '{"$template":"${HOST"}', "no valid reference"),
        ("HOST", '{"$template":"${HOST}"}', "cycle"),
        ("NAME", json.dumps({"$template": "${HOST}" * 33}), "32 references"),
        ("NAME", envelope, "encrypted for another variable"),
        ("DB_PASSWORD", envelope[:-6] + 'AAAA"}', "damaged"),
        ("DB_PASSWORD", json.dumps(PASSWORD), "is a secret"),
        ("MAIL_PASSWORD", json.dumps(PASSWORD), "looks like a secret"),
        ("NAME", None, "would delete it"),
        ("", None, "is an environment"),
    ]:
        said = WRITERS[writer](shop, FOLDER + name, new)
        assert cause in said and PASSWORD not in said, (name, new)
    assert shop.ctl("get", "--prefix", FOLDER) == before
    assert not [it for it in shop.dir.rglob("*") if it.is_file() and PASSWORD.encode() in it.read_bytes()]


def test_a_range_deletes_no_variable(shop):
    keys = {"key": b64("/"), "range_end": b64("0")}
    assert b"is an environment" in shop.request("POST", "/v3/kv/deleterange", keys).body
    shop.call("history/apply", keys)
    assert value(shop, "NAME") == "Shop"


def test_zookeeper_changes_no_variable(shop):
    client = shop.zookeeper
    client.create("/shop/prod/other", "1")
    for write in client.create, client.set, lambda path, _: client.delete(path):
        with pytest.raises(AssertionError, match=r"-102|-110"):
            write(FOLDER + "NAME", "x")
    with pytest.raises(AssertionError, match="-102"):
        client.create(FOLDER + "NEW", "x")
    assert value(shop, "NAME") == "Shop"


@pytest.mark.parametrize(("arguments", "cause"), [
    (("mv", FOLDER + "NAME", "/name"), "would delete it"),
    (("cp", "-r", "/shop/prod/", "/copy/"), "is an environment"),
    (("put", "/copy/env/", '{"$environment":1}'), "is an environment"),
    (("put", FOLDER + "NAME", '"x"', "--ttl", "60"), "lease"),
    (("rollback", "--prefix", FOLDER + "NAME", "--to", "1"), "would delete it"),
    (("env", "set", ENV, "DB_PASSWORD="), "would empty"),
    (("env", "unset", ENV, "HOST"), "URL refers to HOST"),
    (("env", "unset", ENV, "HOST", "NAME", "URL", "DB_PASSWORD"), "no variables"),
    (("env", "set", ENV, "A=" + "x" * 70_000, "B=${A}${A}"), "exceeds 131072"),
    (("env", "set", ENV, *(f"V{number}=" for number in range(999))), "1000 variables"),
    (("env", "set", "shop/prd", "A=1"), "did you mean shop/prod"),
    (("env", "set", ENV, "DB_PASSWORD"), "no value"),
    (("env", "set", ENV, "DB_PASSWORD", PASSWORD), "NAME=VALUE"),
    (("env", "set", ENV, "DB_PASWORD=x", "--strict"), "did you mean DB_PASSWORD"),
    (("env", "set", ENV, "APP_DEBUG=flase", "--strict"), "true or false"),
    (("env", "delete", ENV), "--yes"),
])
def test_a_mistake_changes_nothing(shop, arguments, cause):
    said = refusal(shop, *arguments)
    assert cause in said and PASSWORD not in said


def test_text_arrives_as_written(world):
    host = declare(world.store())
    for text in '{"a": [1]}', "a$$b\\n $HOST ${", " Grüße\n\n", "a${$}b", "a${Qx7z}", "007", "-", "@file":
        host.ctl("env", "set", ENV, "app.baseURL", "--secret", stdin=text + "\n")
        assert value(host, "app.baseURL") == text
    host.ctl("env", "set", ENV, "NAME=${HOST}", "--literal")
    host.ctl("put", FOLDER + "HOST", '"db2"')
    assert (value(host, "NAME"), value(host, "URL")) == ("${HOST}", f"db2/{PASSWORD}")


def test_only_a_declared_prefix_is_checked(world):
    host = declare(world.store())
    host.ctl("put", "/blog/env/HTTP_X", "1")
    assert "keys exist" in refusal(host, "env", "create", "blog")
    host.ctl("env", "allow", ENV, "HTTP_TIMEOUT")
    host.ctl("env", "set", ENV, "HTTP_TIMEOUT=5", "LD_SDK_KEY=x")
    host.ctl("put", "/shop/staging/size", "1")
    assert "HTTP_TIMEOUT" in host.ctl("env", "copy", ENV, "shop/staging", "--dry-run")
    host.ctl("env", "copy", ENV, "shop/staging", "--strict")
    assert value(host, "HTTP_TIMEOUT", "shop/staging") == "5"
    assert "in use" in refusal(host, "env", "allow", ENV, "HTTP_TIMEOUT", "--remove")
    before = revision(host)
    host.ctl("env", "delete", ENV, "--yes")
    host.ctl("put", FOLDER + "-", "1")
    host.ctl("del", FOLDER + "-")
    host.ctl("env", "create", ENV)
    host.ctl("rollback", FOLDER + "DB_PASSWORD", "--to", before)
    assert value(host, "DB_PASSWORD") == PASSWORD


def test_a_writer_learns_no_secret(world):
    host = declare(world.store("--bcrypt-cost", 4))
    host.enable_auth({"ci": {"/shop/": "readwrite"}, "blind": {FOLDER + "DB_PASSWORD": "write"}})
    ci = world.login("ci")
    for arguments in [
        ("env", "get", ENV, "URL"),
        ("env", "list", ENV, "--reveal"),
        ("env", "copy", ENV, "shop/staging", "--with-secrets"),
        ("env", "set", ENV, "NAME=${URL}"),
        ("put", FOLDER + "NAME", '{"$template":"${DB_PASSWORD}"}'),
        ("put", FOLDER + "NAME", '{"$template":"${DB_PASSWORD}"}', "--propose", "--comment", "why"),
    ]:
        assert "permission to reveal" in refusal(host, *ci, *arguments)
    guesses = {host.ctl(*ci, "env", "set", ENV, f"DB_PASSWORD={it}", "--dry-run") for it in (PASSWORD, "wrong")}
    assert len(guesses) == 1
    host.ctl(*ci, "env", "set", ENV, "URL=${DB_PASSWORD}@${HOST}")
    host.ctl(*world.login("blind"), "env", "set", ENV, "DB_PASSWORD", stdin="next\n")
    assert value(host, "URL") == "next@db1"
    host.ctl(*ci, "env", "set", ENV, "HOST=db2", "--secret")
    host.ctl(*ci, "env", "set", ENV, "DB_PASSWORD=x", "--plain")
    assert "permission to reveal" in refusal(host, *ci, "env", "set", ENV, "NAME=${DB_PASSWORD}")


def test_a_revocation_that_leaves_the_right_fails(world):
    host = declare(world.store("--bcrypt-cost", 4))
    host.enable_auth({"ci": {"/shop/": "readwrite"}})
    host.ctl("env", "grant", ENV, "--reveal-role", "ci")
    assert "did you mean shop/prod" in refusal(host, "env", "revoke", "shop/prdo", "--reveal", "ci")
    assert 'through the role "ci"' in host.try_ctl("env", "revoke", ENV, "--reveal", "ci").stderr
    host.ctl("env", "revoke", ENV, "--reveal-role", "ci")
    command = *world.login("ci"), "env", "import", ENV, "-", "--overwrite", "--strict"
    assert "does not replace secrets" in refusal(host, *command, stdin="DB_PASSWORD=next")


def test_a_chosen_secret_stays_one_in_staging_and_after_its_deletion(world):
    host = declare(world.store())
    host.ctl("env", "set", ENV, "PARTNER=a", "--secret")
    host.ctl("env", "unset", ENV, "PARTNER")
    assert "encrypted" in host.ctl("env", "set", ENV, "PARTNER=a")
    assert "encrypted" in host.ctl("env", "import", "shop/staging", "-", stdin="PARTNER=a")
    assert "plain" in host.ctl("env", "import", "blog/staging", "-", stdin="PARTNER=a")
    for options in ["GATE=typo", "--secret"], ["GATE=right"]:
        assert "encrypted" in host.ctl("env", "set", ENV, *options, "--propose", "--comment=why")


def test_an_import_without_the_permission_to_reveal_ignores_no_setting_silently(world):
    host, staging = world.store("--bcrypt-cost", 4), ("env", "import", "shop/staging", "-", "--strict")
    host.ctl(*staging, "--plain=MAPS_TOKEN", stdin="CACHE=a\nMAPS_TOKEN=a\nDB_PASSWORD=dummy")
    host.ctl("env", "import", ENV, "-", "--secret=CACHE,QUEUE", stdin="CACHE=a\nQUEUE=a")
    host.enable_auth({"ci": {"/shop/staging/": "readwrite"}})
    ci = *world.login("ci"), *staging
    host.ctl(*ci, stdin="CACHE=b\nQUEUE=b")
    host.ctl(*ci, stdin="CACHE=c\nDB_PASSWORD=dummy")
    assert value(host, "CACHE", "shop/staging") == "c"
    assert "may not reveal: QUEUE;" in refusal(host, *ci[:-1], stdin="QUEUE=c")
    assert "--plain MAPS_TOKEN" in refusal(host, *ci, stdin="MAPS_TOKEN=b")
    (defaults := world.dir / ".env").write_text("QUEUE=default")
    assert "only a default" in host.ctl(*ci[:-2], defaults, "--strict")
    host.ctl(*staging, "--plain=QUEUE", stdin="QUEUE=c")
    host.ctl(*ci, stdin="QUEUE=d")
    assert value(host, "QUEUE", "shop/staging") == "d"


def test_a_plain_placeholder_does_not_decide_for_the_real_password(world):
    host = declare(world.store())
    for dummy in "secret", "other":
        host.ctl("env", "set", ENV, f"MAIL_PASSWORD={dummy}", "SMS_LOGIN=", "--plain")
    host.ctl("rollback", "--prefix", FOLDER, "--to", revision(host) - 1)
    assert "plain" in host.ctl("env", "set", ENV, "MAIL_PASSWORD=secret")
    assert "looks like a secret" in refusal(host, "put", FOLDER + "MAIL_PASSWORD", json.dumps(PASSWORD))
    host.ctl("env", "import", "shop/staging", "-", "--secret=SMS_LOGIN", stdin="SMS_LOGIN=a")
    assert "encrypted" in host.ctl("env", "set", ENV, "SMS_LOGIN=b")
    assert "encrypted" in host.ctl("env", "set", ENV, "MAIL_PASSWORD", stdin=PASSWORD)


def test_a_rollback_to_before_an_environment_keeps_it(world):
    host = world.store()
    host.ctl("put", "/shop/prod/limit", 1)
    declare(host).ctl("put", "/shop/prod/limit", 2)
    host.ctl("rollback", "--prefix", "/shop/", "--to", 2)
    assert (host.ctl("get", "/shop/prod/limit"), value(host, "DB_PASSWORD")) == ("1\n", PASSWORD)


def test_the_environment_resolves_after_any_writes(world):
    host, chance, outcomes = declare(world.store()), random.Random(1), set()
    for _ in range(300):
        writes = [
            {"name": name, "secrecy": chance.randrange(3)}
            | chance.choice([{"delete": True}, {"template": "x"}, {"template": f"${{{chance.choice('ABCD')}}}"}])
            for name in chance.sample("ABCD", chance.randint(1, 2))
        ]
        past = chance.randint(1, revision(host))
        route, body = chance.choice([
            ("environments/write", {"environment": ENV, "variables": writes}),
            ("history/rollback", {"key": b64(FOLDER + writes[0]["name"]), "revision": past}),
        ])
        outcomes.add((route, host.request("POST", f"/v3/{route}", body).status))
        if chance.random() < 0.1:
            listed = json.loads(host.ctl("--json", "env", "list", ENV))["variables"]
            assert all(value(host, name) == "x" for name in listed if name in "ABCD")
    assert len(outcomes) == 4
