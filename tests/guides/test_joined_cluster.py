"""Follows docs/operate/cluster.md with the packages' scripts, and then an operator's other tasks there."""

import pytest
from guides.hosts import Host, Hosts
from guides.pages import steps
from guides.second_host import NAMES, PAGE, TOKEN, add_a_second_host, wait_for
from harness import World, eventually

pytestmark = pytest.mark.isolated
CHANGES = f"{PAGE}#change-a-hosts-rights-role-or-cluster"
ELSEWHERE = (
    "docs/operate/hosts.md#change-the-servers-options",
    "docs/operate/upgrade.md#2-upgrade-the-members",
    "docs/other/snapshots.md#continue-with-a-surviving-member",
)


def follow_guide(hosts: Hosts) -> None:
    web1, web2 = Host(hosts, "web1"), Host(hosts, "web2")
    followed_elsewhere = steps(f"{PAGE}#create-a-cluster") + steps(CHANGES)
    remaining = [step for page in (PAGE, *ELSEWHERE) for step in steps(page) if step not in followed_elsewhere]

    def follow(heading: str, typed: str = "") -> None:
        found, token = [step for step in remaining if step.heading == heading], ""
        assert found, heading
        for step in found:
            remaining.remove(step)
            for name in step.hosts:
                printed = hosts.run(step.commands, step.output, on=name, typed=token or typed)
                token = "".join(TOKEN.findall(printed))

    follow("Add a server (node)")
    wait_for(web2, "read", "7")
    web2.run("cfgctl put /other 1 2>/dev/null || echo $?", "5")
    follow("Remove a server (node)")
    wait_for(web2, "read", "Cfgstore\\Exception\\AccessDeniedException")

    hosts.run("cfgctl tls init --member web=config.example.com; install -m 600 tls/web.* .", on="a")
    follow("Serve the console")
    hosts.run("curl -fsS --cacert tls/ca.crt --connect-to ::a: https://config.example.com:2390/", on="a")
    privileged = "cfgctl ui enable https://config.example.com --cert-file web.crt --key-file web.key"
    assert "above 1023" in hosts.run(f"{privileged} || true", on="a")
    hosts.run("cfgctl user passwd admin", on="a", typed="secret\n")
    follow("Change the server's options")
    hosts.run("retry ssh root@web1 curl -fsS http://127.0.0.1:2381/metrics")
    follow("2. Upgrade the members")

    hosts.run("systemctl stop cfgstored", on="c")
    follow("Replace a failed member")
    eventually(lambda: hosts.run("cfgctl member list", on="d").count(", false") == 3, "three voters", pause=0.5)
    follow("Rotate the CA")

    for name in "b", "d":
        hosts.run("systemctl stop cfgstored; rm -r /var/lib/cfgstore", on=name)
    follow("Continue with a surviving member")
    hosts.run("cfgctl --timeout 60 put /shop/limit 8", on="a")
    wait_for(web1, "read", "8")
    eventually(lambda: "host:b" not in hosts.run("cfgctl user list", on="a"), "the lost members to be forgotten")
    assert not remaining


def join_with_own_keys(hosts: Hosts) -> None:
    """`b` has lost its data directory, and gets a store of its own."""
    hosts.run("systemctl start cfgstored; cfgctl --timeout 60 start-fresh", on="b")
    hosts.run("cfgctl --timeout 60 put /blog/title 1", on="b")
    (token,) = TOKEN.findall(hosts.run("cfgctl token create member", on="a"))
    (step,) = steps("docs/troubleshooting/cluster.md#the-host-has-keys-of-its-own")
    hosts.run(step.commands, on="b", typed=token)
    wait_for(Host(hosts, "b"), "read", "8")


def use_etcdctl(hosts: Hosts) -> None:
    etcdctl = "runuser -u www-data -- etcdctl --endpoints unix:///var/lib/cfgstore/cfgstore.sock"
    hosts.run(f"{etcdctl} get /blog/title --print-value-only", "1", on="web1")
    etcdctl = "etcdctl --endpoints https://10.0.0.1:2379 --cacert /var/lib/cfgstore/cluster/ca.crt --user admin:secret"
    hosts.run(f"{etcdctl} --dial-timeout 60s --command-timeout 60s get /blog/title --print-value-only", "1", on="b")


def change_a_host(hosts: Hosts) -> None:
    token = ""
    for step in steps(CHANGES):
        printed = hosts.run(step.commands, step.output, on=step.hosts[0], typed=token)
        token = "".join(TOKEN.findall(printed))
    hosts.run("runuser -u www-data -- cfgctl put /own 1", on="web1")


def test_pages(world: World) -> None:
    names = *NAMES, "d", "web2"
    hosts = Hosts(world, names)
    for name in names:
        install = f"ln -s {hosts.scratch}/source/dist .; apt install -y dist/*.deb; systemctl start php8.2-fpm"
        hosts.run(f"hostname {name}; {install}", on=name)
    print(add_a_second_host({name: Host(hosts, name) for name in NAMES}))
    follow_guide(hosts)
    join_with_own_keys(hosts)
    use_etcdctl(hosts)
    change_a_host(hosts)
