"""Imitates a kubelet, and the commands of kubectl that the manual uses. A Deployment gets one pod."""

import http.client
import json
import socket
import subprocess
from contextlib import closing

import yaml
from guides.manifests import NAMESPACE, probe, process
from harness import PATIENCE_SECS, ROOT, eventually

from operations.containers.containers import WWW_DATA, folder
from operations.containers.engine import Instance, patient


class Kubernetes:
    """To imitate a new tag in the manifests, put another object into `images`."""

    def __init__(self, engine, images):
        self.engine, self.images, self.secrets = engine, images, folder(engine.world)
        self.pods, self.specs, self.claims, self.members = {}, {}, {}, []
        self.shell = engine.shell("kubectl", self.handle)
        discover = "php", "artisan", "package:discover"
        assert Instance(engine, "build", images["shop"], discover, user=WWW_DATA).container.wait() == 0

    def handle(self, arguments, **streams):
        match arguments:
            case ["exec", pod, "-i" | "-it", "--", *command]:
                return self.pods[pod].exec(*patient(command), **streams)
            case ["exec", pod, "--", *command]:
                return self.pods[pod].exec(*patient(command), **streams | {"stdin": subprocess.DEVNULL})
            case ["exec", "deployment/shop", "-c", name, "--", *command] if name == self.container("shop")["name"]:
                return self.handle(["exec", "shop", "--", *command], **streams)
            case ["create", "secret", "generic", name, source, "--dry-run=client", "-o", "yaml"]:
                key, _ = source.removeprefix("--from-file=").split("=/dev/stdin")
                json.dump([name, key, streams["stdin"].read()], streams["stdout"])
            case ["apply", "--server-side", "-f", "-"] | ["apply", "--server-side", "--force-conflicts", "-f", "-"]:
                self.store(*json.load(streams["stdin"]))
            case ["apply", "-f", *files] | ["apply", *files]:
                for file in files:
                    for document in yaml.safe_load_all((ROOT / file.removeprefix("--filename=")).read_text()):
                        self.apply(document)
            case ["wait", "job/shop-migration", *_]:
                return self.pods["shop-migration"].container.wait()
            case ["wait", *_]:
                eventually(lambda: all(self.passes(it, "startup") for it in self.members))
            case ["rollout", "status", "statefulset/cfgstore"]:
                eventually(lambda: all(self.passes(it, "readiness") for it in self.members))
            case ["rollout", "status", deployment]:
                eventually(lambda: self.passes(deployment.removeprefix("deployment/"), "startup"))
            case ["rollout", "restart", *deployments]:
                for deployment in deployments:
                    self.replace(deployment.removeprefix("deployment/"))
            case ["delete", "job", name, "--ignore-not-found"]:
                self.pods.pop(name, None)
            case _:
                raise NotImplementedError(arguments)
        return 0

    def store(self, secret, key, text):
        (self.secrets / secret).mkdir(exist_ok=True)
        (self.secrets / secret / key).write_text(text)

    def apply(self, document):
        names, spec = [document["metadata"]["name"]], document["spec"].get("jobTemplate", document)["spec"]
        if document["kind"] == "StatefulSet":
            names = self.members = [f"{names[0]}-{it}" for it in range(spec["replicas"])]
            self.domain = f".{spec['serviceName']}.{NAMESPACE}.svc"
        for name in reversed(names) if "template" in spec else []:
            self.specs[name], old = spec["template"]["spec"], self.pods.get(name)
            if not old or old.image is not self.image(name):
                self.replace(name)
                if old and name in self.members:
                    eventually(lambda name=name: self.passes(name, "readiness"))

    def container(self, name):
        (container,) = self.specs[name]["containers"]
        return container

    def image(self, name):
        return self.images[self.container(name)["image"].split("/")[1].removesuffix(":TAG")]

    def lose_members(self):
        for name in self.members:
            self.pods.pop(name).stop("SIGKILL")
        self.claims.clear()

    def replace(self, name):
        """Starts a new pod, which keeps only the claimed volumes of the old one."""
        if name in self.pods:
            self.pods[name].stop()
        spec, world, mounts = self.specs[name], self.engine.world, {}
        container, user = self.container(name), spec["securityContext"]["runAsUser"]
        volumes = {it["name"]: self._volume(it) for it in spec["volumes"]}
        for mount in container["volumeMounts"]:
            source = volumes.get(mount["name"]) or self.claims.setdefault(name, folder(world, 0o2775, user))
            if "subPath" in mount:
                source /= mount["subPath"]
                source.mkdir()
                source.chmod(0o777)
            mounts[mount["mountPath"]] = source
        image = self.image(name)
        host, restarts = name + self.domain * (name in self.members), spec.get("restartPolicy") != "Never"
        command, env = process(container, name, self.secrets)
        self.pods[name] = Instance(self.engine, host, image, command, env, mounts, user, restarts, read_only=True)
        return self.pods[name]

    def _volume(self, volume):
        if "secret" in volume:
            return self.secrets / volume["secret"]["secretName"]
        return folder(self.engine.world, 0o1777 if volume["emptyDir"].get("medium") == "Memory" else 0o777)

    def passes(self, name, kind, path=None):
        container, address = self.container(name), self.pods[name].address
        if command := container[f"{kind}Probe"].get("exec", {}).get("command"):
            return self.pods[name].exec(*command) == 0
        if port := container[f"{kind}Probe"].get("tcpSocket", {}).get("port"):
            (number,) = [it["containerPort"] for it in container["ports"] if it["name"] == port]
            return socket.create_connection((address, number)).close() is None
        port, own_path = probe(container, kind)
        with closing(http.client.HTTPConnection(address, port, timeout=PATIENCE_SECS)) as connection:
            connection.request("GET", path or own_path)
            return connection.getresponse().status == 200
