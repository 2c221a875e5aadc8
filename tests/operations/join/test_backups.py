"""Automatic backups, and `cfgctl backup`."""

import json
import os
import re
import shutil
import tarfile
import time
from pathlib import Path
from subprocess import CompletedProcess

import pytest
from harness import Host, World, eventually, run

from operations.join.joining import (
    add_host,
    add_member,
    create,
    master_key,
    placement,
    restore_after_loss,
    three_members,
    token,
    voters,
)

# A single host's backup in which /shop/n is 1. Later versions must keep restoring it.
FIXTURE = Path(__file__).with_name("backup-1.tar.gz")


def backups(host: Host, kind: str = "*") -> list[Path]:
    return sorted(Path(f"{host.dir}-backups").glob(f"cfgstore-*-{kind}.tar.gz"))


def newest_has(host: Host, text: str) -> bool:
    assert backups(host)
    with tarfile.open(backups(host)[-1]) as archive:
        assert archive.getnames() == ["backup.json", "snapshot.db"]
        return text.encode() in archive.extractfile("snapshot.db").read()


def status(host: Host) -> dict:
    return json.loads(host.ctl("status", "--json"))


def warnings(host: Host) -> str:
    return "\n".join(status(host).get("warnings", []))


def age(host: Host) -> float:
    return float(re.search(r"^cfgstore_backup_age_seconds (.*)", host.ctl("metrics"), re.MULTILINE)[1])


def reads(host: Host, value: str) -> None:
    eventually(lambda: host.php('echo cfgstore_get("/shop/n");') == value, pause=0.2)


def while_down(host: Host, *arguments: str) -> CompletedProcess:
    return run(host.build / "cfgctl", "--no-start", "--timeout=0.2", "backup", *arguments, env=host.env())


@pytest.mark.parametrize("size", [2, 3], ids=["learner", "voter"])
def test_hosts_follow_a_lost_cluster_to_a_new_machine(world: World, size: int) -> None:
    a = create(world.store("--backup-keep=1"))
    members = [a, *(add_member(a, world.store()) for _ in range(size - 1))]
    eventually(lambda: len(backups(a, "scheduled")) == 1)
    a.ctl("put", "/shop/n", "1")
    a.ctl("cluster", "rotate-ca")
    web = add_host(a, world.store())
    identity = rf'"name":"{web.name}","token":"[^"]+","stage":"joined"'
    record = re.search(identity, a.ctl("get", "--prefix", "/_cfgstore/join/key/"))[0]
    eventually(lambda: newest_has(a, record) and len(backups(a, "membership")) == 1)
    assert len(backups(a, "scheduled")) == 1
    file = shutil.copy(backups(a)[-1], world.dir)
    a.ctl("put", "/shop/n", "2")
    reads(web, "2")
    new, key = world.store(), master_key(a)
    assert "still has a majority" in new.try_ctl("backup", "restore", file, key, f"--name={a.name}").stderr
    for member in members:
        member.remove()
    # All members have the same IP address here, so the port chooses one.
    assert members[-1].name in new.ctl("backup", "restore", file, key, f"--port={members[-1].ports[0]}")
    reads(web, "1")
    eventually(lambda: web.try_ctl("put", "/shop/n", "3").returncode == 0)
    reads(new, "3")


def test_a_survivor_restores_its_own_data_and_old_members_join_again(world: World) -> None:
    a, b, c = three_members(world)
    b.ctl("put", "/shop/n", "1")
    b.ctl("backup", "create")
    assert "stop the other members" in b.try_ctl("backup", "restore", "--yes", "--name=other").stderr
    b.ctl("put", "/shop/n", "2")
    a.kill()
    c.kill()
    assert "unconfirmed" in b.ctl("backup", "create")
    b.ctl("backup", "restore", "--yes")
    for old in a, c:
        reads(add_member(b, old.start(wait=False)), "2")
    eventually(lambda: len(voters(b)) == 3)
    assert not any("LOST" in member.log() for member in (a, b, c))


