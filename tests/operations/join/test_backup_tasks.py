"""Bringing back a prefix from a backup, and verifying one."""

import json
import os
import shutil
import time
from pathlib import Path

import pytest
from features.environments.keys import PASSWORD, PROD, declare, decrypt, envelope, refusal, reveal
from harness import eventually, run

from operations.join.joining import add_host, create, shifted_clock
from operations.join.test_backups import FIXTURE, warnings
from operations.join.test_login import Machine, user_token

RESTORE = "backup", "restore", "--prefix=/shop"


def backup(host):
    return host.ctl("backup", "create").strip()


def put(host, value, *keys):
    for key in keys:
        host.ctl("put", key, value)


def delete(host, *keys):
    for key in keys:
        host.ctl("del", key)


def values(host, *keys):
    return [host.try_ctl("get", key).stdout.strip() for key in keys]


def test_only_the_permanent_keys_of_the_prefix_return(world):
    a, keys = world.store(), ["/shop", "/shop/a", "/shop/leaked", "/shop/held", "/shopping"]
    put(a, "1", *keys)
    a.ctl("put", "/shop/session", "1", "--ttl=1h")
    file = backup(a)
    delete(a, *keys, "/shop/session")
    assert "found no backup" in refusal(a, *RESTORE, backup(a), "--yes")
    a.ctl("redact", "/shop/leaked")
    put(a, "2", "/shop/a", "/shop/new")
    a.ctl("put", "/shop/held", "2", "--ttl=1h")
    preview = a.try_ctl(*RESTORE, "--dry-run", "--json")
    assert (preview.returncode, json.loads(preview.stdout)["file"]) == (1, file)
    assert all(key in preview.stderr for key in ("/shop/leaked", "/shop/held", "/shop/new"))
    assert "--yes" in refusal(a, *RESTORE)
    assert "--strict" in refusal(a, *RESTORE, "--yes", "--strict")
    for wrong in ["--dry-run"], ["--dry-run", "--name=a"], ["--propose", "--comment=x"], ["--prefix=/"], ["--prefix="]:
        assert a.try_ctl("backup", "restore", "--yes", *wrong).returncode == 2
    assert json.loads(a.ctl(*RESTORE, "--yes", "--json"))["revision"] == json.loads(preview.stdout)["revision"] + 1
    assert values(a, *keys, "/shop/new", "/shop/session") == ["1", "1", "", "2", "", "2", ""]
    assert "nothing to restore" in a.ctl(*RESTORE)


@pytest.mark.long
def test_a_prefix_that_exceeds_a_request_returns_in_parts(world):
    a, keys, value = world.store("--max-request-bytes=65536"), [f"/shop/{n}" for n in range(15)], f'"{"x" * 40000}"'
    put(a, value, *keys)
    backup(a)
    delete(a, *keys)
    assert "2 revisions" in a.try_ctl(*RESTORE, "--yes").stderr
    assert values(a, *keys) == [value] * len(keys)


def test_a_laptop_proposes_to_restore_a_protected_prefix(world):
    a, laptop = declare(create(world.store())), Machine(world)
    put(a, "1", "/shop/n")
    file = backup(a)
    put(a, "2", "/shop/n")
    a.ctl("env", "rotate", PROD)
    a.ctl("env", "set", PROD, "DB_PASSWORD=wrong")
    a.ctl("protect", "set", "/shop/", "--approvals=1", "--role=root")
    laptop.ctl("login", user_token(a), "--name=production")
    assert "name a file" in laptop.ctl(*RESTORE, code=2)
    assert "--propose" in laptop.ctl(*RESTORE, file, "--variables=backup", "--yes", code=9)
    assert "change set 1" in laptop.ctl(*RESTORE, file, "--variables=backup", "--propose", "--comment=Undo")
    assert values(a, "/shop/n") == ["2"]
    laptop.ctl("login", user_token(a, "bob", "--role=root"), "--name=bob")
    laptop.ctl("--context=bob", "change", "approve", "1")
    a.ctl("change", "publish", "1")
    assert (values(a, "/shop/n"), reveal(a)) == (["1"], PASSWORD)


