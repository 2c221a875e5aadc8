"""Writes fields on each route that they can take: at a member, and in the client for etcd, a keyring or a proposal."""

import json
import re
import sys

import harness
import pytest
from compat.workspace import b64

CLIENT = """
    $c = new Cfgstore\\Client(prefix: '/shop/');
    function attempt($call) {
        try { $call(); return 'ok'; }
        catch (Cfgstore\\Exception\\ExceptionInterface $error) { return (new ReflectionClass($error))->getShortName(); }
    }
"""
SEALED = '{"$sealed":"v1.a.b.c"}'


def evaluate(host, expression, *settings):
    return json.loads(host.php(f"{CLIENT} echo json_encode({expression});", *settings))


def raw_put(host, key, value):
    host.call("kv/put", {"key": b64(key), "value": b64(value)})


def start(world, server):
    """Returns a host whose server is a member or etcd, once it takes writes."""
    host = world.store() if server == "member" else world.agent(world.etcd())
    harness.eventually(lambda: host.try_ctl("put", "/ready", "1").returncode == 0)
    return host


def calls(host):
    """Returns the number of calls for keys that the host has served."""
    metrics = host.request("GET", "/metrics").body.decode()
    counts = re.findall(r'^grpc_server_started_total\{.*\.(?:KV|Names|ExpiringKeys)".*\} (\d+)$', metrics, re.MULTILINE)
    return sum(map(int, counts))


@pytest.fixture
def keyring(world):
    path = world.dir / "keyring.json"
    harness.run(harness.BUILD / "cfgctl", "--keyring", path, "keys", "new", "--pattern", "/shop/secret*")
    return f"cfgstore.keyring={path}"


def test_a_write_of_a_field_is_one_call(world):
    store = world.store()
    store.ctl("put", "/shop/db", '{"host":"a","port":1}')
    before = calls(store)
    store.php(CLIENT + "$c->put('db.host', 'b'); $c->set('db.user', 'c'); $c->delete('db.port');")
    assert calls(store) - before == 3
    assert evaluate(store, "$c->get('db')") == {"host": "b", "user": "c"}


def test_writers_on_all_members_lose_no_field(world):
    cluster = world.cluster(3)
    cluster[0].ctl("put", "/shop/db", "{}")
    hosts = [*cluster, world.agent(cluster)] * 5
    code = CLIENT + "foreach (range(1, 5) as $round) $c->set('db.writer%d', $round);"
    writers = [world.spawn(*host.php_command(code % number), env=host.env()) for number, host in enumerate(hosts)]
    assert [writer.wait(harness.PATIENCE_SECS) for writer in writers] == [0] * 20
    assert json.loads(cluster[0].ctl("get", "/shop/db")) == {f"writer{number}": 5 for number in range(20)}


def test_a_member_with_an_old_state_hides_no_field_and_refuses_nothing(world):
    follower, _, leader = sorted(world.cluster(3), key=harness.Host.leads)
    for number, (value, call, outcome, result) in enumerate([
        ('{"a":1}', "$c->put('k0.a', 2)", "ok", '{"a":2}'),
        ('{"a":1}', "$c->set('k1.b', 2)", "ok", '{"a":1,"b":2}'),
        ('{"a":1}', "$c->delete('k2.a')", "ok", "{}"),
        (SEALED, "$c->put('k3', 2)", "SealedException", SEALED),
    ]):
        follower.pause()
        raw_put(leader, f"/shop/k{number}", value)
        code = f"{CLIENT} exit(attempt(fn () => {call}) === '{outcome}' ? 0 : 1);"
        writer = world.spawn(*follower.php_command(code), env=follower.env())
        follower.resume()
        assert writer.wait(harness.PATIENCE_SECS) == 0, writer.log()
        assert evaluate(leader, f"[$c->sync(), $c->getBytes('k{number}')]")[1] == result


@pytest.mark.parametrize("server", ["member", "etcd"])
def test_every_server_gives_the_same_results(world, server):
    host = start(world, server)
    host.ctl("put", "/shop/secret", SEALED)
    assert evaluate(host, """[
        attempt(fn () => $c->put('db', ['host' => 'a', 'port' => 1], ttl: 3600)),
        attempt(fn () => $c->put('db.host', 'b')),
        attempt(fn () => $c->put('db.timeout', 5)),
        attempt(fn () => $c->set('db.host', 'c', ifRevision: 0)),
        attempt(fn () => $c->transaction()->ifAbsent('db.user')->ifExists('db.port')->delete('db.port')->commit()),
        attempt(fn () => $c->expire('db.host', 60)),
        attempt(fn () => $c->ttl('db.host')),
        attempt(fn () => $c->put('secret', 'plaintext')),
        $c->ttl('db') > 0,
        $c->get('db'),
    ]""") == [
        "ok", "ok", "InvalidArgumentException", "ConflictException", "ok", "InvalidArgumentException",
        "InvalidArgumentException", "SealedException", True, {"host": "b"},
    ]


