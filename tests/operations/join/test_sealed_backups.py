"""A backup reveals nothing without the recovery key, and nobody alters it unnoticed."""

import gzip
import hashlib
import json
import os
import shutil
import struct
import tarfile
import zlib
from pathlib import Path

import pytest
from features.environments.keys import PASSWORD, PROD, declare, master_keys, refusal, reveal
from features.terminal.terminal import Terminal
from harness import Host, World, eventually, run

from operations.join.joining import add_host, add_member, create, token
from operations.join.test_backups import backups, reads, warnings
from operations.join.test_status import complaints

SEALED = ["sealed.json", "backup.age"]
NOT_SEALED = "this backup is not sealed"


def backup(host: Host) -> Path:
    return Path(host.ctl("backup", "create").strip())


def parts(file: Path) -> dict[str, bytes]:
    with tarfile.open(file) as archive:
        return {entry.name: archive.extractfile(entry).read() for entry in archive}


def forge(file: Path, old: bytes, new: bytes) -> bytes:
    """Replaces bytes of a sealed backup, and corrects each checksum that needs no key."""
    ciphertext = parts(file)["backup.age"]
    checksums = (hashlib.sha256(each).hexdigest().encode() for each in (ciphertext, ciphertext.replace(old, new)))
    content = gzip.decompress(file.read_bytes()).replace(old, new).replace(*checksums)
    block = struct.pack("<BHH", 1, len(content), len(content) ^ 0xFFFF) + content
    return file.read_bytes()[:10] + block + struct.pack("<II", zlib.crc32(content), len(content))


def test_a_cluster_seals_its_ca_and_then_everything(world: World) -> None:
    remote, key, newer_key = world.dir / "remote", world.dir / "key", world.dir / "newer.key"
    remote.mkdir()
    a = create(world.store(f"--on-backup=cp -t {remote}"))
    assert len(master_keys(a)) == 1
    b = add_member(a, world.store())
    a.ctl("put", "/shop/DB_SENHA", "segredo-4711")
    unsealed = backup(a)
    assert b"segredo-4711" in parts(unsealed)["snapshot.db"]
    assert not any(b"PRIVATE KEY" in gzip.decompress(file.read_bytes()) for file in backups(a))
    assert "not sealed" in complaints(a) and a.try_ctl("cluster", "status").returncode == 0

    b.ctl("env", "recovery-key", key)
    assert "sealed" not in complaints(a)
    for member in a, b:
        eventually(lambda member=member: list(parts(backups(member)[-1])) == SEALED)
    eventually((remote / backups(a)[-1].name).exists)
    sealed = backup(a)
    for text in b"PRIVATE KEY", b"CERTIFICATE", b"segredo", b"DB_SENHA", b"127.0.0.1", b'"cp"', b"age1":
        assert text not in gzip.decompress(sealed.read_bytes())
    assert sorted(json.loads(parts(sealed)["sealed.json"])) == ["key_id", "sha256", "store", "time_ms", "version"]
    listed = a.ctl("backup", "list").splitlines()
    for file, is_marked in (sealed, False), (unsealed, True):
        assert [line.endswith("not sealed") for line in listed if str(file) in line] == [is_marked]

    # The member needs no recovery key.
    a.ctl("del", "/shop/DB_SENHA")
    a.ctl("backup", "restore", sealed, "--prefix=/shop/", "--yes")
    assert "segredo-4711" in a.ctl("get", "/shop/DB_SENHA")
    a.ctl("backup", "verify")
    a.ctl("snapshot", "status", sealed)

    rotated = json.loads(a.ctl("env", "rotate", "--master", newer_key, "--json"))["backup"]
    assert a.try_ctl("backup", "verify", rotated, "--recovery-key", key).returncode == 1
    for file in sealed, rotated:
        a.ctl("backup", "verify", file, "--recovery-key", newer_key, "--strict")