def test_a_deleted_environment_returns_for_its_hosts_and_in_another_store(world):
    a, other, key = declare(create(world.store())), world.store(), world.dir / "key"
    web = add_host(a, world.store(), f"--env={PROD}")
    a.ctl("env", "allow", PROD, "PATH")
    a.ctl("env", "set", PROD, "--plain", "PATH=/bin", f"API_TOKEN={PASSWORD}")
    a.ctl("env", "set", PROD, "URL=db://${DB_PASSWORD}")
    a.ctl("env", "recovery-key", key)
    file = backup(a)
    a.ctl("env", "rotate", PROD)
    a.ctl("env", "delete", PROD, "--yes")
    assert "--recovery-key" in refusal(other, *RESTORE, file, "--yes")
    for host, options in (a, []), (other, [file, "--recovery-key", key]):
        assert host.try_ctl(*RESTORE, *options, "--dry-run").returncode == 1
        assert PROD not in host.ctl("env", "list")
        done = host.try_ctl(*RESTORE, *options, "--yes")
        assert done.returncode == 0, done.stderr
        assert PASSWORD not in done.stdout + done.stderr
        assert ("another store" in done.stderr) == (host is other)
        found = [host.ctl("env", "get", PROD, name).strip() for name in ("URL", "PATH", "API_TOKEN")]
        assert found == [f"db://{PASSWORD}", "/bin", PASSWORD]
        assert "nothing to restore" in host.ctl(*RESTORE, *options)
    eventually(lambda: decrypt(web, envelope(a)) == PASSWORD)


def test_a_verification_says_which_secrets_it_could_open(world):
    a, laptop = declare(create(world.store())), Machine(world, CFGSTORE_DATA_DIR=str(world.dir / "none"))
    key, wrong_key, keyring, wrong_keyring = world.dir / "key", world.dir / "wrong", world.dir / "1", world.dir / "2"
    for each in keyring, wrong_keyring:
        a.ctl("keys", "new", f"--keyring={each}", "--pattern=/shop/db")
    a.ctl("put", "/shop/db", "1", f"--keyring={keyring}")
    unsealed = backup(a)
    a.ctl("env", "recovery-key", key)
    wrong_key.write_text("A" * 43 + "=")
    verify = "backup", "verify", backup(a)
    assert len(json.loads(a.ctl("backup", "verify", "--json"))["warnings"]) == 2
    assert "--recovery-key" in refusal(a, *verify, "--strict", f"--keyring={keyring}")
    assert "another store" in refusal(a, *verify, "--recovery-key", wrong_key)
    a.ctl("del", "/shop/db")
    a.ctl(*RESTORE, verify[-1], "--yes", f"--keyring={keyring}")
    assert a.ctl("get", "/shop/db", f"--keyring={keyring}") == "1\n"
    a.stop()
    assert "only its checksum" in laptop.ctl(*verify, code=1)
    assert "DB_PASSWORD" in laptop.ctl("backup", "verify", unsealed, code=1)
    verify += (f"--recovery-key={key}",)
    assert "/shop/db" in laptop.ctl(*verify, f"--keyring={wrong_keyring}", code=1)
    assert "Verified" in laptop.ctl(*verify, f"--keyring={keyring}", "--strict", CFGSTORE_CONTEXT="unreachable")
    os.truncate(verify[2], os.path.getsize(verify[2]) - 4)
    assert "altered" in refusal(a, *verify)
    assert not laptop.files()
    assert not (world.dir / "none").exists()


def test_backups_and_snapshots_are_interchangeable(world):
    a, b, snapshot = world.store(), world.host("b"), world.dir / "snapshot.db"
    assert json.loads(a.ctl("snapshot", "status", FIXTURE, "--json"))["revision"] > 1
    a.ctl("migrate", "--from", FIXTURE)
    a.ctl("snapshot", "save", snapshot)
    assert "Verified" in a.ctl("backup", "verify", snapshot)
    for command in RESTORE, RESTORE[:2]:
        put(a, "2", "/shop/n")
        a.ctl(*command, snapshot, "--yes")
        assert values(a, "/shop/n") == ["1"]
    run(a.build / "cfgctl", "snapshot", "restore", FIXTURE, "--data-dir", b.dir)
    assert values(b.start(), "/shop/n") == ["1"]


def test_a_backup_from_a_fast_clock_is_not_the_newest(world):
    a = world.store()
    file = Path(backup(a))
    shutil.copy(FIXTURE, file.with_name(file.name.replace("cfgstore-2", "cfgstore-3")))
    done = a.try_ctl("backup", "verify")
    assert (done.stdout.split()[0], "future" in done.stderr) == (str(file), True)


