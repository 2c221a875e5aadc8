"""The server's image: its defaults, its hints, and members whose addresses or volumes change."""

import json

import pytest
from guides.pages import section
from harness import BUILD, eventually, run

from operations.containers.compose import Compose
from operations.containers.containers import ENTRYPOINT, folder
from operations.containers.engine import Instance
from operations.containers.images import Server

pytestmark = pytest.mark.isolated
DATA, BACKUPS = "/var/lib/cfgstore", "/var/backups/cfgstore"


def server(engine, name, command=("cfgstored",), **env):
    mounts = {it: folder(engine.world, *Server.volume) for it in (DATA, BACKUPS, "/var/etcd")}
    return healthy(Instance(engine, name, Server(), command, env, mounts))


def healthy(instance):
    eventually(lambda: instance.run(*instance.image.health))
    return instance


def token(member, *options):
    return member.ctl("token", "create", *options).split()[0]


def test_the_recipe_for_etcd_serves_anonymous_clients_only_with_its_variable(engine):
    project = Compose(engine, section("docs/other/etcd.md", "Docker Compose")[0], {"cfgstore": Server()})
    put = "put", "a", "1", "--endpoints=http://etcd:2379"
    assert "revision" in healthy(project.create("etcd")).ctl(*put)

    variables = dict(project.services["etcd"]["environment"])
    del variables["ETCD_ALLOW_ANONYMOUS"]
    etcd = healthy(project.create("etcd", environment=variables))
    for text in etcd.ctl(*put, check=False), etcd.container.log(), etcd.ctl("doctor", check=False):
        assert "ETCD_ALLOW_ANONYMOUS=true" in text


def test_the_recipe_for_etcd_demands_certificates(engine):
    run(BUILD / "cfgctl", "tls", "init", "--dir", engine.dir / "tls", "--member=etcd=etcd", "--client=shop")
    run("chown", "-R", str(Server.user), engine.dir / "tls")
    project = Compose(engine, section("docs/other/etcd.md", "Docker Compose")[1], {"cfgstore": Server()})
    put = "put", "a", "1", "--endpoints=https://etcd:2379", "--cacert=/run/tls/ca.crt"
    certificate = "--cert=/run/tls/shop.crt", "--key=/run/tls/shop.key"
    variables = project.services["etcd"]["environment"]
    without_address = {name: value for name, value in variables.items() if "URLS" not in name}
    for environment in variables, without_address:
        etcd = healthy(project.create("etcd", environment=environment))
        assert "certificate" in etcd.ctl(*put, check=False) and "revision" in etcd.ctl(*put, *certificate)
        assert "ignores" not in etcd.container.log() and "locked" not in etcd.container.log()

    secure = project.services["etcd"]["environment"] | {"ETCD_SECURE": "true"}
    etcd = healthy(project.create("etcd", environment=secure))
    assert "auth init" in etcd.ctl(*put, *certificate, check=False)


def test_no_default_makes_a_start_fail(engine):
    default, by_revision = Server().command, {"ETCD_AUTO_COMPACTION_MODE": "revision"}
    by_revision["ETCD_ALLOW_ANONYMOUS"] = "true"
    for name, env in ("a", by_revision), ("b", by_revision | {"ETCD_AUTO_COMPACTION_RETENTION": "1000"}):
        server(engine, name, default, **env).ctl("put", "a", "1", f"--endpoints=http://{name}:2379")
    member = server(engine, "c")
    member.ctl("cluster", "create", "--address=c")
    member.ctl("put", "a", "2")
    member.command = default
    healthy(member.stop().start())
    assert server(engine, "d", default, CFGSTORE_JOIN_TOKEN=token(member)).ctl("get", "a") == "2\n"


def test_another_data_directory_is_checked_and_named(engine):
    by_flag = server(engine, "a", ["cfgstored", "--data-dir=/var/etcd"])
    for instance in by_flag, server(engine, "b", Server().command, ETCD_DATA_DIR="/var/etcd"):
        assert "CFGSTORE_DATA_DIR=/var/etcd" in instance.run("cfgctl", "put", "a", "1", check=False)
        assert "warning" not in instance.run(*instance.image.health)