def test_members_that_were_stopped_for_a_restore_join_by_hand(world: World) -> None:
    a, b, c = three_members(world)
    a.ctl("put", "/shop/n", "1")
    file = shutil.copy(a.ctl("backup", "create").strip(), world.dir)
    a.ctl("put", "/shop/n", "2")
    a.ctl("backup", "create")
    b.stop()
    c.stop()

    a.ctl("backup", "restore", file, "--yes")
    for_both = token(a, "member", "--uses=2")
    for old in b, c:
        old.start(wait=False).ctl("join", for_both, f"--name={old.name}", *placement(old))

    eventually(lambda: "Healthy. Failures tolerated now: 1" in a.try_ctl("cluster", "status").stdout)
    for member in a, b, c:
        reads(member, "1")


def test_a_learner_that_runs_through_a_restore_gives_up_its_store(world: World) -> None:
    a = create(world.store())
    b = add_member(a, world.store())
    assert "out of its cluster" in b.try_ctl("backup", "restore", FIXTURE, "--yes").stderr
    restore_after_loss(a, a.ctl("backup", "create").strip())
    eventually(lambda: "restored without this host" in b.try_ctl("cluster", "status").stdout)
    add_member(a, b).ctl("put", "/shop/n", "1")


def test_members_that_have_written_since_a_restore_keep_their_data(world: World) -> None:
    a, b, c = three_members(world)
    file = a.ctl("backup", "create").strip()
    eventually(lambda: len(voters(b)) == len(voters(c)) == 3)
    b.pause()
    c.pause()
    a.ctl("backup", "restore", file, "--yes")
    restored = int(time.time())
    # The others stop writing once they have found it.
    a.stop()
    b.resume()
    c.resume()
    eventually(lambda: time.time() > restored + 1.1 and b.try_ctl("put", "/shop/n", "2").returncode == 0)
    a.start()
    assert b.restart().call("local/role")["node"]["kind"] == "member"
    assert b.ctl("get", "/shop/n") == "2\n"


def test_a_member_that_was_down_during_a_restore_does_not_revive_its_cluster(world: World) -> None:
    a = create(world.store())
    b = add_member(a, world.store())
    eventually(lambda: f'"client_port": {b.ports[0]}' in (a.dir / "cluster/node.json").read_text())
    file = b.ctl("backup", "create").strip()
    a.kill()
    b.ctl("backup", "restore", file, "--yes")
    run("cp", "-a", a.dir, world.dir / "down")

    def returns_as_a_host() -> bool:
        """A member waits only a second for the answer, which a busy machine may miss."""
        a.remove()
        shutil.rmtree(a.dir)
        run("cp", "-a", world.dir / "down", a.dir)
        return a.start().call("local/role")["node"]["kind"] == "host"

    eventually(returns_as_a_host)
    assert (a.dir / "set-aside/1/wal").is_dir()


# The stored member has the default ports.
@pytest.mark.isolated
def test_a_stored_backup_of_a_cluster_is_restored(world: World) -> None:
    """It has the members `a` and `b`, and a reusable token for /shop/. Later versions must keep restoring it."""
    a, fixture = world.store(), FIXTURE.with_name("cluster-backup-1.tar.gz")
    assert "only member, a at" in a.ctl("backup", "restore", fixture, "--name=a")
    web = world.store()
    web.ctl("join", a.ctl("get", "/token", "--raw").strip())
    reads(web, "1")
    assert web.try_ctl("put", "/other", "1").returncode == 5


def test_a_rotation_takes_a_backup_and_an_older_one_tells_hosts_what_to_do(world: World) -> None:
    a = create(world.store())
    web = add_host(a, world.store())
    # Beside the newer backups, its restore would keep their CA.
    old = shutil.copy(a.ctl("backup", "create").strip(), world.dir)
    assert "take a backup" in a.ctl("cluster", "rotate-ca")
    authority = (a.dir / "cluster/clients.crt").read_text().splitlines()[1]
    eventually(lambda: newest_has(a, authority))
    web.restart()
    eventually(lambda: (web.dir / "cluster/ca.crt").read_text().count("BEGIN") == 1)
    eventually(lambda: authority in (web.dir / "cluster/ca.crt").read_text())
    new, key = world.store(), master_key(a)
    a.remove()
    new.ctl("backup", "restore", old, key)
    eventually(lambda: f"cluster remove {web.name}" in web.try_ctl("cluster", "status").stdout)
    new.ctl("cluster", "remove", web.name)
    web.ctl("join", token(new), "--set-aside")


