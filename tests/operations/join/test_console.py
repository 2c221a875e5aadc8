"""`cfgctl console`. The console's team.test.ts has the browser, nginx and single sign-on."""

import http.client
import json
import re
import shlex
import socket
import ssl

import harness
import pytest
from harness import eventually, free_port

from operations.join.joining import add_host, create, shifted_clock, token


def certificate(world, stem, name="localhost", clock="+0", kind=("ec", "-pkeyopt", "ec_paramgen_curve:P-256")):
    files = world.dir / f"{stem}.crt", world.dir / f"{stem}.key"
    harness.run(
        "openssl", "req", "-x509", "-newkey", *kind, "-nodes", "-days", "90", "-subj", f"/CN={stem}",
        "-addext", f"subjectAltName=DNS:{name}", "-out", files[0], "-keyout", files[1],
        env=harness.environment(**shifted_clock(clock)),
    )
    return files


def options(port, cert, key):
    return f"https://localhost:{port}", f"--cert-file={cert}", f"--key-file={key}"


def enable(host, *arguments):
    return json.loads(host.ctl("console", "enable", "--json", *arguments))


def connect(port, cert=None):
    if cert:
        return http.client.HTTPSConnection("localhost", port, context=ssl.create_default_context(cafile=cert))
    return http.client.HTTPConnection("127.0.0.1", port)


def log_in(connection, password, name="admin", **headers):
    connection.request("POST", "/v3/auth/authenticate", json.dumps({"name": name, "password": password}), headers)
    response = connection.getresponse()
    response.read()
    return response.status


def status(host):
    return host.ctl("cluster", "status")


@pytest.fixture
def member(world):
    return create(world.store("--bcrypt-cost=4"))


def test_a_mistake_changes_nothing_and_a_renewal_keeps_connections(world, member):
    port, (cert, key), renewed = free_port(), certificate(world, "web"), certificate(world, "renewed")
    assert member.try_ctl("console", "enable", *options(port, key, cert)).returncode == 2
    assert "admin" not in member.ctl("user", "list")
    password, browser = enable(member, *options(port, cert, key))["password"], connect(port, cert)
    assert log_in(browser, password) == 200
    harness.run("openssl", "pkey", "-in", key, "-aes128", "-passout", "pass:word", "-out", world.dir / "encrypted")
    lines = renewed[0].read_text().splitlines(keepends=True)
    (world.dir / "chain").write_text(cert.read_text().strip() + "".join(lines[:2] + lines[3:]))
    for cause, arguments in {
        "damaged": options(port, world.dir / "chain", key),
        "must contain certificates": options(port, key, cert),
        "does not belong": options(port, cert, renewed[1]),
        "no unencrypted": options(port, cert, world.dir / "encrypted"),
        "No such file": options(port, cert, world.dir / "missing"),
        "directory": options(port, world.dir, key),
        "has expired": options(port, *certificate(world, "old", clock="-91d")),
        "not valid yet": options(port, *certificate(world, "early", clock="+1d")),
        "other.example": options(port, *certificate(world, "other", "other.example")),
        "Ed25519": options(port, *certificate(world, "edwards", kind=["ed25519"])),
        "in use": options(member.ports[0], *renewed),
        "without a path": options(f"{port}/console", *renewed),
        "--behind-proxy": [f"https://localhost:{port}"],
        "must begin with https": ["http://config.example"],
        "--allow-plain-text": ["https://config.example", "--behind-proxy", f"--listen=0.0.0.0:{port}"],
        "--admin": [*options(port, *renewed), "--admin=root"],
    }.items():
        done = member.try_ctl("console", "enable", *arguments)
        assert done.returncode == 2 and cause in done.stderr, done.stderr
    assert log_in(connect(port, cert), password) == 200

    both, link = world.dir / "from windows.pem", world.dir / "link.pem"
    both.write_text(renewed[1].read_text() + renewed[0].read_text(), "utf-8-sig", newline="\r\n")
    link.symlink_to(both)
    assert enable(member, f"https://localhost:{port}", f"--cert-file={link}")["password"] is None
    assert log_in(connect(port, renewed[0]), password) == log_in(browser, password) == 200
    assert (member.dir / "console/tls.key").stat().st_mode & 0o077 == 0
    assert password not in member.log()

    for _ in range(2):
        member.ctl("console", "disable")
    for connection in browser, connect(port, cert):
        with pytest.raises(OSError):
            log_in(connection, password)
    assert not (member.dir / "console").exists()