def test_another_machine_needs_the_key_and_notices_every_change(world: World) -> None:
    a, other, key = declare(world.store()), world.store(), world.dir / "key"
    a.ctl("put", "/other/n", "1")
    unsealed = backup(a)
    shutil.copy(next(a.dir.glob("master-keys/*.key")), key)
    assert "seals its backups from now on" in a.try_ctl("backup", "verify", "--recovery-key", key).stderr
    sealed, with_key = backup(a), f"--recovery-key={key}"
    other.ctl("put", "/own", "1")

    checked = other.try_ctl("backup", "verify", sealed)
    assert checked.returncode == 1 and "only its checksum" in checked.stdout and "--recovery-key" in checked.stderr
    readers = [
        ("snapshot", "status", sealed),
        ("snapshot", "restore", sealed, "--data-dir", world.dir / "new"),
        ("migrate", "--from", sealed, "--prefix=/other/"),
        ("backup", "restore", sealed, "--prefix=/shop/", "--yes"),
    ]
    restore = "backup", "restore", "--yes"
    for command in *readers, (*restore, sealed):
        done = run(other.build / "cfgctl", *command, env=other.env(), check=False)
        assert done.returncode == 2 and "--recovery-key" in done.stderr, done.stderr

    # These lie in gzip's header, a block's header, tar's header, sealed.json, its padding, the ciphertext, tar's end,
    # and gzip's trailer.
    content, changed = sealed.read_bytes(), world.dir / "changed.tar.gz"
    places = 0, 3, 4, 9, 10, 120, 560, 1000, 1600, 3500, len(content) - 20, len(content) - 1
    wrong = [content[:place] + bytes([content[place] ^ 0x10]) + content[place + 1 :] for place in places]
    wrong += [content + b"\0", content + gzip.compress(b""), content[:-1], gzip.compress(gzip.decompress(content))]
    header, end = json.loads(parts(sealed)["sealed.json"]), parts(sealed)["backup.age"][-32:]
    assert forge(sealed, end, end) == content
    wrong += [forge(sealed, end, end[::-1]), forge(sealed, header["store"].encode(), b"0" * len(header["store"]))]
    for each in wrong:
        changed.write_bytes(each)
        refusal(other, *restore, changed, with_key)
    changed.write_bytes(wrong[2])
    assert "altered" in refusal(other, "backup", "verify", changed)
    assert other.ctl("get", "/own") == "1\n" and not (other.dir / "set-aside").exists()

    # An unsealed file in the place of a sealed one cannot be told from an earlier backup, but never passes for sealed.
    shutil.copy(unsealed, changed)
    assert NOT_SEALED in refusal(other, "backup", "verify", changed, with_key, "--strict")
    assert NOT_SEALED in other.try_ctl(*restore, changed, with_key).stderr
    assert reveal(other) == PASSWORD

    # The store knows since when it seals, and so does an earlier sealed backup, in --backup-dir or beside the file.
    folder = world.dir / "downloads"
    folder.mkdir(mode=0o700)
    substitute = shutil.copy(unsealed, folder / backup(a).name)
    for command in restore, (*restore, "--prefix=/other/"), ("backup", "verify"):
        assert "may have replaced it" in refusal(a, *command, substitute)
    elsewhere = world.dir / "elsewhere"
    elsewhere.mkdir(mode=0o700)
    shutil.copy(sealed, elsewhere)
    other.flags += [f"--backup-dir={elsewhere}", "--backup-interval=0"]
    other.restart()
    for command in restore, (*restore, "--prefix=/other/"), ("backup", "verify"), ("migrate", "--from"):
        assert "may have replaced it" in refusal(other, *command, substitute, with_key)
    shutil.move(elsewhere / sealed.name, folder)
    assert "may have replaced it" in refusal(other, *restore, substitute, with_key)
    a.ctl("backup", "verify", unsealed)
    a.ctl("snapshot", "save", world.dir / "snapshot")
    a.ctl("backup", "verify", world.dir / "snapshot")
    assert "may have replaced it" in refusal(other, *restore, shutil.copy(world.dir / "snapshot", changed))

    fresh = world.store()
    for command in readers:
        run(fresh.build / "cfgctl", "--timeout=60", *command, with_key, env=fresh.env())
    assert reveal(fresh) == PASSWORD and fresh.ctl("get", "/other/n") == "1\n"
    run("sh", "-c", 'cat "$0" | "$1" backup verify /dev/stdin "$2"', sealed, a.build / "cfgctl", with_key, env=a.env())


