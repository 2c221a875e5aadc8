"""A key that fills the history displaces only its own changes, and `cfgctl status` names it."""

import json

import harness


def put_large(host, times):
    host.php(f"""$c = new Cfgstore\\Client();
        for ($i = 0; $i < {times}; $i++) $c->putBytes('/feed', str_repeat('x', 1_000_000));""")


def changes(host, key):
    return int(host.php(f"echo count([...(new Cfgstore\\Client())->history('{key}')]);"))


def test_a_large_document_leaves_other_keys_their_history(world):
    store = world.store()
    for value in "123":
        store.ctl("put", "/shop/fee", value)
    put_large(store, 35)
    assert changes(store, "/shop/fee") == 3
    assert 2 <= changes(store, "/feed") < 35


def test_status_names_the_largest_keys_that_the_caller_may_read(world):
    cluster = world.cluster(1, "--bcrypt-cost=4")
    (member,) = cluster
    sizes = {"/a": 2000, "/b": 3000, "/c": 1000, "/shop/fee": 1}
    for letter in "xy":
        for key, size in sizes.items():
            member.ctl("put", key, json.dumps(letter * size))

    def largest(output):
        status = json.loads(output)
        return [[it["key"] for it in status[part]["largest_keys"]] for part in ("history", "old_revisions")]

    assert largest(member.ctl("status", "--json")) == [["/b", "/a", "/c"]] * 2
    assert member.ctl("status").count("  /b\n") == 2
    member.enable_auth({"shop": {"/shop/": "read"}})
    command = [harness.BUILD / "cfgctl", "--endpoints", cluster.endpoints, *world.login("shop"), "status", "--json"]
    assert largest(harness.run(*command).stdout) == [["/shop/fee"]] * 2
