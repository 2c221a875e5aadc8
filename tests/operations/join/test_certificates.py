"""Certificates renew themselves, and are useless without their registration."""

import json
import shutil
import ssl

import harness
import pytest
from harness import eventually

from operations.join.joining import add_host, add_member, create, shifted_clock, three_members, token

TRAFFIC = """
    $store = new Cfgstore\\Client;
    $lock = $store->lock($key = "/traffic/" . getmypid(), ttl: 30);
    for ($n = 1; !file_exists("stop"); $n++, usleep(PAUSE)) {
        $store->put($key, $n);
        $store->get($key) === $n && $lock->isHeld() or throw new Exception("lost at $n");
    }
    echo "$n writes";
"""


def file(host, name):
    return (host.dir / "cluster" / name).read_text()


def get_as(folder, member, *command):
    tls = f"--cacert={folder}/ca.crt", f"--cert={folder}/node.crt", f"--key={folder}/node.key"
    return harness.BUILD / "cfgctl", f"--endpoints=https://127.0.0.1:{member.ports[0]}", "--timeout=60", *tls, *command


def connect_as_peer(folder, member):
    context = ssl.create_default_context(cafile=member.dir / "cluster/ca.crt")
    context.load_cert_chain(folder / "node.crt", folder / "node.key")
    context.set_alpn_protocols(["h2"])
    return context.wrap_socket(harness.connect(member.ports[1]), server_hostname="127.0.0.1")


def is_open(connection):
    try:
        return bool(connection.recv(1000))
    except (ssl.SSLError, ConnectionError):
        return False


def is_peer(folder, member):
    with connect_as_peer(folder, member) as connection:
        return is_open(connection)


def test_traffic_through_renewals_and_a_rotation(world):
    ttl, renewals = ("1m", 21) if harness.LONG else ("20s", 2)
    members = three_members(world, f"--certificate-ttl={ttl}")
    hosts = [*members, web := add_host(members[0], world.store())]
    settings = ["cfgstore.timeout=5"] if harness.LONG else []
    code = TRAFFIC.replace("PAUSE", "100_000" if harness.LONG else "400_000")
    programs = [world.spawn(*host.php_command(code, *settings), env=host.env()) for host in hosts]
    first_ca = file(web, "ca.crt")
    for number in range(renewals):
        before = file(web, "node.crt")
        if number == renewals // 2:
            members[1].ctl("cluster", "rotate-ca")
        eventually(lambda before=before: file(web, "node.crt") != before)
        # Open connections outlive their certificates, so only new ones prove anything.
        for member in members:
            harness.run(*get_as(web.dir / "cluster", member, "put", "/new", number))
            assert is_peer(members[0].dir / "cluster", member)
    eventually(lambda: all(first_ca not in file(host, "ca.crt") for host in hosts))
    (world.dir / "stop").touch()
    for program in programs:
        assert program.wait() == 0, program.log()
        print(program.log())


def test_a_cluster_that_was_off_for_a_year(world):
    members = three_members(world)
    hosts = harness.Cluster([web := add_host(members[0], world.store()), *members])
    hosts.kill()
    for host in hosts:
        host.variables = shifted_clock("+400d")
    hosts.start()
    eventually(lambda: web.try_ctl("put", "/a", "1").returncode == 0)
    eventually(lambda: web.php('echo cfgstore_get("/a", 0);') == "1")


def test_the_end_of_the_ca_is_announced_until_a_rotation(world):
    a = create(world.store())
    assert "the CA expires soon" not in a.ctl("cluster", "status")
    a.variables = shifted_clock(f"+{50 * 365 - 100}d")
    assert "the CA expires soon" in a.restart().try_ctl("cluster", "status").stdout
    assert "--auth-token jwt" in a.ctl("cluster", "rotate-ca")
    eventually(lambda: "the CA expires soon" not in a.try_ctl("cluster", "status").stdout)


def test_hosts_and_tokens_that_missed_rotations(world):
    a = create(world.store())
    web, old_token = add_host(a, world.store()), token(a)
    web.stop()
    for _ in range(5 if harness.LONG else 2):
        a.ctl("cluster", "rotate-ca")
    web.start().ctl("put", "/a", "1")
    eventually(lambda: file(web, "ca.crt") == file(a, "ca.crt"))
    world.store().ctl("join", old_token)


