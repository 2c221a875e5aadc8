"""What cfgctl and PHP say after a mistake: the cause first, and then the next step or the name that was meant."""

import json

from harness import World

DEFAULT = "put it, or give get() a default"
DATABASE = '{"host": "db1", "pool": {"max.size": 5}}'


def thrown(host, calls, *settings):
    """Returns the exception's message for each pair of a client's arguments and a call."""
    attempt = "try {{ (new Cfgstore\\Client({}))->{}; }} catch (Exception $e) {{ echo $e->getMessage(), PHP_EOL; }}"
    return host.php("".join(attempt.format(*call) for call in calls), *settings).splitlines()


def test_an_error_begins_with_its_cause(world):
    store = world.store()
    store.ctl("put", "/shop/database", DATABASE)
    store.ctl("schema", "bind", "/shop/database", "-", stdin='{"properties": {"port": false}}')
    cause = "/shop/database: /port is not allowed (schema of /shop/database)"
    step = "nothing was written: correct the value, or change the schema first"
    refused = store.try_ctl("set", "/shop/database.port", "1")
    assert (refused.returncode, refused.stderr) == (2, f"cfgctl: {cause}\ncfgctl: hint: {step}\n")
    assert thrown(store, [("prefix: '/shop/'", "put('database', ['port' => 1])")]) == [f"{cause}; {step}"]
    report = json.loads(store.try_ctl("--json", "set", "/shop/database.port", "1").stderr)
    assert report["message"] == f'set of "/shop/database.port" failed at {store.socket}: cfgstore: {cause}; {step}'

    future = store.try_ctl("get", "/a; use b", "--rev=99").stderr
    assert future == 'cfgctl: required revision is a future revision (range of "/a; use b")\n'


def test_a_users_text_is_never_taken_for_a_hint(world: World) -> None:
    agent = world.agent(world.cluster(1))
    texts = "Wrong prices. Store credit is applied twice", "a b; use c: try again", "an open ( bracket"
    for number, text in enumerate(texts, 1):

        def expect(command: list[str], *hints: str, text: str = text) -> None:
            cause, *rest = agent.try_ctl(*command).stderr.splitlines()
            assert text in cause and len(rest) == len(hints), (cause, rest)
            assert all(line.startswith(f"cfgctl: hint: {hint}") for line, hint in zip(rest, hints, strict=True)), rest

        key, change = f"/{text}/price", str(number)
        expect(["put", key, f"@/{text}"])
        expect(["apply", "--prefix=/a/", "-f", f"/{text}.json"])
        expect(["snapshot", "status", f"/{text}"])
        expect(["keys", "rotate", "--keyring", f"/{text}"])
        expect(["ls", text])
        expect(["protect", "remove", key])
        agent.ctl("schema", "bind", key, "-", stdin='{"type": "integer"}')
        expect(["put", key, "true"], "nothing was written")
        agent.ctl("put", key, "6", "--propose", "--comment", text)
        agent.ctl("release", "start", change, "--manual")
        expect(["put", key, "7"], "wait for its end", "`cfgctl release status")
        agent.ctl("release", "withdraw", change, "--reason", text)
        expect(["release", "status", change, "--follow"])
        agent.ctl("protect", "set", f"/{text}/", "--approvals=0")
        expect(["put", key, "7"], "propose the change instead", "to propose")


def test_cfgctl_suggests_a_name(world):
    store = world.store()
    store.ctl("put", "/shop/database", DATABASE)
    store.ctl("flag", "init", "/shop/flags/checkout")
    for command, hint in [
        ("flag disable --yes /shop/flags/chekout", 'did you mean "/shop/flags/checkout"?'),
        ("get shop", "`cfgctl ls /shop/`"),
        ("get shop/databse.host", 'did you mean "/shop/database.host"?'),
        ("get --layers /shop database", 'did you mean the layer "/shop/"'),
        ("ls shop", 'did you mean "/shop/"?'),
        ("ls /shpo", 'did you mean "/shop/"?'),
        ("blame /shop/databse", 'did you mean "/shop/database"?'),
    ]:
        done = store.try_ctl(*command.split())
        _cause, second = done.stderr.splitlines()
        assert done.returncode == 1 and second.startswith("cfgctl: hint: ") and hint in second, done
    assert 'did you mean "/shop/database"?' in store.try_ctl("history", "/shop/databse").stderr


