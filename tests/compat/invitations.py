"""The stored data of invitations, and an approval for an environment by its application's approver."""

from operations.secure.inviting import accept, invite, login

# What each fixture holds.
FILES = {"store": ["store", "secrets"], "backup": ["backup.db", "secrets"]}


def create(workspace, root):
    """Leaves FILES in `root`. No invitation stays open, because it would expire."""
    server = workspace.start(root / "store", "--bcrypt-cost=4")
    server.ctl("put", "/shop/prod/fee", 1)
    server.enable_auth({})
    secrets = invite(server, "dev", "approver"), invite(server, "guest", "viewer", "shop/prod")
    (root / "secrets").write_text(" ".join(secrets))
    accept(server, secrets[0])
    server.ctl("invite", "revoke", "guest")
    server.ctl("protect", "set", "/shop/prod/", "--approvals=1", "--role=cfgstore:approver:shop/prod")
    server.ctl("put", "/shop/prod/fee", 2, "--propose", "--comment=why")
    server.ctl(*login("dev"), "change", "approve", 1)
    content = server.json("invite", "list")[0]
    server.ctl("snapshot", "save", root / "backup.db")
    server.kill()
    # It names this machine.
    (server.dir / "hosts").unlink(missing_ok=True)
    return content


def read(workspace, root):
    if (root / "backup.db").exists():
        workspace.run(workspace.build / "cfgctl", "snapshot", "restore", "backup.db", "--data-dir=store", cwd=root)
    server = workspace.start(root / "store")
    used, revoked = (accept(server, it) for it in (root / "secrets").read_text().split())
    server.ctl(*login("dev"), "change", "publish", 1)
    return server.json("invite", "list")[0] | {
        "refused": ["used" in used, "revoked" in revoked],
        "user": server.json("user", "get", "dev"),
        "fee": server.ctl("get", "/shop/prod/fee"),
    }