def test_the_status_shows_the_certificate_from_the_new_ca(world):
    a = create(world.store())
    web = add_host(a, world.store())

    def expiry():
        return json.loads(a.try_ctl("cluster", "status", "--json").stdout)["hosts"][0]["certificate_expires"]

    before = expiry()
    a.ctl("cluster", "rotate-ca")
    web.restart()
    eventually(lambda: expiry() > before)


@pytest.mark.long
def test_a_rotation_waits_for_a_member_that_is_down(world):
    a = create(world.store())
    b = add_member(a, world.store())
    b.stop()
    assert f"waits for {b.name}" in a.try_ctl("cluster", "rotate-ca").stderr
    b.start()
    eventually(lambda: file(b, "ca.crt") == file(a, "ca.crt") and file(a, "ca.crt").count("BEGIN") == 1)


def test_a_removed_host_stays_out_when_its_name_returns(world):
    a = create(world.store())
    web = add_host(a, world.store())
    stolen = shutil.copytree(web.dir / "cluster", world.dir / "stolen")
    assert not is_peer(stolen, a)
    watch = world.spawn(*get_as(stolen, a, "watch", "/a"))
    eventually(lambda: a.ctl("put", "/a", "1") and "/a" in watch.log())
    a.ctl("cluster", "remove", web.name)
    assert watch.wait(harness.PATIENCE_SECS)
    assert web.try_ctl("put", "/a", "2").returncode
    add_host(a, web).ctl("put", "/a", "3")
    assert harness.run(*get_as(stolen, a, "get", "/a"), check=False).returncode == 5


def test_a_rotation_shuts_out_the_files_of_a_removed_member(world):
    a = create(world.store())
    b = add_member(a, world.store())
    b.stop()
    a.ctl("cluster", "remove", b.name)
    assert harness.run(*get_as(b.dir / "cluster", a, "get", "/a"), check=False).returncode == 5
    with connect_as_peer(b.dir / "cluster", a) as kept:
        assert is_open(kept)
        a.ctl("cluster", "rotate-ca")
        eventually(lambda: not is_open(kept))
    assert not is_peer(b.dir / "cluster", a)
    # It has missed its removal, and no member talks to it any more.
    add_member(a, b.start(wait=False)).ctl("put", "/a", "1")


def test_a_full_store_renews_and_removes(world):
    a = create(world.store("--quota-backend-bytes=200000"), "--certificate-ttl=10s")
    web = add_host(a, world.store())
    assert a.try_ctl("put", "/large", "-", stdin=f'"{"x" * 300_000}"').returncode
    assert "NOSPACE" in a.ctl("alarm", "list")
    before = {file(host, "node.crt") for host in (a, web)}
    eventually(lambda: not before & {file(host, "node.crt") for host in (a, web)})
    a.ctl("cluster", "remove", web.name)
    assert web.name not in a.ctl("user", "list")


def test_a_damaged_key_names_the_repair(world):
    def refusal(host):
        host.stop()
        (host.dir / "cluster/node.key").write_text("")
        return harness.run(harness.BUILD / "cfgstored", "--data-dir", host.dir, check=False).stderr

    def while_down(host, *command):
        # The command waits for the server until its timeout.
        harness.run(host.build / "cfgctl", f"--endpoints={host.socket}", "--timeout=0.2", *command, env=host.env())

    member = create(world.store())
    web = add_host(member, world.store())
    assert f"`cfgctl cluster remove {web.name}` on a member, and then `cfgctl leave --force`" in refusal(web)
    member.ctl("cluster", "remove", web.name)
    while_down(web, "leave", "--force")
    add_host(member, web.start()).ctl("put", "/a", "1")

    backup = member.ctl("backup", "create").strip()
    assert "run `cfgctl backup restore`" in refusal(member)
    while_down(member, "backup", "restore", backup, "--yes")
    assert member.start().ctl("get", "/a").strip() == "1"
