"""Follows the recipe for Kubernetes in docs/other/containers.md, with the details of its manifests. A host is a pod."""

import shlex

import pytest
from guides.hosts import PODS, Hosts
from guides.manifests import CREATE_SECRETS, NAMESPACE, manifests, probe, process
from guides.pages import section

PAGE = "docs/other/containers.md"
# The page's commands that need a control plane have their effect below, in Python.
KUBECTL = """
kubectl() {
    case $1 in
        exec) if [ "$3" = -i ]; then ssh "root@$2" /run/pod/enter "${@:5}"
            elif [ "$5" = token ]; then ssh "root@$2" /run/pod/enter "${@:4}" --timeout 60
            else retry ssh "root@$2" /run/pod/enter "${@:4}"; fi ;;
        create) [ "$5" = --from-file=token=/dev/stdin ]; install -D -m 644 /dev/stdin ~/pods/secrets/"$4"/token ;;
        apply | rollout | wait | delete) ;;
        *) return 1 ;;
    esac
}
"""


def containers(spec: dict) -> list[dict]:
    return [*spec.get("initContainers", []), *spec["containers"]]


class Pod:
    def __init__(self, hosts: Hosts, workload: dict, name: str) -> None:
        self.hosts, self.name, self.spec = hosts, name, workload["spec"]["template"]["spec"]
        self.container = next(each for each in containers(self.spec) if "ports" in each)
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            path, volume = mount["mountPath"], volumes.get(mount["name"])
            if not volume:
                self.claim = path
                self.run(f"install -d -m 2775 -g {self.spec['securityContext']['fsGroup']} {path} {path}/lost+found")
            elif "secret" in volume:
                secret = f"~/pods/secrets/{volume['secret']['secretName']}"
                hosts.run(f"tar -C {secret} -c . | ssh root@{name} 'mkdir -p {path} && tar -C {path} -x'")
            elif "hostPath" in volume:
                self.run(f"rm -rf {path}; install -d -m 755 {path}")
            else:
                self.run(f"install -d -m 777 {path}")

    def run(self, commands: str, expected: str | None = None) -> None:
        self.hosts.run(commands, expected, on=self.name)

    def start(self, **changes: str) -> None:
        """Without a command in the manifest, this only prepares /run/pod/enter."""
        command, env = process(self.container, self.name)
        user = self.spec["securityContext"]
        enter = ["setpriv", f"--reuid={user['runAsUser']}", f"--regid={user['runAsGroup']}", "--clear-groups"]
        enter += ["env", "-i", "-C", "/", f"PATH={self.hosts.scratch}/source/build:/usr/bin"]
        enter += [f"{name}={value}" for name, value in (env | changes).items()]
        self.run(f"""mkdir -p /run/pod /run/units
            install /dev/stdin /run/pod/enter <<<{shlex.quote(f'exec {shlex.join(enter)} "$@"')}
            /run/pod/enter {shlex.join(command)} </dev/null &>>/run/units/pod.log & echo $! >/run/pod/pid""")

    def stop(self) -> None:
        self.run('pid=$(cat /run/pod/pid); kill "$pid" || true; tail -s 0.1 --pid "$pid" -f /dev/null')

    def wait_for(self, *kinds: str) -> None:
        for kind in kinds:
            port, path = probe(self.container, kind)
            self.hosts.run(f"retry curl -sSf http://{PODS[self.name]}:{port}{path}")


def publish_names(hosts: Hosts, statefulset: dict) -> str:
    domain = f"{statefulset['spec']['serviceName']}.{NAMESPACE}.svc"
    for address in PODS.values():
        with hosts.path(address, "/etc/hosts").open("a") as file:
            file.writelines(f"{other} {name}.{domain}\n" for name, other in PODS.items())
    return domain


