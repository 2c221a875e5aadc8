"""Follows the part of docs/kubernetes.md that uses tokens. Each module has only one network of hosts."""

import shlex

import pytest

from guides.hosts import PODS, Hosts
from guides.manifests import manifests
from guides.pages import section
from guides.test_kubernetes import KUBECTL, PAGE, Pod, publish_names


@pytest.mark.isolated
def test_tokens(world) -> None:
    hosts, workloads = Hosts(world, PODS), manifests("token")
    statefulset = workloads["StatefulSet", "cfgstore"]
    publish_names(hosts, statefulset)
    members = [Pod(hosts, statefulset, f"cfgstore-{number}") for number in range(statefulset["spec"]["replicas"])]
    for member in members:
        member.start()
        member.wait_for("startup", "readiness")
    hosts.run(KUBECTL + section(PAGE, "Create a cluster")[0] + section(PAGE, "Join pods with a token")[0])
    for member in members:
        member.wait_for("liveness", "readiness")

    shop = Pod(hosts, workloads["Deployment", "shop"], "shop")
    shop.start()
    php = f"/run/pod/enter php8.2 -n -dcfgstore.timeout=60 -dextension={hosts.scratch}/source/build/cfgstore.so"
    startup = f"{php} {shlex.join(shop.container['startupProbe']['exec']['command'][1:])}"
    shop.run(startup)
    shop.run(f"""{php} -r '(new Cfgstore\\Client)->put("/shop/colour", "red");'""")
    members[2].run("/run/pod/enter cfgctl --no-start --timeout 60 get /shop/colour", '"red"')
    for member in members:
        member.stop()
    shop.run("/run/pod/enter cfgctl stop; rm -r $(readlink /var/lib/cfgstore/mirror)")
    shop.run(f"{startup}; /run/pod/enter cfgctl stop")
