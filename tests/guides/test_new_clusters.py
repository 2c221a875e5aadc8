"""Starts a cluster as docs/other/manual-cluster.md says, and with compose.yaml's commands. A host is a container."""

import shlex

import pytest
import yaml  # Debian's python3-yaml
from guides.hosts import Hosts
from guides.pages import ROOT, section

# Each test has a class, and so a network of its own.
pytestmark = pytest.mark.isolated
MEMBERS = "a", "b", "c"
REFUSED = """retry sh -c "cfgctl get greeting 2>&1 | grep 'cfgctl auth init'" """


@pytest.fixture
def hosts(world) -> Hosts:
    hosts = Hosts(world, MEMBERS)
    for member in MEMBERS:
        hosts.run(f"ln -s {hosts.scratch}/source/build/cfg{{stored,ctl}} /usr/bin/; mkdir /run/units", on=member)
    return hosts


def start(hosts: Hosts, member: str, commands: str) -> None:
    hosts.run(f"({commands}) </dev/null &>>/run/units/member.log &", on=member)


class TestPage:
    def test_page(self, hosts: Hosts) -> None:
        write = section("docs/other/manual-cluster.md", "Start three members")[0]
        run, init = section("docs/other/manual-cluster.md", "Without the packages")
        hosts.run(f"cd; ({write})")
        for member in MEMBERS:
            hosts.run("mkdir -p /etc/cfgstore/tls", on=member)
            hosts.run(f"send_tls {member} root {member}.env {{.,peer}}/{{ca.crt,{member}.crt,{member}.key}}")
            start(hosts, member, run.replace("/a.env", f"/{member}.env"))
        hosts.run(f"(. tls/cfgctl.sh; {REFUSED})")
        hosts.run(init, on="b")
        hosts.run("cfgctl --timeout 60 --data-dir /var/lib/cfgstore put greeting 1")
        hosts.run(section("docs/other/manual-cluster.md", "Move a host")[0])
        hosts.run(". tls/cfgctl.sh; cfgctl --timeout 60 get greeting", "1")
        hosts.run("cfgctl --timeout 60 doctor | grep 'member a answers'", "ok … member a answers …")


def compose(hosts: Hosts, *settings: str) -> None:
    """Does what `docker compose up` does. The volume for the certificates is a copy on each host."""
    services = yaml.safe_load((ROOT / "deploy/compose.yaml").read_text())["services"]
    hosts.run(shlex.join(services["init"]["command"]))
    for member in MEMBERS:
        hosts.run("mkdir -p /etc/cfgstore/tls /var/lib/cfgstore", on=member)
        hosts.run(f"tar -C /var/lib/cfgstore -c . | ssh root@{member} tar -C /etc/cfgstore/tls -x")
        variables = [f"{name}={value}" for name, value in services[member]["environment"].items()] + list(settings)
        start(hosts, member, shlex.join(["env", *variables, *services[member]["command"]]).replace("$$", "$"))
    for member in MEMBERS:
        hosts.run(f"retry ssh root@{member} {shlex.join(services[member]['healthcheck']['test'][1:])}")


def stop(hosts: Hosts) -> None:
    for member in MEMBERS:
        hosts.run("cfgctl stop", on=member)


class TestCompose:
    def test_compose(self, hosts: Hosts) -> None:
        compose(hosts)
        hosts.run(f". /var/lib/cfgstore/cfgctl.sh; {REFUSED}")
        commands = section("docs/other/containers.md", "Run a manual cluster with Docker Compose")[0]
        hosts.run(commands.partition(" exec a ")[2], on="a")
        hosts.run("cfgctl --timeout 60 put greeting 1")
        stop(hosts)
        # The variable must not open a cluster that has TLS.
        compose(hosts, "CFGSTORE_COMPOSE_TLS=off")
        hosts.run("cfgctl --timeout 60 get greeting", "1")


class TestOlderVolumes:
    def test_compose_keeps_the_volumes_of_an_open_cluster(self, hosts: Hosts) -> None:
        # The members get the flags that they had before Compose used TLS.
        compose(hosts, "CFGSTORE_COMPOSE_TLS=off")
        for member in MEMBERS:
            hosts.run(f"retry cfgctl --endpoints http://{member}:2379 put greeting 1")
        stop(hosts)
        compose(hosts)
        hosts.run("export CFGSTORE_ENDPOINTS=http://b:2379; cfgctl --timeout 60 get greeting", "1")
        hosts.run("cfgctl --timeout 60 status | grep -c 'members without TLS'", "1")
