"""Commands name the consequences that their users would otherwise find later."""

import contextlib
import socket
import socketserver
import threading
from urllib.parse import urlsplit

import harness
import pytest


def stderr_of(host, *arguments):
    done = host.try_ctl(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.mark.parametrize("mode", [0o700, 0o750])
def test_authentication_locks_out_the_group(world, mode):
    store = world.store()
    store.dir.chmod(mode)
    assert ("user:www-data=ROLE" in stderr_of(store, "auth", "init")) == (mode == 0o750)


def test_a_restore_names_repeated_revisions_and_open_members(world):
    store, file = world.store(), world.dir / "snapshot.db"
    store.ctl("snapshot", "save", file)

    def restore(name, *options):
        directory = f"--data-dir={world.dir / name}"
        return harness.run(harness.BUILD / "cfgctl", "snapshot", "restore", file, directory, *options).stderr

    assert restore("a", "--bump-revision=100", "--mark-compacted") == ""
    warnings = restore("b", "--name=b", "--initial-cluster=b=http://127.0.0.1:2380")
    assert "revisions will repeat" not in warnings and "admit everybody" in warnings
    file = harness.ROOT / "tests/operations/join/backup-1.tar.gz"
    assert "revisions will repeat" in restore("c")


def test_an_instance_without_a_check_stays_listed(world):
    store = world.store()
    assert "stays listed" in stderr_of(store, "service", "register", "web", "--port=80")
    assert stderr_of(store, "service", "register", "web", "--port=80", "--ttl=1h") == ""


def test_a_strict_rollback_undoes_no_write_after_its_check(world):
    store, keyring = world.store(), world.dir / "keyring.json"
    store.ctl(f"--keyring={keyring}", "keys", "new", "--pattern=/*")
    for value in "12":
        store.ctl(f"--keyring={keyring}", "put", "/a", value)
    # A rollback loads its keyring during the check.
    colleague = world.dir / "colleague"
    put = f"{harness.BUILD}/cfgctl --endpoints={store.socket} --keyring={keyring} put /a 3"
    colleague.write_text(f"#!/bin/sh\n{put} >/dev/null && cat {keyring}\n")
    colleague.chmod(0o700)
    done = store.try_ctl(f"--keyring=command:{colleague}", "rollback", "/a", "--to=2", "--strict")
    assert done.returncode == 4, done.stderr
    assert store.ctl(f"--keyring={keyring}", "get", "/a").strip() == "3"


@pytest.mark.parametrize("command, code", [("cp --strict", 4), ("mv --strict", 4), ("cp", 0)])
def test_a_strict_copy_takes_only_the_value_that_it_has_checked(world, command, code):
    store = world.store("--listen-client-urls", "http://127.0.0.1:0")
    store.ctl("put", "/a", '"checked"')

    def forward(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if b'"checked"' in data:
                    store.ctl("put", "/a", '"later"')
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def serve(client, *_):
        with socket.create_connection(("127.0.0.1", urlsplit(store.url).port)) as member:
            threading.Thread(target=forward, args=(client, member)).start()
            forward(member, client)

    relay = world.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), serve))
    threading.Thread(target=relay.serve_forever, args=(0.05,)).start()
    world.callback(relay.shutdown)
    endpoints = f"--endpoints=http://127.0.0.1:{relay.server_address[1]}"
    done = harness.run(harness.BUILD / "cfgctl", endpoints, *command.split(), "/a", "/b", check=False)
    assert done.returncode == code, done.stderr
    assert ("later" in store.try_ctl("get", "/b").stdout) == (code == 0)
