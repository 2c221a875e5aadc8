"""Follows the part of docs/kubernetes.md that uses tokens. Each module has only one network of hosts."""

import shlex

import pytest

from guides.hosts import ADMIN, PODS, Hosts
from guides.manifests import manifests, probe, process
from guides.pages import section
from guides.test_kubernetes import KUBECTL, PAGE, Pod, publish_names

ARTISAN = """<?php
echo $argv[1] ?? 'request', ' ', getenv('DB_PASSWORD'), getenv('CFGSTORE_JOIN_TOKEN'), "\\n";
if (($argv[1] ?? '') === 'queue:work') {
    pcntl_sigprocmask(SIG_BLOCK, [SIGQUIT]);
    $lock = (new Cfgstore\\Client)->lock('/shop/job', ttl: 3600.0);
    echo "working\\n";
    pcntl_sigwaitinfo([SIGQUIT]);
    (new Cfgstore\\Client)->put('/shop/finished', true);
}
"""
POOL = "[global]\nerror_log=/tmp/fpm.log\ndaemonize=no\n[www]\nlisten=0.0.0.0:9000\npm=static\npm.max_children=1"


def install_image(hosts: Hosts) -> None:
    hosts.run(
        f"""mkdir -p /run/image/build /run/units /var/lib/cfgstore; cd /run/image
        mount --bind {hosts.scratch}/source/build build
        echo {shlex.quote(ARTISAN)} | tee artisan >index.php; echo '{POOL}' >fpm.conf
        settings="-n -dextension=$PWD/build/cfgstore.so -dcfgstore.timeout=60"
        printf '#!/bin/sh\\nexec %s "$@"' "php8.2 $settings" >php
        printf '#!/bin/sh\\nexec %s' "/usr/sbin/php-fpm8.2 $settings -y $PWD/fpm.conf" >php-fpm
        chmod +x php php-fpm""",
        on="shop",
    )


def container(hosts: Hosts, workload: dict) -> str:
    """Returns the command that runs a container on the host `shop`. Its volumes outlive it, as in a pod."""
    spec = workload["spec"].get("jobTemplate", workload)["spec"]["template"]["spec"]
    (own,) = spec["containers"]
    command, env = process(own, own["name"], hosts.path(ADMIN, "/root/pods/secrets"))
    steps = [f"hostname {own['name']}"]
    for mount in own["volumeMounts"]:
        volume = f"/run/volumes/{own['name']}/{mount['name']}"
        steps += [f"install -d -m 777 {volume}", f"mount --bind {volume} {mount['mountPath']}"]
    steps += [f"mount -o remount,bind,ro {path}" for path in ("/run", "/")]
    user = "--reuid={runAsUser} --regid={runAsGroup} --clear-groups --no-new-privs".format(**spec["securityContext"])
    words = ["PATH=/run/image:/run/image/build:/usr/bin", *(f"{name}={value}" for name, value in env.items()), *command]
    steps.append(f"exec setpriv {user} env --default-signal -i -C /run/image {shlex.join(words)}")
    return f"unshare --pid --fork --mount-proc --uts sh -ec {shlex.quote('; '.join(steps))}"


def serve(hosts: Hosts, workload: dict, ready: str, check: str = "") -> None:
    """Runs `check` once a container is `ready`. It must then exit cleanly on the stop signal of php-fpm's image."""
    hosts.run(
        f"""{container(hosts, workload)} </dev/null &>/run/units/pod.log & pid=$!
        until {ready}; do kill -0 $pid; sleep 0.05; done
        {check}
        kill -QUIT $(pgrep -P $pid); wait $pid""",
        on="shop",
    )


@pytest.mark.isolated
def test_tokens(world) -> None:
    hosts, workloads = Hosts(world, PODS), manifests("token")
    statefulset = workloads["StatefulSet", "cfgstore"]
    publish_names(hosts, statefulset)
    members = [Pod(hosts, statefulset, f"cfgstore-{number}") for number in range(statefulset["spec"]["replicas"])]

    def start_empty(member: Pod) -> None:
        member.start()
        member.wait_for("startup")
        port, path = probe(member.container, "readiness")
        member.run(f"curl -so /dev/null -w '%{{http_code}}' http://127.0.0.1:{port}{path}", "503")

    for member in members:
        start_empty(member)
    hosts.run("echo DB_PASSWORD=hunter2-hunter2 >.env")
    hosts.run(KUBECTL + section(PAGE, "Create a cluster")[0] + "".join(section(PAGE, "Join pods with a token")[:2]))
    for member in members:
        member.wait_for("liveness", "readiness")

    install_image(hosts)
    for kind, name, task in ("Job", "shop-migration", "migrate"), ("CronJob", "shop-scheduler", "schedule:run"):
        job = container(hosts, workloads[kind, name])
        hosts.run(f"{job} 2>/run/units/job.log", f"{task} hunter2-hunter2", on="shop")
    serve(hosts, workloads["Deployment", "shop-worker"], "grep -q working /run/units/pod.log")
    hosts.run("ctl lock /shop/job -- true")
    request = "env -i SCRIPT_FILENAME=/run/image/index.php REQUEST_METHOD=GET cgi-fcgi -bind -connect 127.0.0.1:9000"
    checks = "(: </dev/tcp/127.0.0.1/9000) 2>&-", f"{request} </dev/null | grep -x 'request hunter2-hunter2'"
    serve(hosts, workloads["Deployment", "shop"], *checks)

    lost = members[2]
    hosts.run("retry eval '! ctl member list | grep -q true$'")
    lost.stop()
    lost.run(f"rm -r {lost.claim}/*")
    start_empty(lost)
    hosts.run(section(PAGE, "Rejoin after a lost volume")[0])
    lost.wait_for("readiness")
    lost.run("/run/pod/enter cfgctl --no-start --timeout 60 get /shop/finished", "true")

    for member in members:
        member.stop()
    serve(hosts, workloads["Deployment", "shop"], *checks)
