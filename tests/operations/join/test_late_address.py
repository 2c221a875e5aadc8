"""Where a member listens while no interface has its address. Only the tests' own network namespace has these."""

import pytest
from harness import eventually, free_port, run

from operations.join.joining import add_host, add_member, create, placement, token, voters
from operations.join.test_console import certificate

pytestmark = pytest.mark.isolated


def ip(command):
    run("ip", *command.split())


def listening(*ports):
    found = (line.split()[3].rpartition(":") for line in run("ss", "-Hltn").stdout.splitlines())
    return [host.strip("[]") for host, _, port in found if int(port) in ports]


def create_at(world, address):
    ip(f"address add {address} dev lo nodad")
    member = world.store("--bcrypt-cost=4")
    member.ctl("cluster", "create", "--name=a", f"--address={address}", *placement(member)[1:])
    eventually((member.dir / "cluster/own-address").exists)
    return member


def restart_without(member, address):
    member.stop()
    ip(f"address flush dev lo to {address}")
    member.start()


@pytest.mark.parametrize("address", ["192.0.2.1", "2001:db8::1"])
def test_a_late_address_opens_no_other_interface(world, address):
    member = create_at(world, address)
    restart_without(member, address)
    assert listening(*member.ports) == [address, address]
    member.ctl("put", "/a", "1")
    ip(f"address add {address} dev lo nodad")
    assert add_host(member, world.store()).ctl("get", "/a").strip() == "1"


def test_the_console_waits_for_its_address(world):
    address, port = "192.0.2.2", free_port()
    member = create_at(world, address)
    cert, key = certificate(world, "web", f"localhost,IP:{address}")
    member.ctl("console", "enable", f"https://{address}:{port}", f"--cert-file={cert}", f"--key-file={key}")
    restart_without(member, address)
    eventually(lambda: f"cannot listen on {address}:{port}" in member.log())
    assert listening(port) == []
    ip(f"address add {address} dev lo")
    eventually(lambda: listening(port) == [address])


def test_an_address_without_a_record_counts_as_one_behind_nat(world):
    member = create_at(world, "192.0.2.3")
    restart_without(member, "192.0.2.3")
    (member.dir / "cluster/own-address").unlink()
    member.restart()
    assert listening(*member.ports) == ["0.0.0.0", "0.0.0.0"]


# Not every kernel has NAT.
@pytest.mark.long
def test_a_member_can_move_behind_nat(world):
    first, member = create(world.store()), world.store()
    add_member(first, world.store())
    ip("address add 192.0.2.4 dev lo")
    member.ctl("join", token(first, "member"), "--name=moving", "--address=192.0.2.4", *placement(member)[1:])
    eventually(lambda: len(voters(first)) == 3 and (member.dir / "cluster/own-address").exists())
    restart_without(member, "192.0.2.4")
    inner, public = "198.51.100.2", "198.51.100.1"
    # The router forwards the member's ports. It ends with the tests' namespace.
    run("mount", "-t", "tmpfs", "none", "/run")
    ip("netns add router")
    ip("link add inner type veth peer name public netns router")
    for place, device, address in ("", "inner", inner), ("-n router", "public", public):
        ip(f"{place} address add {address}/24 dev {device}")
        ip(f"{place} link set {device} up")
    move = "join", token(first, "member"), f"--address={public}"
    assert public in member.try_ctl(*move).stderr and listening(*member.ports) == ["192.0.2.4", "192.0.2.4"]
    rules = f"""table ip nat {{
        chain in {{ type nat hook prerouting priority -100; ip daddr {public} dnat to {inner}; }}
        chain out {{ type nat hook postrouting priority 100; masquerade; }}
    }}"""
    run("ip", "netns", "exec", "router", "sh", "-ec", "echo 1 >/proc/sys/net/ipv4/ip_forward; nft -f -", stdin=rules)
    member.ctl(*move)
    assert listening(*member.ports) == ["0.0.0.0", "0.0.0.0"]
