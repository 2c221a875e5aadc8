"""What cfgctl and PHP say after a mistake: the cause first, and then the next step or the name that was meant."""

import json

from harness import BUILD, Transcript, World, run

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
    with Transcript(world, "cause-first") as transcript:
        assert transcript.ctl(store, "set", "/shop/database.port", "1").returncode == 2
        call = "put('database', ['port' => 1])"
        transcript.add(f"php {call}", *thrown(store, [("prefix: '/shop/'", call)]))
        assert "hint:" not in transcript.ctl(store, "get", "/a; use b", "--rev=99").stderr

    # Programs read this text, so it never changes.
    cause = "/shop/database: /port is not allowed (schema of /shop/database)"
    step = "nothing was written: correct the value, or change the schema first"
    report = json.loads(store.try_ctl("--json", "set", "/shop/database.port", "1").stderr)
    assert report["message"] == f'set of "/shop/database.port" failed at {store.socket}: cfgstore: {cause}; {step}'


def test_a_refusal_names_the_next_step(world):
    store, keyring = world.store(), f"--keyring={world.dir}/keys.json"
    for command in "put /old/a 1", "put /new/a 2", f"{keyring} keys new --id old --pattern /secret/*":
        store.ctl(*command.split())
    store.ctl("protect", "set", "/secret/", "--approvals=0", "--require-release")
    store.ctl(keyring, "put", "/secret/a", "1", "--propose", "--comment=Rotate")
    with Transcript(world, "next-steps") as transcript:
        stopped = run(BUILD / "cfgctl", "status", check=False, env=world.host("stopped").env())
        transcript.add("cfgctl status", stopped.stderr)
        assert stopped.returncode == 3
        assert transcript.ctl(store, "mv", "--prefix", "/old", "/new").returncode == 4
        assert transcript.ctl(store, "change", "publish", 1).returncode == 9
        store.ctl("release", "start", 1, "--manual")
        assert transcript.ctl(store, "put", "/secret/a", 2, keyring).returncode == 9
        store.ctl(keyring, "keys", "rotate", "--id=new")
        assert transcript.ctl(store, keyring, "keys", "reseal").returncode == 10


def test_a_newcomers_mistake_names_the_command_that_was_meant(world: World) -> None:
    store, site = world.store(), world.dir / "site"
    site.mkdir()
    (site / ".env").write_text("A=1\n")
    store.ctl("put", "/shop/a", "1")
    for command, code, meant in [
        ("undo", 2, "`cfgctl rollback KEY --to REVISION`"),
        ("keys", 2, "`cfgctl ls`"),
        ("secrets list", 2, "`cfgctl env list ENVIRONMENT"),
        ("del /shop/", 1, "--prefix /shop/ --prune --overwrite --dry-run`"),
        ("rollback /shop/a", 2, "`cfgctl history KEY`"),
        ("rollback /shop/a --to 999", 2, "`cfgctl history /shop/a`"),
        ("diff --prefix /shop/ 999", 2, "`cfgctl history --prefix /shop/`"),
        ("env set shop/prod A=1", 1, "`cfgctl env setup shop/prod DIR`"),
        ("env set DB_HOST db2", 1, "`cfgctl env set ENVIRONMENT NAME=VALUE`"),
        ("env setup site shop/prod --dry-run", 2, "`cfgctl env setup shop/prod site`"),
        ("env import site shop/prod", 2, "`cfgctl env import shop/prod site`"),
    ]:
        done = store.try_ctl(*command.split(), cwd=world.dir)
        assert done.returncode == code and meant in done.stderr, (command, done.stderr)

    # A mistyped name needs a correction, and not a new environment.
    store.ctl("env", "create", "shop/prod")
    assert "env setup" not in store.try_ctl("env", "set", "shop/prd", "A=1").stderr

    report = json.loads(store.try_ctl("--json", "rollback", "/shop/a", "--to=999").stderr)
    assert list(report) == ["error", "message", "maybe_committed"]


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
    with Transcript(world, "cfgctl-suggestions") as transcript:
        for command, meant in [
            ("flag disable --yes /shop/flags/chekout", "/shop/flags/checkout"),
            ("get shop", "/shop/"),
            ("get shop/databse.host", "/shop/database.host"),
            ("ls shop", "/shop/"),
            ("ls /shpo", "/shop/"),
            ("blame /shop/databse", "/shop/database"),
        ]:
            done = transcript.ctl(store, *command.split())
            assert done.returncode == 1 and meant in done.stderr, done
        assert "/shop/database" in transcript.ctl(store, "history", "/shop/databse").stderr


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
    store.ctl("put", "/shop/broken", '{"fee": 6,}', "--format=raw")
    for key in "/shop/database", "/shop/mail/smtp", "/shop/deleted", "/base/timeout":
        store.ctl("put", key, DATABASE)
    store.ctl("del", "/shop/deleted")
    shop = "prefix: '/shop/'"
    calls = [
        (shop, "get('databse')"),
        (shop, "getBytes('Database')"),
        (shop, "getString('databse.host')"),
        (shop, "offsetGet('database.hots')"),
        (shop, r"getInt('database.pol.max\.sise')"),
        (shop, "get('/database')"),
        (shop, "get('/shop/database')"),
        (shop, "get('mail')"),
        ("", "get('shop/database')"),
        ("prefix: 'shop/'", "get('database')"),
        ("layers: ['/shop/', '/base/']", "get('timeuot')"),
        (shop, "get('broken.fee')"),
        (shop, "get('timeuot')"),
        (shop, "get('deletde')"),
        (shop, "get('database.user')"),
        (shop, "getBytes('database.hots')"),
        (shop, r'get("\xff")'),
    ]
    with Transcript(world, "php-suggestions") as transcript:
        for (arguments, call), message in zip(calls, thrown(store, calls), strict=True):
            transcript.add(f"php Client({arguments})->{call}", message)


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
    store.enable_auth({"shop": {}})
    for start, end in ("/shop/data", "/shop/datb"), ("/shop/passwrod", "/shop/passwroe"):
        store.ctl("role", "grant-permission", "shop", "read", start, end)
    login = world.login("shop")
    with Transcript(world, "unreadable-keys") as transcript:
        readable, hidden, denied = (
            transcript.ctl(store, *login, "get", f"/shop/{name}") for name in ("databse", "passwrod", "password")
        )
        assert (readable.returncode, hidden.returncode, denied.returncode) == (1, 1, 5)
        assert "/shop/database" in readable.stderr and "/shop/password" not in hidden.stderr

    settings = "cfgstore.user=shop", f"cfgstore.password_file={login[-1]}", "cfgstore.autostart=1"
    calls = [("", "get('/shop/databse')"), ("", "get('/shop/passwrod')"), ("", "get('/shop/password')")]
    readable, hidden, denied = thrown(store, calls, *settings, f"cfgstore.cfgstored={store.build}/cfgstored")
    assert readable.endswith('did you mean "/shop/database"?') and hidden.endswith(DEFAULT)
    assert "no permission" in denied and "did you mean" not in denied