@pytest.mark.isolated
def test_a_laptop_starts_no_store_in_place_of_its_context(world):
    run("mount", "-t", "tmpfs", "-o", "mode=755", "none", "/var/lib")
    world.callback(run, "umount", "/var/lib")
    laptop = Machine(world)
    assert "has no store" in laptop.ctl("backup", "create", code=3)
    laptop.ctl("login", user_token(create(world.store())), "--name=production")
    for command in ("backup", "create"), ("mirror", "save", "seed"):
        said = laptop.ctl(*command, code=3)
        assert all(text in said for text in ("has no store", "production"))
    assert "only on this host" in laptop.ctl("env", "link", PROD, world.dir, "--context=production", code=2)


@pytest.mark.isolated
def test_old_backups_give_way_only_if_that_makes_enough_room(world):
    small = world.dir / "small"
    small.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=260m,mode=700", "none", small)
    world.callback(run, "umount", small)
    a = world.store(f"--backup-dir={small}")
    files = [Path(backup(a)) for _ in range(3)]
    files[0].write_bytes(bytes(5 << 20))
    files.append(Path(backup(a)))
    files[-1].write_bytes(bytes(5 << 20))
    assert "must be free" in refusal(a, "backup", "create")
    assert sorted(small.iterdir()) == files[1:]


@pytest.mark.long
def test_the_status_follows_the_hook_through_a_restore(world):
    hook = world.dir / "hook"
    hook.write_text("seq 100000 >&2; printf 'no \\033[31mbucket\\n' >&2; exit 3")
    a, b = world.store(f"--on-backup=sh {hook}"), world.store("--backup-interval=1h")
    assert "never leave" in b.ctl("cluster", "status")
    assert "never leave" not in a.ctl("cluster", "status")
    file = backup(a)
    for host in a, b:
        host.ctl("backup", "restore", file)
    eventually(lambda: "lost the --on-backup" in warnings(b))
    assert (b.dir / "lost-backup-hook").read_text() == "sh\n"
    run("sh", "-c", warnings(b).split("`")[1].removeprefix("sudo "))
    eventually(lambda: "100000 no ?[31mbucket" in warnings(a))
    assert len(warnings(a)) < 500
    eventually(lambda: not warnings(b))


def test_a_failing_hook_neither_fails_an_application_host_nor_shows_it_the_output(world):
    a = create(world.store("--on-backup=ls /sftp:hunter22"))
    web = add_host(a, world.store())
    eventually(lambda: "hunter22" in a.try_ctl("cluster", "status").stdout)
    shown = web.ctl("cluster", "status")
    assert "--on-backup failed" in shown and "hunter22" not in shown


def test_what_became_a_secret_does_not_return_as_plaintext(world):
    a, keyring = declare(world.store()), f"--keyring={world.dir}/keyring"
    a.ctl("env", "set", PROD, "PARTNER=opensesame")
    put(a, '"opensesame"', "/shop/pin")
    file = backup(a)
    a.ctl("env", "set", PROD, "PARTNER=opensesame", "--secret")
    a.ctl("env", "unset", PROD, "PARTNER")
    a.ctl("keys", "new", keyring, "--pattern=/shop/pin")
    a.ctl("keys", "reseal", keyring)
    printed = a.ctl(*RESTORE, file, "--yes", "--variables=backup")
    assert "opensesame" not in printed + a.ctl("env", "list", PROD) + values(a, "/shop/pin")[0]
    assert a.ctl("env", "get", PROD, "PARTNER") == "opensesame\n"


def test_a_sale_that_ran_during_the_backup_is_named(world):
    a = world.store()
    put(a, "5", "/shop/fee")
    a.ctl("put", "/shop/fee", "0", "--propose", "--comment=Sale")
    start, end = (time.strftime("%FT%TZ", time.gmtime(time.time() + 60 * it)) for it in (10, 120))
    a.ctl("change", "schedule", "1", "--at", start, "--until", end)

    def backup_after(shift, fee):
        a.variables = shifted_clock(shift)
        a.restart()
        eventually(lambda: values(a, "/shop/fee") == [fee])
        return backup(a)

    during, after = backup_after("+11m", "0"), backup_after("+3h", "5")
    delete(a, "/shop/fee")
    assert "change set 1" in refusal(a, *RESTORE, during, "--yes", "--strict")
    a.ctl(*RESTORE, after, "--yes", "--strict")
