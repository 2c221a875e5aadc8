"""The stored data of hosts' rights to variables, and the note of an automatic redaction."""

import base64
import json

from operations.join.joining import placement, token

from compat.workspace import b64

FILES = ["backup.db"]
ENV, LIMIT = "shop/prod", "cfgstore:read-only-variables"


def create(workspace, root):
    """Leaves FILES in `root`, and returns their content."""
    server = workspace.start(root / "store", "--bcrypt-cost=4")
    server.ctl("cluster", "create", "--name=one", *placement(server))
    server.ctl("env", "import", ENV, "-", stdin="NAME=Shop\nLOGIN=example")
    server.ctl("env", "set", ENV, "LOGIN=example", "--secret")
    token(server, "host", "--env", ENV, "--reusable", "--ttl=365d")
    token(server, "host", "--env", ENV, "--reusable", "--ttl=365d", "--write-variables")
    server.ctl("user", "add", "web:example")
    for role in f"prefix:/{ENV}/", LIMIT:
        server.ctl("user", "grant-role", "web", role)
    original = content(server)
    server.ctl("snapshot", "save", root / "backup.db")
    server.kill()
    return original


def content(server):
    def may_write(key):
        return server.try_ctl("--user=web:example", "put", f"/{ENV}/{key}", '"Other"').returncode == 0

    found = server.v3("kv/range", key=b64("/_cfgstore/join/"), range_end=b64("/_cfgstore/join0"))["kvs"]
    records = [json.loads(base64.b64decode(it["value"])) for it in found]
    tokens = [record for record in records if "secret_hash" in record and record["kind"] == "host"]
    return {
        "tokens": sorted([it["roles"], it.get("writes_variables", False)] for it in tokens),
        "may_write": {key: may_write(key) for key in ("limit", "env/NAME")},
        "note": json.loads(server.ctl("get", "/_cfgstore/redact/last")),
    }


def read(workspace, root):
    workspace.run(workspace.build / "cfgctl", "snapshot", "restore", "backup.db", "--data-dir=restored", cwd=root)
    return content(workspace.start(root / "restored"))
