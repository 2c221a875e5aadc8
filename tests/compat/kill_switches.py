"""Stored data of feature level 14: a rule with a kill switch, its use, and a change set that it has stopped."""

import time

FLAG, OTHER, ROLE = "/shop/flags/checkout", "/shop/flags/search", "on call 100%"
KILL = "--user", "dana:dana-password", "flag", "kill"
# What each fixture holds.
FILES = {"store": ["store"], "backup": ["backup.db"]}


def create(workspace, root):
    """Leaves FILES in `root`, and returns their content."""
    server = workspace.start(root / "store", "--bcrypt-cost=4")
    server.ctl("flag", "init", FLAG)
    server.ctl("flag", "init", OTHER, "--on")
    server.enable_auth({"dana": {"/shop/": "read"}})
    server.ctl("role", "add", ROLE)
    server.ctl("user", "grant-role", "dana", ROLE)
    server.ctl("protect", "set", "/shop/", "--approvals=1", "--role=root", "--kill-switch", ROLE)
    server.ctl("flag", "enable", FLAG, "--propose", "--comment", "Launch")
    server.v3("changesets/setperiod", id=1, period={"start_unix_ms": int(time.time() + 3600) * 1000})
    server.ctl("change", "unschedule", 1)
    server.ctl(*KILL, FLAG, "--comment", "Payments fail")
    original = content(server)
    server.ctl("snapshot", "save", root / "backup.db")
    server.kill()
    return original


def content(server):
    return {
        "rules": server.json("protect", "list"),
        "conflicts": server.v3("changesets/get", id=1)["change_set"]["conflicts"],
        "record": server.v3("changesets/get", id=2)["change_set"],
        "log": server.json("history", FLAG),
    }


def read(workspace, root):
    if (root / "backup.db").exists():
        workspace.run(workspace.build / "cfgctl", "snapshot", "restore", "backup.db", "--data-dir=store", cwd=root)
    server = workspace.start(root / "store")
    server.ctl(*KILL, OTHER)
    return content(server) | {"flags": server.json("flag", "list", "/shop/")}