def test_a_newer_backup_needs_its_key_and_counts_only_if_it_is_sealed(world: World) -> None:
    a, key, folder = declare(world.store()), world.dir / "key", world.dir / "copies"
    folder.mkdir(mode=0o700)
    for name in "anna", "bob":
        a.ctl("user", "add", name, "--no-password")
    unsealed = shutil.copy(backup(a), folder)
    a.ctl("env", "recovery-key", key)
    sealed = shutil.copy(backup(a), folder)
    a.ctl("user", "delete", "anna")
    shutil.copy(backup(a), folder)
    a.ctl("user", "delete", "bob")
    a.ctl("snapshot", "save", planted := folder / backup(a).name)

    new = world.store()
    done = new.try_ctl("backup", "restore", sealed, "--yes", "--json", f"--recovery-key={key}")
    assert json.loads(done.stdout)["kept"]["deleted_users"] == ["anna"]
    assert f"{planted} cannot be used (it is not sealed" in done.stderr

    planted.unlink()
    said = refusal(world.store(), "backup", "restore", unsealed, "--yes")
    assert "may have revocations" in said and "--recovery-key" in said


def test_without_the_key_an_unsealed_backup_restores_with_a_new_ca(world: World) -> None:
    a, new = create(world.store()), world.store()
    web = add_host(a, world.store())
    a.ctl("put", "/shop/n", "1")
    file = backup(a)
    a.remove()
    assert "join again" in new.try_ctl("backup", "verify", file).stderr
    terminal = Terminal([str(new.build / "cfgctl"), "backup", "restore", str(file)], new.env(), world.dir, 60, 500)
    world.callback(terminal.close)
    terminal.wait_for("[y/N]")
    terminal.send("n\r")
    assert terminal.wait() != 0 and "--recovery-key" in terminal.text() and not (new.dir / "set-aside").exists()
    done = new.try_ctl("backup", "restore", file)
    assert done.returncode == 0 and "new CA" in done.stderr and "cfgctl join" in done.stderr, done.stderr
    new.ctl("put", "/shop/n", "2")
    new.ctl("cluster", "remove", web.name)
    web.ctl("join", token(new), "--set-aside")
    reads(web, "2")
    assert "sealed_ca_keys" in json.loads(parts(backup(new))["backup.json"])


def test_a_store_that_lacks_its_key_takes_no_unsealed_backup(world: World) -> None:
    a, key = declare(world.store()), world.dir / "key"
    a.ctl("env", "recovery-key", key)
    a.stop()
    shutil.rmtree(a.dir / "master-keys")
    a.flags.append("--backup-interval=1h")
    assert "env unlock" in refusal(a.start(), "backup", "create")
    eventually(lambda: "lacks the master key that seals" in warnings(a))
    a.ctl("env", "rotate", PROD, "--recovery-key-lost")
    assert "env recovery-key" in refusal(a, "backup", "create") and not backups(a)
    a.ctl("env", "recovery-key", world.dir / "newer.key")
    assert list(parts(backup(a))) == SEALED


@pytest.mark.long
def test_no_file_holds_the_plaintext_while_a_backup_is_read(world: World) -> None:
    a, scratch = world.store(), world.dir / "scratch"
    scratch.mkdir()
    for number in range(40):
        a.ctl("put", f"/shop/{number}", f'"{"segredo-" * 12_000}"')
    a.ctl("env", "recovery-key", world.dir / "key")
    verify = world.spawn(a.build / "cfgctl", "backup", "verify", backup(a), env=a.env(TMPDIR=str(scratch)))
    largest = 0
    while verify.poll() is None:
        for descriptor in Path(f"/proc/{verify.pid}/fd").glob("*"):
            try:
                content = descriptor.read_bytes() if os.readlink(descriptor).startswith(str(scratch)) else b""
            except OSError:
                continue
            assert b"segredo" not in content
            largest = max(largest, len(content))
    assert verify.returncode == 0 and largest > 1 << 20 and not list(scratch.iterdir())