def test_a_restore_in_place_keeps_a_newer_ca(world: World) -> None:
    a = create(world.store())
    file = a.ctl("backup", "create").strip()
    a.ctl("cluster", "rotate-ca")
    newest = (a.dir / "cluster/clients.crt").read_text()
    a.ctl("backup", "restore", file, "--yes")
    assert (a.dir / "cluster/clients.crt").read_text() == newest
    b = world.store()
    b.ctl("put", "/own", "1")
    b.ctl("backup", "create")
    b.ctl("join", token(a, "member"), "--set-aside", "--name=b", *placement(b))
    eventually(lambda: len(backups(b, "scheduled")) == 1)
    assert "LOST" not in b.log()


def test_a_restore_asks_first_and_never_repeats_a_revision(world: World) -> None:
    a, b = world.store(), world.store()
    a.ctl("put", "/shop/n", "2")
    assert "--yes" in a.try_ctl("backup", "restore", FIXTURE).stderr
    damaged, content = world.dir / "damaged", FIXTURE.read_bytes()
    for wrong in b"", content[:-20], content[:-8] + bytes(4) + content[-4:]:
        damaged.write_bytes(wrong)
        assert "try another backup" in a.try_ctl("backup", "restore", damaged, "--yes").stderr
    assert not list((a.dir / "staged").iterdir())
    reads(a, "2")
    a.ctl("backup", "restore", FIXTURE, "--yes")
    reads(a, "1")
    assert (a.dir / "set-aside/1/wal").is_dir()
    a.ctl("put", "/shop/n", "3")
    b.ctl("backup", "restore", FIXTURE)
    assert status(b)["revision"] > status(a)["revision"]
    assert "cfgstore_backup" not in a.ctl("metrics")
    assert not backups(a)


def test_failures_are_reported_until_they_are_repaired(world: World) -> None:
    directory, remote = world.dir / "chosen", world.dir / "remote"
    directory.touch()
    a = world.host("a", f"--on-backup=cp -t {remote}", variables={"CFGSTORE_BACKUP_DIR": str(directory)}).start()
    a.ctl("put", "/shop/n", "1")
    eventually(lambda: "cannot back up" in warnings(a))
    assert age(a) > 10**9
    directory.unlink()
    eventually(lambda: "--on-backup failed" in warnings(a))
    remote.mkdir()
    eventually(lambda: not warnings(a))
    assert age(a) < 93600
    assert [file.name for file in remote.iterdir()] == [file.name for file in directory.iterdir()]


def test_a_store_that_cannot_start_is_restored(world: World) -> None:
    a = create(world.store())
    a.ctl("put", "/shop/n", "1")
    file = a.ctl("backup", "create").strip()
    a.stop()
    (a.dir / "identity").write_text("damaged")
    assert run(a.build / "cfgstored", "--data-dir", a.dir, check=False).returncode == 1
    assert file in while_down(a, "list").stdout
    assert "when the server starts" in while_down(a, "restore", "--yes").stdout
    assert a.start().ctl("get", "/shop/n").strip() == "1"


@pytest.mark.isolated
def test_a_nearly_full_disk_gets_no_backup(world: World) -> None:
    small = world.dir / "small"
    small.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=8m,mode=700", "none", small)
    world.callback(run, "umount", small)
    assert "must be free" in world.store(f"--backup-dir={small}").try_ctl("backup", "create").stderr
    assert not list(small.iterdir())


@pytest.mark.isolated
def test_root_restores_a_private_file_as_the_user_of_the_store(world: World) -> None:
    world.dir.chmod(0o755)
    program = shutil.copy(world.build / "cfgstored", world.dir)
    a = world.host("a", program=["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", program])
    private = world.dir / "private"
    for directory in a.dir, private:
        directory.mkdir(mode=0o700)
    os.chown(a.dir, 65534, 65534)
    file = shutil.copy(FIXTURE, private)
    (a.dir / "staged").symlink_to(private)
    assert "denied" in a.start().try_ctl("backup", "restore", file).stderr
    (a.dir / "staged").unlink()
    a.ctl("backup", "restore", file)
    reads(a, "1")
    assert {path.lstat().st_uid for path in a.dir.rglob("*")} == {65534}
