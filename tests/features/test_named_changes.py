"""A command changes only what it names, and `compare` counts every difference."""

import datetime
import json

import harness
import pytest


@pytest.fixture
def store(world):
    return world.store("--bcrypt-cost=4")


def as_json(store, *arguments):
    return json.loads(store.ctl("--json", *arguments))


def test_adding_a_user_takes_a_flag_from_nobody(store):
    def has_flag(name, user):
        return as_json(store, "flag", "eval", f"/flags/{name}", "--for", user)["value"]

    store.ctl("flag", "init", "/flags/live", "--on")
    store.ctl("flag", "set", "/flags/live", "--add-user", "anna")
    assert has_flag("live", "anna") and has_flag("live", "bob")
    store.ctl("flag", "set", "/flags/live", "--percentage=0%", "--yes")
    assert has_flag("live", "anna") and not has_flag("live", "bob")

    store.ctl("flag", "init", "/flags/new")
    store.ctl("flag", "set", "/flags/new", "--add-user", "anna", "--on")
    assert has_flag("new", "anna") and not has_flag("new", "bob")


def test_a_protection_rule_keeps_its_settings(store):
    def demands(*options):
        rule = as_json(store, "protect", "set", "/shop/", *options)
        return rule["require_release"], rule["compare_responses"]

    assert demands("--approvals=0", "--compare-responses") == (True, True)
    assert demands("--approvals=0") == (True, True)
    assert demands("--no-compare-responses") == (True, False)
    assert demands("--no-require-release") == (False, False)


def test_a_retention_rule_keeps_its_limits(store):
    def limits(*options):
        rule = as_json(store, "retention", "set", "/shop/", *options)
        return rule["count"], rule["max_age_secs"] // 86_400

    assert limits("--count=5", "--max-age=2d") == (5, 2)
    assert limits("--count=6") == (6, 2)
    assert limits("--max-age=3d") == (6, 3)
    assert limits("--no-max-age") == (6, 0)


def test_a_notification_rule_keeps_its_settings(world):
    store = world.host("store", variables={"CFGSTORE_SECRET_HOOK": "example"}).start()
    rule = "notify", "set", "hook", "--prefix=/quiet/", f"--webhook=http://127.0.0.1:{harness.free_port()}"
    store.ctl(*rule, "--secret=env:CFGSTORE_SECRET_HOOK", "--kinds=put", "--values")
    before = store.ctl("notify", "list")
    store.ctl(*rule)
    assert store.ctl("notify", "list") == before
    store.ctl(*rule, "--secret=", "--no-values")
    assert "not signed" in store.ctl("notify", "list")


def test_a_schedule_is_merged_with_edits_of_other_fields(store):
    store.ctl("put", "/shipping", '{"fee": 5, "days": 3, "zone": 1}')
    store.ctl("set", "/shipping.fee", 0, "--propose", "--comment", "Free")
    store.ctl("set", "/shipping.zone", 2)

    def schedule(**delay):
        start = datetime.datetime.now(datetime.UTC) + datetime.timedelta(**delay)
        return store.try_ctl("change", "schedule", 1, "--at", start.strftime("%Y-%m-%dT%H:%M:%SZ"))

    assert schedule(days=1).returncode == 0
    store.ctl("set", "/shipping.days", 2)
    # On a busy machine, the time may have passed before the command arrives.
    harness.eventually(lambda: schedule(seconds=2).returncode == 0)
    harness.eventually(lambda: store.ctl("get", "/shipping.fee").strip() == "0")
    assert json.loads(store.ctl("get", "/shipping")) == {"fee": 0, "days": 2, "zone": 2}

    store.ctl("change", "revert", 1)
    assert json.loads(store.ctl("get", "/shipping")) == {"fee": 5, "days": 2, "zone": 2}


def test_compare_counts_variables_and_secrets(store):
    def compare(*options):
        return store.try_ctl("compare", "/shop/staging/", "/shop/prod/", *options).returncode

    for name in "shop/staging", "shop/prod":
        store.ctl("env", "import", name, "-", stdin="PER_PAGE=20\n")
    assert compare() == 0
    store.ctl("env", "set", "shop/prod", "PER_PAGE=5", "EXTRA=1")
    assert [compare(), compare("--except=env/PER_PAGE"), compare("--except=env/EXTRA")] == [1, 1, 1]
    others = "--except=env/PER_PAGE", "--except=env/EXTRA"
    assert compare(*others) == 0

    store.ctl("env", "set", "shop/staging", "DB_PASSWORD", stdin="a-long-example-password")
    assert compare(*others) == 1
    store.ctl("env", "set", "shop/prod", "DB_PASSWORD", stdin="a-long-example-password")
    assert [compare(*others), compare(*others, "--secrets")] == [1, 0]


def test_a_reader_previews_an_import_and_learns_nothing_about_a_secret(store):
    store.ctl("env", "import", "shop/prod", "-", stdin="PER_PAGE=20\nDB_PASSWORD=a-long-example-password\n")
    store.enable_auth({"reader": {"/shop/prod/": "read"}})

    def preview(password, *options):
        command = "--user=reader:reader-password", "env", "import", "shop/prod", "-", *options
        done = store.try_ctl(*command, stdin=f"PER_PAGE=5\nDB_PASSWORD={password}\n")
        return done.returncode, done.stdout, done.stderr

    right = preview("a-long-example-password", "--dry-run")
    assert right[0] == 0 and "PER_PAGE" in right[1]
    assert preview("another-example-password", "--dry-run") == right
    assert preview("another-example-password")[0] != 0
    assert store.ctl("env", "get", "shop/prod", "PER_PAGE").strip() == "20"