@pytest.mark.isolated
def test_page(world) -> None:
    hosts = Hosts(world, PODS)
    statefulset = manifests()["StatefulSet", "cfgstore"]
    domain = publish_names(hosts, statefulset)
    hosts.run(f"mkdir ~/pods; (cd ~/pods; {CREATE_SECRETS}\n{section(PAGE, 'Create the Secrets')[0]})")
    members = [Pod(hosts, statefulset, f"cfgstore-{number}") for number in range(statefulset["spec"]["replicas"])]
    for member in members:
        member.start()
    for member in members:
        member.wait_for("startup", "liveness", "readiness")
    login = "--cacert ~/pods/tls/ca.crt --cert ~/pods/tls/shop.crt --key ~/pods/tls/shop.key"
    login += f" --timeout 60 --endpoints https://cfgstore-0.{domain}:2379"
    ask = f"ssh root@shop {hosts.scratch}/source/build/cfgctl {login} get x"
    hosts.run("tar -C ~ -c pods/tls | ssh root@shop tar -x")
    hosts.run(f"{ask} 2>&1 | grep -o 'cfgctl auth init'", "cfgctl auth init")
    hosts.run(KUBECTL + "".join(section(PAGE, "Start the members")))

    shop = Pod(hosts, manifests()["Deployment", "shop"], "shop")
    shop.start()
    shop.wait_for("startup", "liveness")
    (settings,) = manifests()["ConfigMap", "shop-cfgstore"]["data"].values()
    settings += f"extension={hosts.scratch}/source/build/cfgstore.so"
    hosts.path(PODS["shop"], "/run/pod/php.ini").write_text(settings)
    script = """$config = new Cfgstore\\Client(timeout: 60.0);
        $config->put("/shop/colour", "red"); echo $config->get("/shop/greeting");"""
    shop.run(f"/run/pod/enter php8.2 -c /run/pod/php.ini -r '{script}'", "hello")

    hosts.run(section(PAGE, "Replace a member")[0])
    replaced = members[2]
    replaced.stop()
    replaced.run(f"rm -r {replaced.claim}/*")
    replaced.start(ETCD_INITIAL_CLUSTER_STATE="existing")
    replaced.wait_for("readiness")
    replaced.run("/run/pod/enter cfgctl --no-start --timeout 60 get /shop/colour", '"red"')
    shop.stop()
    use_the_agent_of_a_node(hosts)
    for member in members:
        member.stop()


def use_the_agent_of_a_node(hosts: Hosts) -> None:
    """The host `shop` is now a node. Its pods have their own processes, network and /dev/shm, and share a directory."""
    workloads = manifests("node")
    agent = Pod(hosts, workloads["DaemonSet", "shop-cfgstore"], "shop")
    agent.run(shlex.join(agent.spec["initContainers"][0]["command"]))
    agent.start()
    spec = workloads["Deployment", "shop"]["spec"]["template"]["spec"]
    assert [volume for volume in spec["volumes"] if "hostPath" in volume] == agent.spec["volumes"][:1]
    (settings,) = workloads["ConfigMap", "shop-cfgstore"]["data"].values()
    hosts.path(PODS["shop"], "/run/pod/php.ini").write_text(settings)
    (_, *wait), env = process(spec["initContainers"][0], "shop")

    def php(*arguments: str) -> str:
        user = "--reuid={runAsUser} --regid={runAsGroup}".format(**spec["securityContext"])
        command = [*(f"{name}={value}" for name, value in env.items()), "php8.2", "-n", "-dcfgstore.timeout=60"]
        command += [f"-dextension={hosts.scratch}/source/build/cfgstore.so", *arguments]
        enter = f"mount -t tmpfs none /dev/shm; setpriv {user} --clear-groups env -i -C / {shlex.join(command)}"
        return f"unshare --pid --fork --mount-proc --net sh -ec {shlex.quote(enter)}"

    def in_pod(code: str) -> str:
        return php("-c", "/run/pod/php.ini", "-r", f"$config = new Cfgstore\\Client(prefix: '/shop/'); {code}")

    agent.run(php("-c", "/run/pod/php.ini", *wait))
    agent.wait_for("readiness", "liveness")
    hold = "$lock = $config->lock('job', ttl: 60.0); $config->put('held', 1); fgets(STDIN);"
    contend = """if (!$config->has('held')) foreach ($config->watch('held', timeout: 120.0) as $change) break;
        try { $config->lock('job', ttl: 60.0); } catch (Cfgstore\\Exception\\LockBusyException) { echo 'busy'; }"""
    agent.run(f"({in_pod(contend)} >/run/pod/seen; echo) | {in_pod(hold)}; cat /run/pod/seen", "busy")
    agent.run(php("-r", "new Cfgstore\\Client();") + " | grep -o 'needs the shared store'", "needs the shared store")

    # An upgrade replaces the agent's pod with its data directory.
    agent.stop()
    agent.run(in_pod("echo $config->get('colour');"), "red")
    agent.run("rm -r /var/lib/cfgstore/*")
    agent.start()
    agent.wait_for("readiness")
    agent.run(in_pod("$config->put('colour', 'blue'); echo $config->get('colour');"), "blue")
    agent.stop()
