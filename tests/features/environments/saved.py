"""What the tests of saved copies share."""

import json
import shutil
import stat

from features.environments.keys import PROD
from harness import eventually
from operations.join.joining import placement

BEFORE_RESTORE = "env", "export", PROD, "--before-restore"


def copies(host):
    return sorted(host.dir.glob(f"saved/*/{PROD.replace('/', '+')}"))


def displaced(host):
    return sorted(host.dir.glob("saved/*/*@before-restore"))


def until_followed(store, host):
    """Waits until all saved copies of a host are from the present store."""
    cluster_id = int(store.call("maintenance/status", {})["header"]["cluster_id"])

    def stores():
        return {json.loads(copy.read_text().splitlines()[2])["cluster_id"] for copy in copies(host)}

    eventually(lambda: stores() == {cluster_id}, "the copies of the restored store")


def lose_and_restore(member, backup, *options):
    """Deletes all that a cluster's only member has, and restores a backup there.

    The recovery key is beside the data directory. If it is missing, the member must run.
    """
    key = member.dir.with_name(f"{member.dir.name}.key")
    if not key.exists():
        member.ctl("env", "recovery-key", key)
    member.stop()
    shutil.rmtree(member.dir)
    shutil.rmtree(f"{member.dir}-backups", ignore_errors=True)
    names = f"--name={member.name}", *placement(member)
    member.start().ctl("backup", "restore", backup, "--recovery-key", key, *names, *options)


def bring_back(host, writer):
    writer.ctl("env", "import", PROD, "-", "--reader=laravel", "--before-restore", stdin=host.ctl(*BEFORE_RESTORE))


def change(writer, host, *assignments, readers=2):
    """Sets variables, and waits until the host has saved them for all readers."""
    revision = json.loads(writer.ctl("env", "set", PROD, *assignments, "--json"))["revision"]

    def is_saved(copy):
        # The folder of a site's user opens only after its first copy is written.
        is_open = copy.parent.name == "mirror" or copy.parent.stat().st_mode & stat.S_IXGRP != 0
        return is_open and json.loads(copy.read_text().splitlines()[2])["revision"] >= revision

    eventually(lambda: [is_saved(it) for it in copies(host)] == [True] * readers, "the saved copies")