def test_the_member_runs_when_a_port_or_file_has_gone_bad(world, member):
    port, files = free_port(), certificate(world, "the web")
    password = enable(member, *options(port, *files))["password"]
    member.stop()
    with socket.create_server(("127.0.0.1", port)):
        member.start().ctl("put", "/a", "1")
        eventually(lambda: f"cannot listen on 127.0.0.1:{port}" in status(member))
    eventually(lambda: log_in(connect(port, files[0]), password) == 200)

    (member.dir / "console/tls.key").write_text("")
    member.restart()
    (step,) = eventually(lambda: re.findall("`sudo cfgctl (ui enable .*?)`", status(member)))
    member.ctl(*shlex.split(step))
    assert log_in(connect(port, files[0]), password) == 200
    assert "console" not in status(member).replace(str(world.dir), "")

    (member.dir / "console/settings.json").write_text("{")
    member.restart()
    eventually(lambda: "settings.json" in status(member))
    enable(member, *options(port, *certificate(world, "ending", clock="-80d")))
    assert "expires in 9 days" in status(member)


def test_the_consoles_own_certificate_needs_no_other(world):
    port, (public, key) = free_port(), certificate(world, "own")
    files = f"--console-cert-file={public}", f"--console-key-file={key}"
    world.store(f"--listen-console-urls=https://127.0.0.1:{port}", *files)
    connection = http.client.HTTPSConnection("localhost", port, context=ssl.create_default_context(cafile=public))
    world.callback(connection.close)
    connection.request("GET", "/")
    assert connection.getresponse().status == 200


def test_a_single_host_needs_authentication_and_flags_keep_their_console(world):
    port, other = free_port(), free_port()
    host = world.store("--bcrypt-cost=4", f"--listen-console-urls=http://127.0.0.1:{other}")
    proxied = "https://Config.Example:443/", "--behind-proxy", f"--listen=127.0.0.1:{port}"
    assert "cfgctl cluster create" in host.try_ctl("console", "enable", *proxied).stderr
    host.ctl("auth", "init")
    password = enable(host, *proxied, "--admin=ann")["password"]
    create(host, "--keep-users")
    eventually(lambda: log_in(connect(port), password, "ann", Origin="https://config.example") == 200)
    assert log_in(connect(port), password, "ann", Origin="https://other.example") == 403
    assert log_in(connect(port), password, "ann", Host="other.example") == 421
    assert harness.request("POST", f"http://127.0.0.1:{port}/v3/kv/range", b"{}").status == 401
    host.ctl("user", "revoke-role", "ann", "root")
    assert enable(host, *proxied)["password"] is None
    assert "--listen-console-urls" in host.ctl("console", "disable")
    assert log_in(connect(other), password, "ann") == 200


@pytest.mark.long
def test_it_outlasts_a_restore_but_not_a_move_to_another_cluster(world):
    a, port = create(world.store("--bcrypt-cost=4", f"--backup-dir={world.dir}/backups")), free_port()
    password = enable(a, f"http://localhost:{port}")["password"]
    a.ctl("backup", "create")
    a.ctl("backup", "restore", "--yes")
    eventually(lambda: log_in(connect(port), password) == 200)
    assert "on a member" in add_host(a, world.store()).try_ctl("console", "enable", "http://localhost:2390").stderr
    a.ctl("join", token(create(world.store()), "host"), "--set-aside")
    with pytest.raises(ConnectionRefusedError):
        log_in(connect(port), password)
    assert not (a.dir / "console").exists()