def test_hints_fit_a_container_and_an_emptied_member_refuses(engine):
    member = server(engine, "a")
    said = member.ctl("cluster", "create", "--address=a")
    said += member.ctl("env", "import", "shop/prod", "-", stdin="DB_PASSWORD=swordfish")
    said += member.ctl("env", "recovery-key", "recovery.key", check=False)
    said += member.ctl("backup", "restore", "--yes", "--recovery-key=/etc/shadow", check=False)
    said += member.ctl("console", "enable", "http://localhost:2390") + member.ctl("cluster", "status", check=False)
    assert "sudo" not in said and "systemctl" not in said
    for hint in "--address NAME", "CFGSTORE_ENVIRONMENT=", "/dev/shm/recovery.key", "user 10001", "--listen 0.0.0.0":
        assert hint in said

    backup = member.ctl("backup", "create").strip()
    member.stop().mounts[DATA] = folder(engine.world, *Server.volume)
    member.start().container.until("serves no data")
    assert "serves no data" in member.ctl("env", "import", "shop/prod", "-", stdin="A=1", check=False)
    member.ctl("backup", "restore", backup, "--yes", "--address=a")
    member.ctl("put", "a", "1")


@pytest.mark.parametrize("swaps", [None, "at once", "with a moved leader"])
def test_members_that_have_joined_with_ip_addresses_are_repaired(engine, swaps):
    a, b, c = (server(engine, it) for it in "abc")
    a.ctl("cluster", "create", "--address=a")
    for member in b, c:
        assert "--address NAME" in member.ctl("join", token(a, "member"))
    eventually(lambda: "tolerated now: 1" in a.ctl("cluster", "status"))
    a.ctl("put", "a", "1")
    if swaps:
        old, numbers = token(c, "member"), [c.number, b.number]
        for member, number in zip([it.stop("SIGKILL") for it in (a, b, c)], [None, *numbers], strict=True):
            member.start(number)
            if member is b and swaps == "with a moved leader":
                # Nobody has b's old address yet, so only b can collect a vote.
                eventually(lambda: b.ctl("put", "b", "1"))
        said = b.ctl("join", old, "--address=b", check=False)
        assert "another cluster" not in said and "backup restore --address NAME" in said
        a.ctl("backup", "create")
        a.ctl("backup", "restore", "--address=a", "--yes")
    else:
        b.stop().start()
    for member in b, c:
        assert "warning" not in member.ctl("join", token(a, "member"), f"--address={member.name}")
    eventually(lambda: "tolerated now: 1" in a.ctl("cluster", "status"))
    for member in [it.stop("SIGKILL") for it in (a, b, c)]:
        member.start()
    assert [it.ctl("get", "a") for it in (a, b, c)] == ["1\n"] * 3


def test_containers_that_are_cut_off_or_killed_are_counted(engine):
    member = server(engine, "a")
    member.ctl("cluster", "create", "--address=a")
    member.ctl("env", "import", "shop/prod", "-", stdin="A=1")
    env = {"CFGSTORE_ENVIRONMENT": "shop/prod", "CFGSTORE_START_TIMEOUT": "1h"}
    env["CFGSTORE_JOIN_TOKEN"] = token(member, "--env=shop/prod", "--reusable", "--ttl=1d")
    cut, killed, stopped = (Instance(engine, it, Server(), [*ENTRYPOINT, "sleep", "infinity"], env) for it in "xyz")

    def report(*command):
        return json.loads(member.ctl(*command, "--json", check=False).splitlines()[0])

    eventually(lambda: [it["state"] for it in report("env", "status", "shop/prod")["hosts"]] == ["current"] * 3)
    cut.unplug()
    killed.stop("SIGKILL")
    stopped.stop()
    eventually(lambda: report("cluster", "status")["silent_hosts"] == 2, pause=1)
    assert "hosts silent 2" in member.ctl("cluster", "status")
    hosts = report("env", "status", "shop/prod")["hosts"]
    assert [it["state"] for it in hosts] == ["unknown"] * 2
    assert "cluster remove" in member.ctl("env", "set", "shop/prod", "A=2", "--wait", "--wait-timeout=1", check=False)
    for host in hosts:
        member.ctl("cluster", "remove", host["name"])
    member.ctl("env", "set", "shop/prod", "A=3", "--wait", "--wait-timeout=100")
    assert report("cluster", "status")["silent_hosts"] == 0
    assert report("env", "status", "shop/prod")["hosts"] == []
