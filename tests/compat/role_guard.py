"""The stored guard of the roles, which a grant that covers the records of change sets writes."""

import json

FILES = ["store"]
GUARD = "/_cfgstore/env/roles"


def create(workspace, root):
    """Leaves FILES in `root`, and returns their content."""
    server = workspace.start(root / "store")
    server.ctl("role", "add", "ops")
    server.ctl("role", "grant-permission", "ops", "read", "/", "--prefix")
    original = content(server)
    server.kill()
    return original


def content(server):
    def revision():
        return int(server.v3("maintenance/status")["header"]["revision"])

    stored = [json.loads(server.ctl("get", GUARD, "--rev", past)) for past in (2, 3)]
    # Only a server that understands the present value leaves it alone.
    before = revision()
    server.ctl("role", "grant-permission", "ops", "read", "/shop/", "--prefix")
    return {"values": stored, "revisions of a harmless grant": revision() - before}


def read(workspace, root):
    return content(workspace.start(root / "store"))
