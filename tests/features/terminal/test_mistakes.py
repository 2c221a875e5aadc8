"""Commands that would otherwise do something else than their user means."""

import json

from harness import BUILD, World, run
from features.terminal.terminal import Store


def stderr(store: Store, *arguments: str, code: int = 0) -> str:
    done = run(BUILD / "cfgctl", "--timeout=60", *arguments, env=store.env, cwd=store.dir, check=False)
    assert done.returncode == code, (arguments, done.stderr)
    return str(done.stderr)


def test_a_changed_type_is_named_with_its_spelling(store: Store) -> None:
    for old, new, expected in [
        ("true", '"False"', "from a boolean to a string; to keep the type, write false"),
        ("4.9", '"5,90"', "from a number to a string; to keep the type, write 5.90"),
        ("1", '"1,000"', "write only digits"),
        ("1", "1.5", "from an integer to a float"),
        ('["a"]', '"a,b"', "from a list to a string"),
        ("4.9", "5", ""), ("null", "1", ""), ('"a"', "b", ""), ("[]", '{"a":1}', ""), ('[1,"a"]', '["a"]', ""),
    ]:
        for before, write in (old, ("put", "k")), (f'{{"f":{old}}}', ("set", "k.f")):
            store.run("put", "k", before, "--type=json")
            said = stderr(store, *write, new)
            assert expected in said and bool(expected) == bool(said), (old, new, said)


def test_a_variable_that_loses_its_quotes_is_named_without_a_question(store: Store) -> None:
    store.run("put", "/app/env", '{"DB_PORT":"3306"}')
    terminal = store.terminal("cfgctl", "--timeout=60", "put", "/app/env", '{"DB_PORT":3307}')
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
        terminal = store.terminal("cfgctl", "--timeout=60", "--json", "put", "k", '{"on":"False"}')
        terminal.wait_for("Write it?")
        terminal.send(answer)
        assert (terminal.wait() == 0) == (answer == "y\r")
        assert store.run("get", "k.on").strip() == stored
    assert store.terminal("cfgctl", "--timeout=60", "put", "--yes", "k", '{"on":1}').wait() == 0
    assert store.terminal("cfgctl", "--timeout=60", "set", "k.on", "1.5").wait() == 0


def test_an_answer_that_is_sent_in_advance_counts(store: Store) -> None:
    store.run("put", "k", "true")
    terminal = store.terminal("sh", "-c", "read line; exec cfgctl --timeout=60 put k {}")
    terminal.send("\nno\nexit\n")
    assert terminal.wait() == 10


def test_much_advice_does_not_displace_a_refusal(store: Store) -> None:
    for last, code in (1.5, 0), (True, 2):
        store.run("put", "k", json.dumps(dict.fromkeys("abcdefghijklm", 1)))
        store.run("put", "k", json.dumps(dict.fromkeys("abcdefghijkl", 1.5) | {"m": last}), code=code)


def test_a_script_that_inherits_a_terminal_is_refused(store: Store) -> None:
    store.run("put", "k", "true")
    terminal = store.terminal("sh", "-c", "cfgctl --timeout=60 put k {}; exit $?")
    terminal.wait_for("add --yes")
    assert terminal.wait() == 2


def test_a_terminal_at_which_nobody_sits_says_no(store: Store) -> None:
    for key in "typed", "remote", "fed":
        store.run("put", key, "true")
    typed, fed = (store.terminal("bash", "--norc") for _ in range(2))
    typed.send("cfgctl --timeout=60 put typed {}; exit\r")
    typed.wait_for("Write it? [y/N]")
    fed.send("cfgctl --timeout=60 put fed {}\nexit $?\n")
    remote = store.terminal("cfgctl", "--timeout=60", "put", "remote", "{}")
    assert [fed.wait(), remote.wait()] == [2, 10]
    # The question at the shell is the oldest, and still waits.
    typed.send("y\r")
    assert typed.wait() == 0
    assert [store.run("get", key).strip() for key in ("typed", "remote", "fed")] == ["{}", "true", "true"]


def test_every_write_refuses_a_broken_flag(store: Store) -> None:
    key, broken = "/a/flags/f", '{"state":"ON","variants":{"on":true},"defaultVariant":"on"}'
    (store.dir / "f.json").write_text(broken)
    store.env["EDITOR"] = "cp f.json"
    store.run("put", "/other", broken)
    revision = store.run("put", key, broken, "--yes").split()[1]
    for command in (
        f"put {key} []", f"set {key}.state ON", f"unset {key}.variants", f"edit {key}", f"cp --force /other {key}",
        "apply -f f.json --prefix /a/flags/ --overwrite", f"rollback {key} --to {revision}",
        f"put {key} @f.json --propose --comment typo",
    ):
        assert stderr(store, "put", key, broken.replace("ON", "ENABLED")) == ""
        assert "not a valid flag" in stderr(store, *command.split(), code=2), command
    store.run(*command.split(), "--yes")
    assert "not a valid flag" in store.run("change", "show", "1")
    assert stderr(store, "put", "/a/flags/ordinary", "true") == ""


def test_a_sealed_value_is_neither_quoted_nor_missing(store: Store) -> None:
    store.run("--keyring=keys", "keys", "new", "--pattern", "/secret/*")
    store.run("--keyring=keys", "put", "/secret/k", '{"pin":"1234"}')
    said = stderr(store, "--keyring=keys", "put", "/secret/k", '{"pin":5678}', "--yes")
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


def test_a_restore_asks_for_the_variables_even_with_yes(store: Store) -> None:
    store.run("env", "create", "shop")
    store.run("env", "set", "shop", "MODE=old")
    backup = store.run("backup", "create").strip()
    store.run("env", "set", "shop", "MODE=new")
    for answer, code, mode in ("\x04", 2, "new"), ("y\rcurrent\r", 0, "new"), ("backup\r", 0, "old"):
        typed = store.terminal("cfgctl", "backup", "restore", backup, "--yes")
        typed.wait_for("[current/backup]")
        typed.send(answer)
        assert typed.wait() == code and "stops in 30 minutes" in typed.text() and "MODE of shop" in typed.text()
        assert ("as in the backup again: MODE of shop" in typed.text()) == (mode == "old")
        assert store.run("env", "get", "shop", "MODE").strip() == mode

    typed = store.terminal("cfgctl", "backup", "restore", backup)
    typed.wait_for("[y/N]")
    typed.send("yse\ry\r")
    assert typed.wait() == 0 and typed.text().count("[y/N]") == 2


def test_an_empty_backup_is_called_empty(store: Store) -> None:
    (store.dir / "empty.tar.gz").touch()
    assert "the file is empty" in stderr(store, "backup", "verify", "empty.tar.gz", code=2)
