"""What outlasts a restore, and how a working cluster follows one. The crate `backup` tests each kind of change."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest
from features.environments.keys import PASSWORD, PROD, STAGING, declare, decrypt, envelope, refusal, reveal
from harness import eventually, run

from operations.join.joining import add_host, add_member, create, three_members, token, voters
from operations.join.test_backups import backups, reads, while_down
from operations.join.test_login import Machine, user_token


def backup(host):
    return host.ctl("backup", "create").strip()


def restore(host, file, *options):
    return json.loads(host.ctl("backup", "restore", file, "--yes", "--json", *options))


def users(host):
    return set(json.loads(host.ctl("user", "list", "--json"))["users"])


def add_users(host, *names):
    for name in names:
        host.ctl("user", "add", name, "--no-password")


def test_withdrawals_outlast_two_restores_and_a_host_that_has_joined_stays(world):
    a, anna = declare(create(world.store())), Machine(world)
    gone = add_host(a, world.store())
    anna.ctl("login", user_token(a, "anna"), "--name=shop")
    revoked, used = token(a, "host", "--reusable", "--ttl=1d"), token(a, "host", "--prefix=/shop/", "--env", PROD)
    a.ctl("put", "/shop/n", "1")
    file = backup(a)

    a.ctl("user", "delete", "anna")
    a.ctl("token", "revoke", revoked)
    a.ctl("cluster", "remove", gone.name)
    (late := world.store()).ctl("join", used, f"--name={late.name}")
    add_users(a, "bob")
    declare(a, STAGING).ctl("env", "grant", STAGING, f"--host={late.name}")
    a.ctl("env", "rotate", PROD)
    a.ctl("env", "set", PROD, "DB_PASSWORD=second")
    a.ctl("put", "/shop/n", "2")
    said = refusal(a, "backup", "restore", file, "--yes")
    assert f"DB_PASSWORD of {PROD}" in said and "--variables=current" in said and f"NAME of {PROD}" not in said

    newcomer = world.store()
    for _ in range(2):
        kept = restore(a, file, "--variables=current")["kept"]
        assert (kept["deleted_users"], kept["removed_machines"]) == (["anna"], [gone.name])
        assert kept["joined_machines"] == [late.name] and f"DB_PASSWORD of {PROD}" in kept["variables"]
        assert users(a) == {"root", f"host:{a.name}", f"host:{late.name}"}
        assert (reveal(a), reveal(a, STAGING)) == ("second", PASSWORD)
        reads(late, "1")
        eventually(lambda: late.ctl("put", "/shop/n", "3"))
        eventually(lambda: decrypt(late, envelope(a, STAGING)) == PASSWORD)
        anna.ctl("get", "/shop/n", code=5)
        assert all(newcomer.try_ctl("join", ended).returncode for ended in (revoked, used))

    kept = restore(a, file, "--variables=backup")["kept"]
    assert f"DB_PASSWORD of {STAGING}" in kept["variables"] and f"DB_PASSWORD of {PROD}" not in kept["variables"]
    assert reveal(a) == reveal(a, STAGING) == PASSWORD and "anna" not in users(a)
    eventually(lambda: decrypt(late, envelope(a, STAGING)) == PASSWORD)


def test_a_stopped_store_and_a_newer_backup_know_of_a_deletion(world):
    a = world.store("--backup-interval=24h")
    add_users(a, "anna", "bob", "cleo")
    a.ctl("put", "/shop/n", "1")
    eventually(lambda: backups(a, "scheduled"))
    file = backup(a)
    a.ctl("put", "/shop/n", "2")
    a.ctl("user", "delete", "anna")
    eventually(lambda: backups(a)[-1].name.endswith("-access.tar.gz") and str(backups(a)[-1]) > file)

    # The store is lost, and its backups are on another machine.
    copies = shutil.copytree(backups(a)[-1].parent, world.dir / "copies")
    new = world.store()
    assert restore(new, shutil.copy(file, copies))["kept"] == {"deleted_users": ["anna"]}
    assert users(new) == {"bob", "cleo"}

    # A newer backup that is damaged gives way to the one before it.
    damaged = copies / Path(backup(a)).name
    damaged.write_bytes(b"\x1f\x8b damaged")
    done = world.store().try_ctl("backup", "restore", copies / Path(file).name, "--yes")
    assert "deleted users: anna" in done.stdout and f"{damaged} cannot be used" in done.stderr, done.stderr
    (backups(a)[-1].parent / damaged.name).unlink()

    # The backup that has followed the deletion has the wrong value, so it is not chosen.
    assert json.loads(a.ctl("backup", "restore", "--prefix=/shop/", "--yes", "--json"))["file"] == file
    a.ctl("user", "delete", "bob")
    a.kill()
    assert "deleted users: anna, bob" in while_down(a, "restore", file, "--yes").stdout
    assert users(a.start()) == {"cleo"}


def test_a_later_backup_undoes_the_restore_of_an_earlier_one(world):
    a = world.store()
    add_users(a, "anna", "bob")
    a.ctl("notify", "set", "audit", "--prefix=/shop/", "--dogstatsd")
    earlier = backup(a)
    add_users(a, "cleo")
    later = backup(a)
    a.ctl("user", "delete", "anna")
    a.ctl("notify", "remove", "audit")
    assert restore(a, earlier)["kept"]["notification_rules"] == ["audit"]
    assert users(a) == {"bob"}
    a.ctl("user", "delete", "bob")
    restore(a, later)
    assert users(a) == {"cleo"} and "audit" not in a.ctl("notify", "list")


def test_a_prefix_needs_the_choice_of_variables_too(world):
    a = declare(world.store())
    a.ctl("put", "/shop/n", "1")
    command = "backup", "restore", backup(a), "--prefix=/shop/", "--yes"
    a.ctl("put", "/shop/n", "2")
    a.ctl("env", "set", PROD, "DB_PASSWORD=second")
    assert "--variables=current" in refusal(a, *command)
    assert f"the current variables: DB_PASSWORD of {PROD}" in a.ctl(*command, "--variables=current")
    assert (a.ctl("get", "/shop/n"), reveal(a)) == ("1\n", "second")
    a.ctl(*command, "--variables=backup")
    assert reveal(a) == PASSWORD


def test_the_choice_of_old_variables_is_recorded_with_a_schema_and_without_an_environment(world):
    a, schema = world.store(), world.dir / "schema.json"
    schema.write_text('{"type": "integer"}')
    a.ctl("schema", "bind", "/shop/n", schema)
    file = backup(a)
    restore(a, file, "--variables=backup")
    assert declare(a).ctl("get", "/_cfgstore/env/released") == "1\n"


def test_a_snapshot_jumps_and_members_that_are_restored_one_by_one_agree(world):
    a, file = declare(world.store()), world.dir / "snapshot.db"
    a.ctl("snapshot", "save", file)
    last = json.loads(a.ctl("put", "/n", "1", "--json"))["revision"]

    def restored(name, *options):
        command = "snapshot", "restore", file, f"--data-dir={world.dir / name}", "--json", *options
        found = json.loads(run(a.build / "cfgctl", *command).stdout)
        return found["revision"], found["cluster_id"]

    assert last < restored("first")[0] < restored("second")[0]
    peers = "--initial-cluster=x=http://127.0.0.1:1,y=http://127.0.0.1:2,z=http://127.0.0.1:3"
    x, y = (restored(name, peers, f"--name={name}", "--variables=backup") for name in "xy")
    assert x == y and x[0] > last and restored("z", peers, "--name=z")[1] != x[1]


def test_several_members_undo_no_deletion_and_repeat_no_revision(world):
    a, file = world.store(), world.dir / "snapshot.db"
    add_users(a, "anna", "bob")
    a.ctl("snapshot", "save", file)
    a.ctl("user", "delete", "anna")
    alone = "--initial-cluster=x=http://127.0.0.1:1"
    several = f"{alone},y=http://127.0.0.1:2"

    def restored(*options):
        command = "snapshot", "restore", file, f"--data-dir={a.dir}", "--name=x", "--json", *options
        return run(a.build / "cfgctl", *command, check=False)

    a.stop()
    moved = a.dir.rename(f"{a.dir}.1800000000")
    said = restored(several).stderr
    assert "deleted users: anna" in said and "only this member" in said and not a.dir.exists(), said
    assert json.loads(restored(alone).stdout)["kept"] == {"deleted_users": ["anna"]}

    # Only a store that was restored from the same snapshot, and has gone on, is left.
    shutil.rmtree(moved)
    shutil.rmtree(a.dir)
    assert restored(several, "--bump-revision=1000000005", "--mark-compacted").returncode == 0
    a.dir.rename(moved)
    assert "--bump-revision 2000000000 --mark-compacted" in restored(several).stderr
    assert restored(several, "--bump-revision=2000000000", "--mark-compacted").returncode == 0


def test_a_working_cluster_follows_the_restore_and_hides_no_write(world):
    a, b, c = three_members(world)
    declare(a).ctl("env", "grant", PROD, f"--host={c.name}")
    web = add_host(a, world.store())
    a.ctl("put", "/shop/n", "1")
    add_users(a, "anna")
    file = backup(b)
    a.ctl("put", "/shop/n", "2")
    a.ctl("user", "delete", "anna")
    acknowledged, has_ended = [], Event()

    def keep_writing():
        for number in range(100_000):
            if has_ended.is_set():
                return
            if c.try_ctl("put", f"/late/{number}", "1").returncode == 0:
                acknowledged.append(f"/late/{number}")

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(keep_writing)
        try:
            eventually(lambda: acknowledged)
            result = restore(b, file)
        finally:
            has_ended.set()
        writer.result()

    assert (sorted(result["joined_members"]), result["missing_members"]) == (sorted([a.name, c.name]), [])
    eventually(lambda: "Healthy. Failures tolerated now: 1" in a.try_ctl("cluster", "status").stdout)
    for host in a, b, c, web:
        reads(host, "1")
    assert "anna" not in users(c) and decrypt(c, envelope(c)) == PASSWORD
    # From the first write that is reported on, each one is reported or is in the restored store.
    known = {*result["written_meanwhile"], *b.ctl("get", "/late/", "--prefix", "--keys-only").split()}
    is_known = [key in known for key in acknowledged]
    assert is_known == sorted(is_known)
    eventually(lambda: not any((member.dir / "restore-token").exists() for member in (a, b, c)))


@pytest.mark.long
def test_a_member_that_cannot_follow_stops_the_restore_and_one_that_is_down_is_named(world):
    a, b, c = three_members(world)
    file = backup(a)
    (c.dir / "restore-token").mkdir()
    said = refusal(a, "backup", "restore", file, "--yes")
    assert f"do not answer: {c.name}" in said and "stop the other members" in said
    eventually(lambda: b.ctl("put", "/shop/n", "1") and not (b.dir / "restore-token").exists())

    c.kill()
    eventually(lambda: a.ctl("put", "/shop/n", "2"))
    result = restore(a, file)
    assert (result["joined_members"], result["missing_members"]) == ([b.name], [c.name])
    add_member(a, c.start(wait=False))
    eventually(lambda: len(voters(a)) == 3)


def begin_restore(world, member, file, follower):
    """Returns once `follower` has its token, and the cluster refuses writes."""
    command = member.build / "cfgctl", "--no-start", "backup", "restore", file, "--yes"
    process = world.spawn(*command, env=member.env())
    eventually((follower.dir / "restore-token").is_file, pause=0.01)
    return process


@pytest.mark.long
def test_an_interrupted_restore_is_given_up_or_finishes_by_itself(world):
    a, b, c = three_members(world)
    a.ctl("put", "/shop/n", "1")
    file = backup(a)
    a.ctl("put", "/shop/n", "2")

    # The third member cannot answer, so the first one dies before its switch.
    (c.dir / "restore-token").mkdir()
    command = begin_restore(world, a, file, b)
    for ended in command, a:
        ended.kill()
    eventually(lambda: f"{a.name} is restoring a backup" in b.try_ctl("user", "add", "x", "--no-password").stderr)
    assert "is restoring a backup" in refusal(b, "put", "/shop/meanwhile", "1")
    a.start()
    eventually(lambda: b.ctl("put", "/shop/n", "3") and not (b.dir / "restore-token").exists())
    assert "meanwhile" not in b.ctl("get", "/shop/", "--prefix", "--keys-only")

    # The command and the second member die after that member's answer.
    command = begin_restore(world, a, file, b)
    eventually(lambda: b.ctl("get", f"/_cfgstore/join/restore/answer/{b.name}"))
    for ended in command, b:
        ended.kill()
    (c.dir / "restore-token").rmdir()
    reads(c, "1")
    b.start(wait=False)
    eventually(lambda: len(voters(a)) == 3)
    reads(b, "1")
