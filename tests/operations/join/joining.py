"""Clusters from `cfgctl cluster create` and `cfgctl join`, on loopback."""

import json
import shutil
from pathlib import Path

from harness import eventually, free_port, run


def placement(host):
    """Returns the options of a member, whose ports stay the same for each host."""
    if not hasattr(host, "ports"):
        host.ports = free_port(), free_port()
    return "--address=127.0.0.1", f"--port={host.ports[0]}", f"--peer-port={host.ports[1]}"


def create(host, *options):
    """Makes a running host the first member, and returns it."""
    host.ctl("cluster", "create", f"--name={host.name}", *placement(host), *options)
    return host


def token(member, *arguments):
    return member.ctl("token", "create", *arguments).strip()


def add_member(member, host):
    host.ctl("join", token(member, "member"), f"--name={host.name}", *placement(host))
    return host


def add_host(member, host, *options):
    host.ctl("join", token(member, "host", *options), f"--name={host.name}")
    return host


def master_key(member):
    """Returns the option with a copy of a member's master key, of which the store does not learn."""
    copy = member.dir.with_name(f"{member.dir.name}.key")
    copy.write_text("".join(file.read_text() for file in member.dir.glob("master-keys/*.key")))
    return f"--recovery-key={copy}"


def confirm_backup(member):
    """Takes a backup, and says that it has left the machine."""
    member.ctl("backup", "confirm-copy", member.ctl("backup", "create").strip())


def voters(member):
    members = json.loads(member.ctl("member", "list", "--json"))["members"]
    return sorted(found["name"] for found in members if not found["is_learner"])


def three_members(world, *options):
    first = create(world.store(), *options)
    members = [first, add_member(first, world.store()), add_member(first, world.store())]
    eventually(lambda: len(voters(first)) == 3)
    return members


def restore_after_loss(member, backup):
    """Restores a backup on a member that has kept its keys, but has lost its store and all other backups."""
    member.stop()
    (member.dir / "identity").unlink()
    shutil.rmtree(member.dir / "set-aside", ignore_errors=True)
    for file in set(Path(f"{member.dir}-backups").glob("*.tar.gz")) - {Path(backup)}:
        file.unlink()
    run(member.build / "cfgctl", "--no-start", "--timeout=0.2", "backup", "restore", backup, "--yes", env=member.env())
    member.start()
    eventually(lambda: member.call("local/role")["is_ready"])


def shifted_clock(shift):
    """Returns the variables that move a program's wall clock."""
    (library,) = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    return {"LD_PRELOAD": str(library), "FAKETIME": shift, "DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
