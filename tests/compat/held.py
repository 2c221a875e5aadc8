"""A host that holds on to variables after the restore of a lost store, and the store's records of what is released."""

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
    server.ctl("env", "import", ENV, "-", stdin="DB_PASSWORD=first\nOLD=1\nSPARE=1\n")
    server.ctl("env", "link", ENV, root, "--force")
    backup = shutil.copy(server.ctl("backup", "create").strip(), workspace.directory / "held.tar.gz")
    server.ctl("env", "set", ENV, "DB_PASSWORD=second", "ADDED=1")
    server.ctl("env", "unset", ENV, "OLD")
    server.restart()

    lost = "identity", "wal", "snapshot", "checkpoint", "progress", "../store-backups"
    run("rm", "-rf", *lost, cwd=switch_off(server).dir)
    server.start()
    server.ctl("backup", "restore", backup, "--yes")
    server.ctl("env", "unset", ENV, "SPARE")
    eventually(lambda: "SPARE" not in (server.dir / FILE).read_text(), "the deletion")
    server.ctl("user", "add", "host:web", "--no-password")
    server.ctl("env", "revoke", ENV, "--host=web")
    original = content(server)

    switch_off(server)
    (workspace.directory / "links").unlink()
    run("rm", "-rf", "set-aside", "hosts", FILE.removesuffix("@before-restore"), cwd=server.dir)
    return original


def content(server):
    def variables(*options):
        return json.loads(server.ctl("env", "export", ENV, "--json", *options))["variables"]

    eventually(lambda: server.try_ctl("env", "export", ENV, "--host-copy").returncode == 0, "the mirror")
    # Without a revision, `env get` gives the held value.
    revision = server.v3("maintenance/status")["header"]["revision"]
    return {
        "served": variables("--host-copy"),
        "stored": server.ctl("env", "get", ENV, "DB_PASSWORD", f"--revision={revision}"),
        "records": [server.ctl("get", "--prefix", f"/_cfgstore/env/{it}/") for it in ("released", "revoked")],
    }


def read(workspace, root):
    return content(workspace.start(root / "store"))
