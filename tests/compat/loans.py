"""A host that lends an environment to two access rules after a restore, and the store's record that ends one loan."""

import json
import shutil

from features.environments.keys import switch_off
from harness import eventually, run

from compat.displaced import FILE
from compat.environments import ENV

FILES = ["store"]


def create(workspace, root):
    """Leaves FILES in `root`, and returns their content."""
    server = workspace.start(root / "store")
    server.ctl("env", "import", ENV, "-", stdin="DB_PASSWORD=first\n")
    server.ctl("env", "link", ENV, root, "--force")
    backup = shutil.copy(server.ctl("backup", "create").strip(), workspace.directory / "loans.tar.gz")
    for role in "kept", "revoked":
        server.ctl("role", "add", role)
        server.ctl("role", "grant-permission", role, "read", "--prefix", f"/{ENV}/")
    (server.dir / "local-access").write_text("user:7001=kept\nuser:7002=revoked\n")
    server.ctl("env", "set", ENV, "DB_PASSWORD=second")
    server.restart().restart()

    lost = "identity", "wal", "snapshot", "checkpoint", "progress", "../store-backups"
    run("rm", "-rf", *lost, cwd=switch_off(server).dir)
    server.start()
    server.ctl("backup", "restore", backup, "--yes")
    eventually(lambda: len(loans(server)) == 2, "the loans")
    with_both = (server.dir / FILE).read_text()
    server.try_ctl("role", "delete", "revoked")
    original = content(server)

    # The host has ended before it could save the end of that loan.
    (switch_off(server).dir / FILE).write_text(with_both)
    (workspace.directory / "links").unlink()
    run("rm", "-rf", "set-aside", "hosts", *server.dir.glob("saved/*/shop+prod"), cwd=server.dir)
    return original


def loans(server):
    return json.loads((server.dir / FILE).read_text().splitlines()[2])["loans"]


def content(server):
    eventually(lambda: len(loans(server)) == 1, "the end of a loan")
    return {"loans": loans(server), "rules": (server.dir / "last.rules").read_text()}


def read(workspace, root):
    return content(workspace.start(root / "store"))
