"""The format "cfgstore displaced values 1", which `cfgctl env export --before-restore` reads without a server."""

import shutil

from features.environments.keys import switch_off
from harness import eventually

from compat.environments import DOTENV, ENV
from compat.workspace import Server

FILE = "saved/mirror/shop+prod@before-restore"
FILES = ["host"]


def create(workspace, root):
    """Leaves FILES in `root`, and returns what the store has shown before its restore."""
    server = workspace.start(root / "store")
    server.ctl("env", "create", ENV)
    server.ctl("env", "allow", ENV, "HTTP_TIMEOUT")
    server.ctl("env", "import", ENV, "-", stdin=DOTENV)
    server.ctl("env", "link", ENV, root, "--force")
    backup = server.ctl("backup", "create").strip()

    server.ctl("env", "rotate", ENV)
    server.ctl("env", "set", ENV, "DB_PASSWORD=second", "API_TOKEN=y-${HOST}", "TITLE=Grüße\n🙂", "EMPTY=")
    content = {"export": server.ctl("env", "export", ENV)}
    server.restart()
    server.ctl("backup", "restore", backup, "--yes", "--variables=backup")
    eventually((server.dir / FILE).exists, "the displaced values")

    switch_off(server)
    (root / "host" / FILE).parent.mkdir(parents=True)
    shutil.copy(server.dir / FILE, root / "host" / FILE)
    (workspace.directory / "links").unlink()
    return content


def read(workspace, root):
    """No server starts, because it would remove the file after its time."""
    return {"export": Server(workspace, root / "host", [], None).ctl("env", "export", ENV, "--before-restore")}
