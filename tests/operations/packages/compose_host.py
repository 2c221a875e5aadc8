"""Starts the services that the real `docker compose config` prints, as containers of container_host.py."""

import graphlib
import json
import os
import subprocess
from pathlib import Path

from operations.packages.container_host import Container, Failed, Network, new_directory, run, tools, wait_for

# Any other setting fails the test, because ignoring it would prove nothing.
SETTINGS = {
    "attach", "build", "command", "depends_on", "entrypoint", "environment", "healthcheck", "image", "networks",
    "ports", "pull_policy", "restart", "stop_grace_period", "stop_signal", "user", "volumes", "working_dir",
}
MAX_REPLICAS = 3


def configuration(file, **variables):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CFGSTORE_")} | variables
    result = run(tools() / "docker-compose", "--file", file, "config", "--format", "json", env=environment)
    if result.stderr:
        raise Failed(f"docker-compose warns: {result.stderr}")
    return json.loads(result.stdout)


def host_name(service, replica):
    return f"{service}-{replica}" if replica else service


def unescape(words):
    return words and [word.replace("$$", "$") for word in words]


class Project:
    """`build` makes an image from a service's `build` section. The bridge's namespace stands for the laptop."""

    def __init__(self, file, build):
        self.config = configuration(file)
        services = self.config["services"]
        if unknown := {setting for service in services.values() for setting in service} - SETTINGS:
            raise Failed(f"{file} has settings that this module does not apply: {unknown}")
        order = graphlib.TopologicalSorter({name: each.get("depends_on", {}) for name, each in services.items()})
        self.services = {name: services[name] for name in order.static_order()}
        self.images = {each["image"]: build(each["build"]) for each in services.values() if "build" in each}
        self.volumes = {name: new_directory() / name for name in self.config["volumes"]}
        self.hosts = [host_name(name, replica) for name in services for replica in range(MAX_REPLICAS)]
        self.containers, self.proxies, self.network = {}, [], None

    def on_host(self, *command):
        return run(*self.network.enter("bridge"), *command, check=False).stdout

    def compose(self, *arguments):
        """Does what `docker compose` does with these arguments. Each call first applies the restart policies."""
        for name in self.containers:
            if self.services[name].get("restart") in ("always", "unless-stopped"):
                self._start_ended(name)
        if arguments == ("config", "--format", "json"):
            return json.dumps(self.config)
        if arguments[0] == "logs":
            return "".join(container.log.read_text() for container in self.containers[arguments[1]])
        if arguments[:2] == ("exec", "-T"):
            return self.containers[arguments[2]][0].run(*arguments[3:])
        if arguments[:3] in (("up", "--detach"), ("up", "--detach", "--scale")):
            self._up(dict(scale.split("=") for scale in arguments[3:]))
        elif arguments == ("restart",):
            for name in self.services:
                self._stop(name)
                self._start_ended(name)
        elif arguments == ("down",):
            for name in reversed(self.services):
                self._stop(name)
            self.close()
        else:
            raise Failed(f"this module does not imitate {arguments}")
        return ""

    def close(self):
        for proxy in self.proxies:
            proxy.kill()
            proxy.wait()
        self.containers, self.proxies, self.network = {}, [], None

    def _up(self, scale):
        if not self.network:
            # On a new network, containers may get other addresses.
            self.hosts.reverse()
            self.network = Network(*self.hosts)
        for name, service in self.services.items():
            for other, dependency in service.get("depends_on", {}).items():
                if dependency["condition"] != "service_started" and self.containers[other][0].wait() != 0:
                    raise Failed(f"the service {other} has failed")
            replicas = self.containers.setdefault(name, [])
            self._start_ended(name)
            while len(replicas) < int(scale.get(name, 1)):
                replicas.append(self._create(service, host_name(name, len(replicas))))
            if test := service.get("healthcheck", {}).get("test"):
                wait_for(f"the health of {name}", lambda last=replicas[-1], check=test[1:]: last.succeeds(*check))

    def _create(self, service, host):
        for port in service.get("ports", []):
            listen = f"TCP4-LISTEN:{port['published']},bind={port['host_ip']},fork,reuseaddr"
            target = f"TCP4:{self.network.addresses[host]}:{port['target']}"
            command = [*self.network.enter("bridge"), "socat", listen, target]
            self.proxies.append(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        mounts = service["volumes"]
        return Container(
            self.images[service["image"]], self.network, host, unescape(service.get("command")),
            entrypoint=unescape(service.get("entrypoint")), env=service["environment"], user=service.get("user"),
            volumes={each["target"]: self.volumes.get(each["source"], Path(each["source"])) for each in mounts},
            read_only_volumes=[each["target"] for each in mounts if each.get("read_only")],
            directory=service.get("working_dir"), read_only=False,
        )

    def _start_ended(self, name):
        for container in self.containers[name]:
            if container.process.poll() is not None:
                container.start()

    def _stop(self, name):
        for container in self.containers[name]:
            container.end(self.services[name].get("stop_signal"))
