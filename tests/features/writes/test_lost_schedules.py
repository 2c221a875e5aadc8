"""A schedule ends with the password of its user, and the command that ends it says so."""

import json
from datetime import UTC, datetime, timedelta

import pytest

ROOT = "--user=root:root-password"
NEW_PASSWORD = "a-new-password\n"


@pytest.mark.parametrize(
    "command",
    [
        (ROOT, "user", "passwd", "anna"),
        (ROOT, "user", "delete", "anna"),
        ("--user=anna:anna-password", "user", "change-password"),
    ],
    ids=["passwd", "delete", "change-password"],
)
def test_only_the_users_own_schedules_are_named(world, command):
    store = world.store("--bcrypt-cost=4")
    store.enable_auth({user: {"/shop/": "readwrite"} for user in ("anna", "bob")})
    tomorrow = (datetime.now(UTC) + timedelta(days=1)).isoformat(timespec="seconds")

    numbers = {}
    for user in "anna", "bob":
        proposal = "--json", "put", f"/shop/{user}", "1", "--propose", "--comment=sale"
        numbers[user] = json.loads(store.ctl("--user=anna:anna-password", *proposal))["change_set"]
        store.ctl(f"--user={user}:{user}-password", "change", "schedule", numbers[user], "--at", tomorrow)

    done = store.try_ctl(*command, stdin=NEW_PASSWORD)
    assert done.returncode == 0, done.stderr
    assert f"change set {numbers['anna']} will miss its start" in done.stderr
    assert done.stderr.count("will miss") == 1
