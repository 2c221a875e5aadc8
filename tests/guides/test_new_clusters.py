"""Starts a cluster as docs/cluster.md says, and with the commands of compose.yaml. A host is a container."""

import functools
import shlex

import pytest
import yaml  # Debian's python3-yaml
from guides.hosts import Hosts
from guides.pages import ROOT, blocks, section

# Each test has a class, and so a network of its own.
pytestmark = pytest.mark.isolated
MEMBERS = "a", "b", "c"
REFUSED = """retry sh -c "cfgctl get greeting 2>&1 | grep 'cfgctl auth init'" """
# What the page says in words under "Return to the single host".
RETURN = """
    systemctl stop cfgstored; systemctl stop cfgstore-agent
    rm /etc/cfgstore/{member.env,agent.env,client.conf}
    sed -i '/^cfgstore\\./d' /etc/php/8.2/mods-available/cfgstore.ini
    mv /var/lib/cfgstore{,.member}; mv /var/lib/cfgstore{.single,}; systemctl start cfgstored
    runuser -u www-data -- php -d cfgstore.timeout=60 -r 'echo cfgstore_get("/shop/old");'
"""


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
        write, run, init = section("docs/cluster.md", "Start three members")
        hosts.run(f"cd; {write}")
        for member in MEMBERS:
            hosts.run("mkdir -p /etc/cfgstore/tls", on=member)
            hosts.run(f"send_tls {member} root {member}.env {{.,peer}}/{{ca.crt,{member}.crt,{member}.key}}")
            start(hosts, member, run.replace("/a.env", f"/{member}.env"))
        hosts.run(f"(. tls/cfgctl.sh; {REFUSED})")
        hosts.run(init, on="b")
        hosts.run("cfgctl --timeout 60 put greeting 1")
        hosts.run(section("docs/cluster.md", "Move a host")[0])
        hosts.run(". tls/cfgctl.sh; cfgctl --timeout 60 get greeting", "1")
        hosts.run("cfgctl --timeout 60 doctor | grep -e 'member a answers' -e --secure", "ok … member a answers …")


def add_a_second_host(world, *, edits=()) -> None:
    """Follows the numbered steps. `edits` are the replacements that the page asks for without a third machine."""
    hosts = Hosts(world, MEMBERS)
    for member in MEMBERS:
        hosts.run(f"apt install -y {hosts.scratch}/source/dist/*.deb; systemctl restart php8.2-fpm", on=member)
    # The administrator may work on `a`, so the steps must not confuse their own files with those of that host.
    for host in None, "a":
        hosts.run(f"mkdir -p {hosts.scratch}/home; mount --bind {hosts.scratch}/home /root", on=host)
    hosts.run("cd; ssh root@a cfgctl --timeout 60 put /shop/old 7")
    hosts.run("""cfgctl schema bind /shop/old - <<<'{"type": "integer"}'""", on="a")
    *steps, check, output = (text for heading, _, text in blocks("docs/cluster.md") if heading[0].isdigit())
    # The remedy for lost settings repeats the last step.
    for step in [*steps, steps[-1]]:
        hosts.run(functools.reduce(lambda text, pair: text.replace(*pair), edits, step))
    # The check counts the hosts, and an agent reports a moment after its start.
    hosts.run("retry sh -c 'cfgctl hosts | grep -c current | grep -x 2'")
    hosts.run(check, output)
    hosts.run("""runuser -u www-data php <<<'<?php echo cfgstore_get("/shop/old");'""", "7", on="b")
    hosts.run("cfgctl history /shop/old | grep -c ^revision; cfgctl put /shop/old true 2>&1 | grep -c schema", "1\n1")
    hosts.run(RETURN, "7", on="a")


class TestSecondHost:
    def test_three_members(self, world) -> None:
        add_a_second_host(world)


class TestSecondHostOfTwo:
    def test_one_member(self, world) -> None:
        others = " --member b=10.0.0.2 --member c=10.0.0.3", ",https://10.0.0.2:2379,https://10.0.0.3:2379"
        edits = [("in a b c", "in a"), *((text, "") for text in others)]
        add_a_second_host(world, edits=edits)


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
        hosts.run(section("docs/containers.md", "Three members with Compose")[0].partition(" exec a ")[2], on="a")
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
        advice = "cfgctl --timeout 60 doctor | grep 'member a runs'"
        hosts.run(advice, "warning … without --secure… -> … ETCD_SECURE=true…")
