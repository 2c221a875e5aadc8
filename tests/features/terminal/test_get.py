"""What `get` and `del` show on a terminal."""


def test_a_value_is_shown(store):
    store.run("put", "greeting", "hello")
    terminal = store.terminal("cfgctl", "get", "greeting")
    terminal.wait_for("hello")
    assert terminal.wait() == 0
    assert store.terminal("cfgctl", "get", "missing").wait() == 1


def test_a_misspelt_deletion_gets_a_hint(store):
    store.run("put", "/shop/cache", "1")
    terminal = store.terminal("cfgctl", "--timeout", "120", "del", "/shop/cahce")
    assert terminal.wait() == 1
    assert 'did you mean "/shop/cache"?' in terminal.text()
