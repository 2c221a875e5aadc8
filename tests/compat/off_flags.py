"""Stored data: boolean flags that are off, whose rules wait in `source`, beside those that are only disabled."""

FOLDER = "/shop/flags/"
CUSTOM = '{"state": "ENABLED", "variants": {"yes": true}, "targeting": {"if": [{"<": [1.10, {"var": "n"}]}, "yes"]}}'
NAMES = "rollout", "custom", "plain", "disabled", "text"


def create(workspace, root):
    """Leaves a store in `root`, and returns its content."""
    server = workspace.start(root / "store")
    server.ctl("flag", "init", f"{FOLDER}rollout", "--add-user=alice", "--percentage=10%")
    server.ctl("set", f"{FOLDER}rollout.metadata.description", "Pay")
    server.ctl("put", f"{FOLDER}custom", CUSTOM)
    server.ctl("put", f"{FOLDER}plain", "true")
    server.ctl("put", f"{FOLDER}disabled", CUSTOM.replace("ENABLED", "DISABLED"))
    server.ctl("flag", "init", f"{FOLDER}text", "--variant=on=Buy", "--variant=off=Order", "--on")
    for name in "rollout", "custom", "plain", "text":
        server.ctl("flag", "kill", FOLDER + name)
    original = content(server)
    server.kill()
    return original


def content(server):
    values = {name: server.json("flag", "eval", FOLDER + name, "--for=alice", "n=2")[0]["value"] for name in NAMES}
    return {"flags": server.json("flag", "list", FOLDER), "values": values}


def read(workspace, root):
    server = workspace.start(root / "store")
    off = content(server)
    for name in NAMES:
        server.ctl("flag", "enable", FOLDER + name)
    return off | {"when_on": {name: server.json("get", FOLDER + name)[0]["value"] for name in NAMES}}
