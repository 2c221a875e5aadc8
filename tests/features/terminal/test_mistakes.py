"""Commands that would otherwise do something else than their user means."""

import json

from harness import BUILD, World, run
from features.terminal.terminal import Store


def stderr(store: Store, *arguments: str) -> str:
    return str(run(BUILD / "cfgctl", "--timeout=60", *arguments, env=store.env, cwd=store.dir).stderr)


def test_a_changed_type_is_named_with_its_spelling(store: Store) -> None:
    for old, new, expected in [
        ("true", "False", "from a boolean to a string; to keep the type, write false"),
        ("true", "0", "from a boolean to a number; to keep the type, write false"),
        ("4.9", "5,90", "from a number to a string; to keep the type, write 5.90"),
        ("1", "1,000", "write only digits"),
        ("1", "1.5", "from an integer to a float"),
        ('"3306"', "3307", """from a string to a number; to keep the type, write '"3307"'"""),
        ('["a"]', "a,b", "from a list to a string"),
        ("4.9", "5", ""), ("null", "1", ""), ('"a"', "b", ""), ("[]", '{"a":1}', ""), ('[1,"a"]', '["a"]', ""),
    ]:
        for before, write in (old, ("put", "k")), (f'{{"f":{old}}}', ("set", "k.f")):
            store.run("put", "k", before)
            said = stderr(store, *write, new)
            assert expected in said and bool(expected) == bool(said), (old, new, said)


def test_a_variable_that_loses_its_quotes_is_named_without_a_question(store: Store) -> None:
    store.run("put", "/app/env", '{"DB_PORT":"3306"}')
    terminal = store.terminal("cfgctl", "--timeout=60", "set", "/app/env.DB_PORT", "3307")
    terminal.send("n\r")
    terminal.wait_for("from a string to a number")
    assert terminal.wait() == 0


def test_a_float_is_expected_where_the_schema_says_number(store: Store) -> None:
    (store.dir / "schema.json").write_text('{"properties":{"fee":{"type":"number"}}}')
    store.run("put", "k", '{"fee":5,"days":1}')
    store.run("schema", "bind", "k", str(store.dir / "schema.json"))
    assert stderr(store, "set", "k.fee", "5.9") == ""
    assert "from an integer to a float" in stderr(store, "set", "k.days", "1.5")


def test_a_terminal_asks_first(store: Store) -> None:
    store.run("put", "k", '{"on":true}')
    for answer, stored in ("\r", "true"), ("\x04", "true"), ("y\r", '"False"'):
        terminal = store.terminal("cfgctl", "--timeout=60", "set", "k.on", "False")
        terminal.wait_for("Write it?")
        terminal.send(answer)
        assert (terminal.wait() == 0) == (answer == "y\r")
        assert store.run("get", "k.on").strip() == stored
    assert store.terminal("cfgctl", "--timeout=60", "put", "--yes", "k", "1").wait() == 0
    assert store.terminal("cfgctl", "--timeout=60", "put", "k", "1.5").wait() == 0


def test_an_answer_that_is_sent_in_advance_counts(store: Store) -> None:
    store.run("put", "k", "true")
    terminal = store.terminal("sh", "-c", "read line; exec cfgctl --timeout=60 put k 1")
    terminal.send("\nno\nexit\n")
    assert terminal.wait() == 10


def test_among_many_warnings_only_a_changed_type_asks(store: Store) -> None:
    for last, code in ("1,2", 0), (True, 10):
        store.run("put", "k", json.dumps(dict.fromkeys("abcdefghijklm", "1")))
        new = json.dumps(dict.fromkeys("abcdefghijkl", "1,2") | {"m": last})
        terminal = store.terminal("cfgctl", "--timeout=60", "put", "k", new)
        terminal.send("n\r")
        assert terminal.wait() == code


def test_a_script_that_inherits_a_terminal_is_only_warned(store: Store) -> None:
    store.run("put", "k", "true")
    store.run("flag", "init", "flags/f", "--on")
    for command in "put k 1", "flag set flags/f --add-user bob":
        terminal = store.terminal("sh", "-c", f"cfgctl --timeout=60 {command}; exit $?")
        terminal.wait_for("warning")
        assert terminal.wait() == 0