def test_a_successful_command_warns_of_a_typo(world):
    store = world.store()
    store.ctl("put", "/shop/database", DATABASE)
    for command, meant in [
        ("set /shop/database.hots db2", "host"),
        ("set /shop/database.hots db3", None),
        ("set /shop/database.user shop", None),
        ("get --prefix /shpo/", "/shop/"),
        ("schema bind /shop/databse -", "/shop/database"),
        ("schema bind /shpo/* -", "/shop/"),
        ("schema bind /shop/* -", None),
        ("protect set shop/ --approvals 0", "/shop/"),
        ("protect set /shop/ --approvals 0", None),
        ("protect set /future/ --approvals 0", None),
    ]:
        done = store.try_ctl(*command.split(), stdin='{"type": "object"}')
        assert done.returncode == 0 and done.stderr.startswith("cfgctl: warning: ") == bool(meant), done
        assert done.stderr.endswith(f'did you mean "{meant}"?\n') == bool(meant), done


def test_php_suggests_a_name(world):
    store = world.store()
    store.ctl("put", "/shop/broken", '{"fee": 6,}')
    for key in "/shop/database", "/shop/mail/smtp", "/shop/deleted", "/base/timeout":
        store.ctl("put", key, DATABASE)
    store.ctl("del", "/shop/deleted")
    shop = "prefix: '/shop/'"
    cases = {
        (shop, "get('databse')"): 'did you mean "database"?',
        (shop, "getBytes('Database')"): 'did you mean "database"?',
        (shop, "getString('databse.host')"): 'did you mean "database.host"?',
        (shop, "offsetGet('database.hots')"): 'did you mean "database.host"?',
        (shop, r"getInt('database.pol.max\.sise')"): r'did you mean "database.pool.max\\.size"?',
        (shop, "get('/database')"): 'did you mean "database"?',
        (shop, "get('/shop/database')"): 'did you mean "database"?',
        (shop, "get('mail')"): '"mail/" is a prefix, whose keys all() and tree() read',
        ("", "get('shop/database')"): 'did you mean "/shop/database"?',
        ("prefix: '/shop'", "get('database')"): 'did you mean the prefix "/shop/", with a slash at its end?',
        ("prefix: 'shop/'", "get('database')"): 'did you mean the prefix "/shop/"?',
        ("layers: ['/shop/', '/base/']", "get('timeuot')"): 'did you mean "timeout"?',
        (shop, "get('broken.fee')"): '"broken" holds a string: check that it was stored as valid JSON',
        (shop, "get('timeuot')"): DEFAULT,
        (shop, "get('deletde')"): DEFAULT,
        (shop, "get('database.user')"): DEFAULT,
        (shop, "getBytes('database.host')"): DEFAULT,
        (shop, r'get("\xff")'): DEFAULT,
    }
    assert {call: message.split("; ")[1] for call, message in zip(cases, thrown(store, cases), strict=True)} == cases


def test_no_suggestion_names_a_field_of_a_secret(world):
    store, keyring = world.store(), world.dir / "keys.json"
    store.ctl("--keyring", keyring, "keys", "new", "--pattern", "/secret/*")
    store.ctl("--keyring", keyring, "put", "/secret/database", DATABASE)
    [message] = thrown(store, [("", "get('/secret/database.hots')")], f"cfgstore.keyring={keyring}")
    assert message.endswith(DEFAULT)

    store.ctl("put", "/shop/database", DATABASE)
    for patterns in ["/secret/*"], ["/other/*"]:
        keyring.write_text(json.dumps(json.loads(keyring.read_text()) | {"patterns": patterns}))
        secret, plain = (store.try_ctl("--keyring", keyring, "get", f"/{it}/database.x") for it in ("secret", "shop"))
        assert secret.returncode == 1 and "pool" not in secret.stderr
        assert 'has no field "x"; it has "host", "pool"' in plain.stderr


def test_no_suggestion_names_a_key_that_the_caller_may_not_read(world):
    store = world.store("--bcrypt-cost=4")
    for key in "/shop/database", "/shop/password":
        store.ctl("put", key, "1")
    store.enable_auth({"shop": {"/shop/data": "read", "/shop/passwrod": "read"}})
    login = world.login("shop")
    assert "did you mean" in store.try_ctl(*login, "get", "/shop/databse").stderr
    assert store.try_ctl(*login, "get", "/shop/passwrod").stderr == 'cfgctl: key "/shop/passwrod" does not exist\n'
    assert store.try_ctl(*login, "get", "/shop/password").stderr.splitlines() == [
        'cfgctl: permission denied (range of "/shop/password")',
        "cfgctl: hint: ask an administrator for permission",
    ]

    settings = "cfgstore.user=shop", f"cfgstore.password_file={login[-1]}", "cfgstore.autostart=1"
    calls = [("", "get('/shop/databse')"), ("", "get('/shop/passwrod')"), ("prefix: '/shop'", "get('database')")]
    readable, hidden, denied = thrown(store, calls, *settings, f"cfgstore.cfgstored={store.build}/cfgstored")
    assert readable.endswith('did you mean "/shop/database"?') and hidden.endswith(DEFAULT)
    assert "no permission" in denied and 'did you mean the prefix "/shop/"' in denied
