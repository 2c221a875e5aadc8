"""The stored data of feature level 15, a replaced master key, and a host's list of unix users."""

from compat.workspace import b64

# What each fixture holds.
FILES = {"store": ["store"], "backup": ["backup.db", "new.key"]}
ENV = "shop/prod"


def content_of(server):
    (record,) = server.json("env", "access", "--reveals")
    # A restore adds a gap.
    record["gaps"] = [it for it in record["gaps"] if it["cause"] != "restored"]
    return {
        "record": record,
        "history": server.json("history", f"/{ENV}/env/DB_PASSWORD"),
        "limit": server.json("history", f"/{ENV}/limit"),
    }


def create(workspace, root):
    """Leaves FILES in `root`."""
    server = workspace.start(root / "store", "--name=one")
    server.ctl("env", "import", ENV, "-", stdin="DB_PASSWORD=first\nAPI_TOKEN=earlier")
    server.ctl("env", "export", ENV)
    server.stop()
    (server.dir / "unrecorded-reveals").touch()
    server.start().ctl("env", "link", ENV, root, "--unix-user=nobody", "--force")
    server.ctl("env", "rotate", "--master", root / "new.key")
    server.ctl("env", "set", ENV, "DB_PASSWORD=second")
    server.ctl("redact", f"/{ENV}/env/", "--secrets")
    server.call("kv/put", {"key": b64(f"/{ENV}/limit"), "value": b64("1")}, {"cfgstore-roles": f"cfgstore:site:{ENV}"})
    content = content_of(server)
    server.ctl("snapshot", "save", root / "backup.db")
    server.kill()
    # These name this machine.
    (server.dir / "hosts").unlink(missing_ok=True)
    (workspace.directory / "links").unlink()
    return content


def read(workspace, root):
    if (root / "backup.db").exists():
        restore = "snapshot", "restore", "backup.db", "--data-dir=store", "--name=one", "--recovery-key=new.key"
        workspace.run(workspace.build / "cfgctl", *restore, cwd=root)
    server = workspace.start(root / "store", "--name=one")
    return content_of(server) | {
        "values": server.json("env", "export", ENV),
        "users": [it["name"] for it in server.json("env", "access", ENV)[0]["unix_users"] if it["kind"] == "user"],
    }