def test_a_terminal_at_which_nobody_sits_does_not_hold_up_a_command(store: Store) -> None:
    for key in "typed", "remote", "fed":
        store.run("put", key, "true")
    store.run("flag", "init", "flags/f", "--on")
    typed, fed = (store.terminal("bash", "--norc") for _ in range(2))
    typed.send("cfgctl --timeout=60 put typed 1; exit\r")
    typed.wait_for("Write it? [y/N]")
    fed.send("cfgctl --timeout=60 put fed 1\nexit $?\n")
    commands = "set remote 1", "flag set flags/f --add-user 7"
    remote = [store.terminal("cfgctl", "--timeout=60", *it.split()) for it in commands]
    assert [it.wait() for it in (fed, *remote)] == [0, 0, 0]
    # The question at the shell is the oldest, and still waits.
    typed.send("n\r")
    assert typed.wait() != 0
    assert [store.run("get", key).strip() for key in ("typed", "remote", "fed")] == ["true", "1", "1"]


def test_every_write_warns_of_a_broken_flag(store: Store) -> None:
    key, broken = "/a/flags/f", '{"state":"ON","variants":{"on":true},"defaultVariant":"on"}'
    (store.dir / "f.json").write_text(broken)
    store.env["EDITOR"] = "cp f.json"
    store.run("put", "/other", broken)
    revision = store.run("put", key, broken).split()[1]
    for command in (
        f"put {key} 1", f"set {key}.state ON", f"unset {key}.variants", f"edit {key}", f"cp --force /other {key}",
        "apply -f f.json --prefix /a/flags/ --overwrite", f"rollback {key} --to {revision}",
        f"put {key} @f.json --propose --comment typo",
    ):
        assert stderr(store, "put", key, broken.replace("ON", "ENABLED")) == ""
        assert "not a valid flag" in stderr(store, *command.split()), command
    assert "not a valid flag" in store.run("change", "show", "1")
    assert stderr(store, "put", "/a/flags/ordinary", "true") == ""


def test_a_sealed_value_is_neither_quoted_nor_missing(store: Store) -> None:
    store.run("--keyring=keys", "keys", "new", "--pattern", "/secret/*")
    store.run("--keyring=keys", "put", "/secret/k", '{"pin":"1234"}')
    said = stderr(store, "--keyring=keys", "set", "/secret/k.pin", "5678")
    assert "from a string to a number" in said and not any(word in said for word in ("pin", "1234", "5678"))
    store.run("put", "/base/k", '{"pin":0}')
    store.run("get", "k.pin", "--layers=/secret/,/base/", "--merge", code=10)


def test_data_dir_overrides_the_endpoints_of_the_environment(store: Store) -> None:
    other, option = store.world.store(), f"--data-dir={store.dir}/data"
    other.ctl("put", "k", "other")
    store.run("put", "k", "own")
    store.env["CFGSTORE_ENDPOINTS"] = other.socket
    assert store.run(option, "get", "k") == store.run("get", "k", option) == "own\n"
    assert store.run("get", "k") == store.run(option, "get", "k", "--endpoints", other.socket) == "other\n"
    assert "overrides" in stderr(store, option, "--json", "get", "k")


def test_the_data_dir_of_an_agent_keeps_the_endpoints(store: Store) -> None:
    members = store.world.cluster(1)
    agent = store.world.agent(members)
    agent.ctl("put", "k", "cluster")
    agent.kill()
    (store.dir / "root/agents").mkdir(parents=True)
    store.env["CFGSTORE_ENDPOINTS"] = members.endpoints
    for folder in agent.dir, store.dir / "root":
        assert store.run(f"--data-dir={folder}", "--no-start", "get", "k") == "cluster\n"


def test_a_server_names_the_flags_that_its_file_overrides(world: World) -> None:
    file = world.dir / "etcd.yaml"
    file.write_text(f"data-dir: {world.dir}/store\n")
    host = world.host("store", "--name=typed", variables={"ETCD_CONFIG_FILE": str(file)}).start()
    [line] = (line for line in host.log().splitlines() if "are ignored" in line)
    assert "--name" in line and "--data-dir" not in line


def test_a_password_that_cannot_work_is_refused(world: World) -> None:
    host = world.store("--bcrypt-cost=4")
    host.ctl("auth", "init")
    done = host.try_ctl("user", "passwd", "root", stdin="new\n")
    assert done.returncode == 2 and "created without a password" in done.stderr
