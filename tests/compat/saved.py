"""The formats "cfgstore saved copy 1" and "cfgstore overrides 1", which programs read without a server."""

import json
import re
import shutil

from compat.environments import DOTENV, ENV, linked
from compat.workspace import Server
from features.environments.keys import switch_off
from harness import eventually

# A data directory for each value of a copy's `stands_in`.
STANDS_IN = {"whole": None, "lost-key": "master_key", "lost-data": "environment"}
FILES = list(STANDS_IN)


def content_of(host, root):
    # Only newer versions name secrets in a comment, which is no stored content.
    export = re.sub(r"\A# cfgstore secrets: .*\n\n", "", host.ctl("env", "export", ENV, "--host-copy"))
    return {
        "variables": linked(host, root),
        "export": export,
        "overrides": host.json("env", "override", ENV),
    }


def keep(server, target):
    """Switches the server off once it has saved its copy, and puts only the two formats into `target`."""
    copy = server.dir / "saved/mirror/shop+prod"
    eventually(lambda: json.loads(copy.read_text().splitlines()[2])["stands_in"] == STANDS_IN[target.name])
    switch_off(server)
    target.mkdir(mode=0o700)
    for folder in "saved", "overrides":
        shutil.copytree(server.dir / folder, target / folder)


def create(workspace, root, is_restored=False):
    """Leaves FILES in `root`, and returns what the running store has shown. After a restore, copies name ancestors."""
    server = workspace.start(root / "store")
    server.ctl("env", "create", ENV)
    if is_restored:
        server.ctl("backup", "restore", server.ctl("backup", "create").strip(), "--yes")
    server.ctl("env", "allow", ENV, "HTTP_TIMEOUT")
    server.ctl("env", "import", ENV, "-", stdin=DOTENV + 'TITLE="Grüße\n🙂"\nEMPTY=\n')
    server.ctl("env", "rotate", ENV)
    server.ctl("env", "set", ENV, "DB_PASSWORD=second")
    server.ctl("env", "link", ENV, root, "--force")
    stored = content_of(server, root)
    server.ctl("env", "override", ENV, "HOST=db2", "DB_PASSWORD=emergency", "URL=${HOST}:1", "API_TOKEN=y-${HOST}")
    content = {"overridden": content_of(server, root), "stored": stored}
    keep(server, root / "whole")
    shutil.rmtree(server.dir / "master-keys")
    keep(server.start(), root / "lost-key")
    shutil.copytree(root / "whole", root / "emptied")
    keep(workspace.start(root / "emptied"), root / "lost-data")
    (workspace.directory / "links").unlink()
    return dict.fromkeys(FILES, content)


def read(workspace, root):
    content = {}
    for name in FILES:
        host = Server(workspace, root / name, [], None)
        overridden = content_of(host, root)
        shutil.rmtree(host.dir / "overrides")
        content[name] = {"overridden": overridden, "stored": content_of(host, root)}
    return content
