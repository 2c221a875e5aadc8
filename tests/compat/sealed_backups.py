"""Version 1 of the sealed backup, the unsealed backup whose CA's key is sealed, and the record that a store seals."""

import random
import shutil
import tarfile
from pathlib import Path

from harness import eventually

from compat.workspace import Workspace

BACKUPS = ["unsealed.tar.gz", "sealed.tar.gz"]
FILES = [*BACKUPS, "recovery.key"]


def create(workspace: Workspace, root: Path) -> dict:
    """Leaves FILES in `root`, and returns what their restores show."""
    server = workspace.start(root / "store")
    server.ctl("cluster", "create", "--name=a", "--address=127.0.0.1")
    server.ctl("env", "create", "shop/prod")
    server.ctl("env", "set", "shop/prod", "DB_SENHA=plain", "DB_PASSWORD=secret")
    shutil.copy(server.ctl("backup", "create").strip(), root / "unsealed.tar.gz")
    server.ctl("env", "recovery-key", root / "recovery.key")
    # The ciphertext must fill more than one of the wrapper's blocks, and of age's chunks.
    for number in range(2):
        server.ctl("put", f"/noise/{number}", f'"{random.Random(number).randbytes(30_000).hex()}"')
    shutil.copy(server.ctl("backup", "create").strip(), root / "sealed.tar.gz")
    server.remove()
    return read(workspace, root)


def read(workspace: Workspace, root: Path) -> dict:
    content = {}
    for name in BACKUPS:
        server = workspace.start(root / f"from-{name}")
        server.ctl("backup", "restore", root / name, "--recovery-key", root / "recovery.key", "--name=a")
        content[name] = {
            "export": eventually(lambda server=server: server.ctl("env", "export", "shop/prod")),
            "ca": (server.dir / "cluster/clients.crt").read_text(),
        }
        if name == "sealed.tar.gz":
            with tarfile.open(server.ctl("backup", "create").strip()) as archive:
                content["next backup"] = archive.getnames()
        server.remove()
    return content
