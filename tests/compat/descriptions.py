"""Stored data with the descriptions of keys, which need no feature level above that of environments."""

from compat.workspace import b64

FILES = {"backup": ["backup.db"]}


def create(workspace, root):
    """Leaves FILES in `root`, and returns their content."""
    server = workspace.start(root / "store")
    server.cfgctl("put", "/shop/prod/fee", 5)
    texts = {"/shop/prod/fee": "Gebühr, in euros", "/shop/prod/flags/gone": "Its key is gone", "/shop/emptied": ""}
    server.v3("keys/describe", descriptions=[{"key": b64(key), "text": text} for key, text in texts.items()])
    server.cfgctl("env", "import", "shop/prod", "-", "--descriptions", stdin=b"# In the header\nNAME=Shop\n")
    original = server.v3("keys/descriptions")
    server.ctl("snapshot", "save", root / "backup.db")
    server.kill()
    return original


def read(workspace, root):
    workspace.run(workspace.build / "cfgctl", "snapshot", "restore", "backup.db", "--data-dir=store", cwd=root)
    return workspace.start(root / "store").v3("keys/descriptions")
