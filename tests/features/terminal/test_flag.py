"""`cfgctl flag set` with a user at a terminal."""


def test_it_asks_before_everybody_else_loses_a_flag(store):
    for name, answer, is_written in ("a", "\r", False), ("b", "y\r", True), ("c", None, True):
        store.run("flag", "init", f"flags/{name}", "--when", "country = DE")
        options = ["--remove-when=country", "--add-user=bob", *([] if answer else ["--yes"])]
        terminal = store.terminal("cfgctl", "--timeout", "120", "flag", "set", f"flags/{name}", *options)
        terminal.wait_for("After: on for the user bob.")
        if answer:
            terminal.wait_for("[y/N]")
            assert terminal.text().rstrip().endswith("[y/N]") and "without an answer, this stops" in terminal.text()
            terminal.send(answer)
        assert (terminal.wait() == 0) == is_written
        assert ("bob" in store.run("get", f"flags/{name}")) == is_written
