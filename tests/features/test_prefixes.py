"""In a change or a grant, `/shop/prod` means that key and the folder below it, but not `/shop/prod-eu/`."""

import base64
import json

import harness
import pytest

INSIDE = ["/shop/prod", "/shop/prod/limit"]
BESIDE = ["/shop/prod-eu/limit", "/shop/production"]


@pytest.fixture
def store(world):
    """Each key was 1 at revision 5, and is 2."""
    store = world.store("--bcrypt-cost=4")
    for value in 1, 2:
        for key in INSIDE + BESIDE:
            store.ctl("put", key, value)
    return store


def values(store, keys=INSIDE + BESIDE):
    return [store.try_ctl("get", key).stdout.strip() for key in keys]


def writable(store, *options, value=3):
    return [key for key in INSIDE + BESIDE if store.try_ctl(*options, "put", key, value).returncode == 0]


def b64(text):
    return base64.b64encode(text.encode()).decode()


def test_a_rollback_is_one_revision(store):
    store.ctl("put", "/shop/prod/new", 1)
    assert "revision 11" in store.ctl("rollback", "--prefix", "/shop/prod", "--to", 5)
    assert values(store) == ["1", "1", "2", "2"]
    assert store.try_ctl("get", "/shop/prod/new").returncode == 1


def test_a_proposed_rollback(store):
    store.ctl("rollback", "--prefix", "/shop/prod", "--to", 5, "--propose", "--comment", "Back")
    store.ctl("change", "publish", 1)
    assert values(store) == ["1", "1", "2", "2"]


def test_a_user_who_has_only_the_folder_rolls_it_back(store):
    store.enable_auth({"tenant": {"/shop/prod/": "readwrite"}})
    store.ctl("--user=tenant:tenant-password", "rollback", "--prefix", "/shop/prod", "--to", 5)
    assert values(store) == ["2", "1", "2", "2"]


def test_the_calls_of_php(store):
    client = f"$c = new Cfgstore\\Client(prefix: '/shop/', endpoints: '{store.socket}');"
    store.php(f"{client} $c->rollback('prod', 5, prefix: true); $c->protect('prod', 0);")
    assert values(store) == ["1", "1", "2", "2"]
    assert writable(store) == BESIDE


def test_a_move(store):
    store.ctl("mv", "--prefix", "/shop/prod", "/shop/live")
    assert values(store) == ["", "", "2", "2"]
    assert values(store, ["/shop/live", "/shop/live/limit", "/shop/live-eu/limit"]) == ["2", "2", ""]


def test_a_migration(store, world):
    target = world.store()
    target.ctl("put", "/shop/prod-us/limit", 1)
    target.ctl("migrate", "--from", store.socket, "--prefix", "/shop/prod")
    assert values(target) == ["2", "2", "", ""]


def test_protection(store):
    store.ctl("protect", "set", "/shop/prod", "--approvals=0")
    assert writable(store) == BESIDE
    spanning = {"key": b64("/shop/prod-"), "range_end": b64("/shop/prod0")}
    assert "change set" in store.request("POST", "/v3/kv/deleterange", spanning).text
    hiding = {"key": b64("/shop/prod.limit"), "value": b64("9")}
    assert "change set" in store.request("POST", "/v3/kv/put", hiding).text
    store.restart()
    assert writable(store) == BESIDE
    store.ctl("protect", "remove", "/shop/prod")
    assert writable(store) == INSIDE + BESIDE


def test_protection_is_refused_if_only_other_keys_begin_with_its_prefix(store):
    refused = store.try_ctl("protect", "set", "/shop/pro", "--approvals=0")
    assert (refused.returncode, store.ctl("protect", "list")) == (2, "")
    store.ctl("protect", "set", "/shop/pro/", "--approvals=0")


def test_retention(store):
    store.ctl("retention", "set", "/shop/prod", "--count=1")
    store.restart()
    assert [len(store.ctl("--json", "history", key).splitlines()) for key in INSIDE + BESIDE] == [1, 1, 2, 2]
    assert "/shop/prod: 1 changes" in store.ctl("retention", "list")
    store.ctl("retention", "remove", "/shop/prod")
    assert "/shop/prod" not in store.ctl("retention", "list")


def test_the_star_of_a_schema_is_literal(store):
    store.ctl("schema", "bind", "/shop/prod*", "-", stdin='{"maximum": 2}')
    assert writable(store) == []


def test_a_grant(store):
    store.enable_auth({"tenant": {"/shop/prod": "readwrite"}})
    assert writable(store, "--user=tenant:tenant-password") == INSIDE
    store.ctl("role", "revoke-permission", "tenant", "--prefix", "/shop/prod")
    assert writable(store, "--user=tenant:tenant-password") == []


def test_doctor_names_a_literal_grant_which_is_revoked_first(store):
    store.ctl("role", "add", "tenant")
    store.ctl("role", "grant-permission", "tenant", "read", "--prefix", "/shop/prod")
    store.ctl("role", "grant-permission", "tenant", "read", "/shop/prod", "/shop/proe")

    def is_named():
        done = harness.run(harness.BUILD / "cfgctl", "--timeout=60", "doctor", env=store.env(PATH=""), check=False)
        return 'role "tenant" for /shop/prod also covers' in " ".join(done.stdout.split())

    assert is_named()
    store.ctl("role", "revoke-permission", "tenant", "--prefix", "/shop/prod")
    assert not is_named()
    assert len(json.loads(store.ctl("--json", "role", "get", "tenant"))["permissions"]) == 2
