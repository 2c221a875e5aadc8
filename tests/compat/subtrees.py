"""Stored data of feature level 16: rules of protection and retention for a key and the folder below it."""

KEYS = "/shop/prod", "/shop/prod/limit", "/shop/prod-eu/limit"


def create(workspace, root):
    """Leaves a store in `root`, and returns its content."""
    server = workspace.start(root / "store")
    server.ctl("retention", "set", "/shop/prod", "--count=2")
    for value in range(3):
        for key in KEYS:
            server.ctl("put", key, value)
    server.ctl("protect", "set", "/shop/prod", "--approvals=0", "--require-release")
    original = content(server)
    server.kill()
    return original


def content(server):
    return {
        "protection": server.v3("protection/list")["rules"],
        "retention": server.v3("history/listretention")["retention"],
        "history": {key: server.json("history", key) for key in KEYS},
    }


def read(workspace, root):
    return content(workspace.start(root / "store"))
