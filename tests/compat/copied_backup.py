"""The record of a backup that has left the machine, and a snapshot that asks its restore to skip revisions."""

import json
import shutil

from compat.environments import ENV

FILES = ["store", "backup.db"]


def create(workspace, root):
    """Leaves FILES in `root`, and returns their content."""
    server = workspace.start(root / "store")
    server.ctl("env", "import", ENV, "-", stdin="DB_PASSWORD=secret\n")
    server.ctl("backup", "confirm-copy", server.ctl("backup", "create").strip())
    server.ctl("snapshot", "save", root / "backup.db")
    server.remove()
    shutil.rmtree(root / "store-backups")
    content = read(workspace, root)
    # It names this machine.
    (root / "store/hosts").unlink(missing_ok=True)
    return content


def read(workspace, root):
    server = workspace.start(root / "store")
    (environment,) = server.v3("environments/list", with_recovery=True)["environments"]
    server.remove()
    restore = "--json", "snapshot", "restore", "backup.db", "--data-dir=restored"
    restored = json.loads(workspace.run(workspace.build / "cfgctl", *restore, cwd=root).stdout)
    return {"elsewhere": environment["recovery"]["elsewhere"], "skips revisions": restored["revision"] > 1_000_000}
