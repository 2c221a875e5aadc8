"""A refused join names its cause, changes nothing, and leaves no token in a log."""

import base64
import socket

import pytest
from harness import eventually, free_port, run

from operations.join.joining import add_host, add_member, create, placement, shifted_clock, token


@pytest.fixture
def member(world):
    return create(world.store("--log-level=debug"))


def refused(member, host, text, cause, *options):
    def state():
        return [member.ctl(what, "list", "--json") for what in ("token", "member", "user")], host.call("local/role")

    before = state()
    done = host.try_ctl("join", text, *options)
    assert done.returncode and cause in done.stderr, done.stderr
    assert state() == before
    assert text[50:90] not in member.log() + host.log() + done.stderr


def altered(text, change):
    """Changes the bytes of a token, and corrects its CRC-32C."""
    content, crc = change(base64.urlsafe_b64decode(text[5:] + "==")[4:]), 0xFFFFFFFF
    for byte in content:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return "cfg1_" + base64.urlsafe_b64encode((crc ^ 0xFFFFFFFF).to_bytes(4, "little") + content).decode().rstrip("=")


def at_port(text, port):
    return altered(text, lambda content: content[:57] + f"127.0.0.1:{port}".encode())


def test_tokens_that_no_longer_work(world, member):
    expired, used, revoked, good = token(member, "--ttl=1s"), token(member), token(member), token(member)
    world.store().ctl("join", used, "--name=first")
    member.ctl("token", "revoke", revoked)
    eventually(lambda: "expired" in member.ctl("token", "list"))
    host = world.store("--log-level=debug")
    refused(member, host, expired, "token has expired")
    refused(member, host, used, "is used up")
    refused(member, host, revoked, "was revoked")
    refused(member, host, good[:-4], "cut short")
    refused(member, host, good, "name First is taken", "--name=First")
    refused(member, host, good, "--name", "--name=a b")
    (world.dir / "token").write_text(f'"{good[:60]}\r\n{good[60:]}"\r\n', "utf-16")
    assert host.ctl("join", f"@{world.dir}/token") == host.ctl("join", "-", stdin=good)


def test_a_token_of_another_kind(world, member):
    host, text = world.store(), token(member)
    refused(member, host, text, "for an application host", *placement(host))
    refused(member, host, altered(text, lambda content: b"\0" + content[1:]), "is a host token", *placement(host))
    text = token(member, "user", "admin", "--role=root")
    refused(member, host, text, "cfgctl login")
    laptop = world.host("laptop")
    assert "cfgctl login" in run(laptop.build / "cfgctl", "join", text, env=laptop.env(), check=False).stderr
    assert not laptop.dir.exists()
    refused(member, host, altered(text, lambda content: b"\1" + content[1:]), "is a user token")


def test_another_cluster_and_another_server(world, member):
    other, host = create(world.store()), world.store()
    refused(member, host, at_port(token(member), other.ports[0]), "does not match the token")
    assert "Enrollment/Join" not in other.log()
    plain = world.store("--listen-client-urls=http://127.0.0.1:0")
    refused(member, host, at_port(token(member), plain.url.rpartition(":")[2]), "does not match the token")
    add_host(other, host).ctl("put", "/from", '"other"')
    refused(member, host, token(member), "another cluster")
    host.ctl("join", token(member), "--set-aside")
    assert host.php('echo cfgstore_get("/from", "nowhere");') == "nowhere"


def test_closed_ports(world, member):
    host, text = world.store(), token(member, "member")
    refused(member, host, at_port(text, free_port()), "open that port", *placement(host))
    with socket.create_server(("127.0.0.1", host.ports[1])):
        refused(member, host, text, "cannot listen", *placement(host))


@pytest.mark.isolated
def test_a_firewall_in_either_direction(world, member):
    host, text = world.store(), token(member, "member")
    options = placement(host)
    run("sh", "-ec", "ip rule add pref 9 lookup local; ip rule del pref 0")
    for port in *member.ports, *host.ports:
        run("ip", "rule", "add", "pref", 1, "ipproto", "tcp", "dport", port, "prohibit")
        refused(member, host, text, f"127.0.0.1:{port}", *options)
        run("ip", "rule", "del", "pref", 1)
    host.ctl("join", text, *options)


@pytest.mark.parametrize("shift", ["-10m", "+400d"])
def test_a_wrong_clock(world, member, shift):
    refused(member, world.host("late", variables=shifted_clock(shift)).start(), token(member), "clocks")


def test_a_host_with_keys_follows_the_advice(world, member):
    host, text = world.store(), token(member)
    host.ctl("put", "/own", "1")
    refused(member, host, text, "keys of its own")
    host.ctl("snapshot", "save", world.dir / "own.db")
    host.ctl("join", text, "--set-aside")
    assert host.php('echo cfgstore_get("/own", "none");') == "none"
    host.ctl("migrate", "--from", world.dir / "own.db")
    assert member.ctl("get", "/own") == world.host(host.dir / "set-aside/1").start().ctl("get", "/own") == "1\n"


def test_guesses_are_limited(world, member):
    host, wrong = world.store(), altered(token(member), lambda content: content[:40] + bytes(17) + content[57:])
    eventually(lambda: "too many failed attempts" in host.try_ctl("join", wrong).stderr)
    add_member(member, host)


def test_no_client_writes_the_records(world):
    member = world.store()
    assert member.try_ctl("put", "/_cfgstore/join/token/planted", "{}").returncode
    host = add_host(create(member), world.store())
    assert member.try_ctl("get", "/_cfgstore/join/token/planted").returncode == 1
    assert member.try_ctl("del", "--prefix", "/_cfgstore/join/").returncode
    member.call("kv/deleterange", {"key": "AA==", "range_end": "AA=="})
    host.restart().ctl("put", "/a", "1")