@pytest.mark.parametrize("server", ["member", "etcd"])
def test_a_full_transaction_has_room_for_its_guards(world, server):
    host = start(world, server)
    code = """
        foreach (['put', 'delete'] as $call) {
            $transaction = $c->transaction();
            foreach (range(1, 128) as $n) $transaction->$call("www$n.example.com", ...($call === 'put' ? [1] : []));
            $transaction->commit();
            echo count($c->all()), ' ';
        }"""
    assert host.php(CLIENT + code) == "128 0 "


def test_a_field_stays_under_the_keyring_and_the_schema_of_its_document(world, keyring):
    store = world.store()
    store.php(CLIENT + """
        $c->put('secret', ['password' => 'old-Pa55']);
        $c->put('secret.password', 'new-Pa55');
        $c->put('db', ['port' => 1]);
        $c->bindSchema('db', ['properties' => ['port' => ['type' => 'integer']]]);
    """, keyring)
    assert evaluate(store, "$c->get('secret')", keyring) == {"password": "new-Pa55"}
    assert evaluate(store, """[
        attempt(fn () => $c->put('secret.password', 'plain-Pa55')),
        attempt(fn () => $c->put('db.port', 'text')),
        count($c->checkValue('db.port', 'text')),
    ]""") == ["SealedException", "SchemaException", 1]
    (world.dir / "value").write_text("text")
    assert "integer" in store.try_ctl("schema", "check", "/shop/db.port", world.dir / "value").stderr
    assert "Pa55" not in store.ctl("--json", "get", "--prefix", "/shop/")


def test_a_proposal_changes_the_document_of_a_field(world):
    store = world.store()
    store.ctl("put", "/shop/db", '{"host":"a","port":1}')
    store.php(CLIENT + "$c->changeSet($c->transaction()->put('db.host', 'b')->propose('move'))->publish();")
    assert evaluate(store, "$c->all()") == {"db": {"host": "b", "port": 1}}


def test_who_may_not_read_a_document_cannot_hide_its_field(world):
    member = world.cluster(1, "--bcrypt-cost", "4")
    member[0].ctl("put", "/shop/db", '{"host":"a"}')
    member[0].enable_auth({"writer": {"/shop/db.": "readwrite"}})
    agent = world.agent(member, *world.login("writer"))
    assert evaluate(agent, """[
        attempt(fn () => $c->put('db.host', 'b')),
        attempt(fn () => $c->delete('db.host')),
        attempt(fn () => $c->put('db.other', 'b')),
    ]""") == ["AccessDeniedException", "AccessDeniedException", "ok"]


def test_no_change_has_a_wrapper_as_its_value(world):
    store = world.store()
    raw_put(store, "/shop/prod/secret", SEALED)
    store.ctl("env", "import", "shop/prod", "-", stdin="DB_HOST=a\nDB_PASSWORD=made-up\nURL=${DB_HOST}/x\n")
    for name in "secret", "env/DB_PASSWORD", "env/URL":
        watched = f"(function () use ($c) {{ foreach ($c->watch('prod/{name}', 60, 1) as $it) return $it; }})()"
        changes = f"[$c->history('prod/{name}')[0], {watched}]"
        marks = f"array_map(fn ($change) => [isset($change->value), $change->error !== null], {changes})"
        assert evaluate(store, marks) == [[False, True]] * 2, name


def test_a_guessed_name_ends_in_an_error_with_the_cure(world):
    store = world.store()
    store.ctl("flag", "init", "/shop/flags/checkout", "--percentage", "10%")
    store.ctl("env", "import", "shop/prod", "-", stdin="DB_PASSWORD=made-up\n")
    failure = CLIENT + "try { %s; } catch (Exception $error) { echo $error->getMessage(); }"
    assert "cfgctl flag kill" in store.php(failure % "$c->put('flags/checkout.enabled', false)")
    assert "prod/env/DB_PASSWORD" in store.php(failure % "$c->get('prod/DB_PASSWORD')")
    code = "import cfgstore; cfgstore.open(prefix='/shop/prod/').get('DB_PASSWORD')"
    assert "env/DB_PASSWORD" in harness.run(sys.executable, "-c", code, env=store.env(), check=False).stderr
