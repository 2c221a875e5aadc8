"""`cfgctl edit` with a user at a terminal."""

import signal

# An editor that shows the file, and applies the sed script that the user types.
EDITOR = """#!/bin/sh
cat "$1"
printf 'script? '
read -r script
sed -i "$script" "$1"
"""
WRITE = "Write this?"


def edit(store, *arguments):
    editor = store.dir / "my editor"
    editor.write_text(EDITOR)
    editor.chmod(0o755)
    environment = {"VISUAL": f"'{editor}'", "EDITOR": "false"}
    terminal = store.terminal("cfgctl", "--timeout", "120", "edit", *arguments, env=environment)
    terminal.wait_for("script?")
    return terminal


def answer(terminal, question, text, times=1):
    terminal.wait_for(question, times)
    terminal.send(text + "\r")


def kept(store):
    return [file.read_text() for file in (store.dir / "tmp").glob("cfgctl-edit-*/[!.]*")]


def test_errors_lead_back_to_the_editor_with_the_users_text(store):
    store.run("put", "db", '{"port":1}')
    store.run("schema", "bind", "db", "-", stdin=b'{"properties":{"port":{"type":"integer"}}}')
    terminal = edit(store, "db", "--format", "yaml")
    terminal.send("s/1/{oops/\r")
    answer(terminal, "Edit again?", "")
    answer(terminal, "script?", "s/{//", times=2)
    answer(terminal, "Edit again?", "y", times=2)
    assert "integer" in terminal.text()
    answer(terminal, "script?", "s/oops/2/", times=3)
    answer(terminal, WRITE, "")
    assert "~ port: 1 → 2" in terminal.text()
    assert store.run("get", "db.port") == "1\n"
    answer(terminal, WRITE, "y", times=2)
    assert terminal.wait() == 0
    assert (store.run("get", "db"), kept(store)) == ('{"port":2}\n', [])


def test_a_change_of_another_path_is_merged_and_confirmed_again(store):
    store.run("put", "db", '{"host":"a","port":1}')
    terminal = edit(store, "db")
    terminal.send("s/1/2/\r")
    terminal.wait_for(WRITE)
    store.run("set", "db.host", "b")
    terminal.send("y\r")
    answer(terminal, WRITE, "y", times=2)
    assert '~ host: "a" → "b"' in terminal.text()
    assert terminal.wait() == 0
    assert store.run("get", "db") == '{"host":"b","port":2}\n'


def test_a_change_of_the_same_path_or_a_deletion_is_not_overwritten(store):
    for change, shown in [(("set", "db.port", "3"), "~ port: 1 → 3"), (("del", "db"), "was deleted")]:
        store.run("put", "db", '{"port":1}')
        terminal = edit(store, "db")
        store.run(*change)
        before = store.run("get", "--prefix", "db")
        terminal.send("s/1/2/\r")
        answer(terminal, "Edit again?", "y")
        answer(terminal, "script?", "", times=2)
        assert shown in terminal.text() and "<<<<<<< your edit" in terminal.text()
        answer(terminal, "Edit again?", "d", times=2)
        assert terminal.wait() == 0
        assert (store.run("get", "--prefix", "db"), kept(store)) == (before, [])


def test_a_refusal_an_interrupt_and_the_end_of_input_keep_the_edit(store):
    for keys, code in [("n\r", 10), ("\x03", 130), ("\x04", 10)]:
        store.run("put", "motd", "one\ntwo\n")
        terminal = edit(store, "motd", "--user", "nobody:hunter2")
        terminal.send("s/two/three/\r")
        terminal.wait_for(WRITE)
        assert "    - two\n    + three" in terminal.text()
        terminal.send(keys)
        assert terminal.wait() == code
        assert kept(store) == ["one\nthree\n"]
        command = terminal.text().split("continue with: ")[1]
        assert "hunter2" not in command
        resumed = store.terminal("sh", "-c", command, env={"EDITOR": "true", "CFGSTORE_PASSWORD": "hunter2"})
        answer(resumed, WRITE, "y")
        assert resumed.wait() == 0
        assert (store.run("get", "motd"), kept(store)) == ("one\nthree\n\n", [])


def test_after_a_hang_up_the_next_edit_names_the_file(store):
    store.run("put", "k", "1")
    terminal = edit(store, "k")
    terminal.send("s/1/2/\r")
    answer(terminal, WRITE, "e")
    terminal.wait_for("script?", times=2)
    terminal.process.kill(signal.SIGHUP)
    assert terminal.wait() == 129
    assert kept(store) == ["2\n"]
    terminal = edit(store, "k")
    assert "another edit of this key is unfinished" in terminal.text()
    terminal.send("\x03")
    assert terminal.wait() != 0
    assert kept(store) == ["2\n"]


def test_a_terminal_that_closes_at_the_question_keeps_the_edit(store):
    terminal = store.terminal("cfgctl", "--timeout", "120", "edit", "new", env={"EDITOR": "echo 1 >"})
    terminal.wait_for(WRITE)
    terminal.process.ptyproc.fileobj.close()
    assert terminal.process.wait() == 129
    assert kept(store) == ["1\n"]
    store.run("get", "new", code=1)
