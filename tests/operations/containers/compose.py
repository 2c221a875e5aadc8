"""Imitates the commands of `docker compose` that the manual uses."""

import graphlib
import re
from concurrent.futures import ThreadPoolExecutor

import yaml
from harness import eventually

from operations.containers.containers import WWW_DATA, folder
from operations.containers.engine import Instance, patient

USERS = {"root": 0, "www-data": WWW_DATA}
UP_OPTIONS = {"--wait", "--no-deps", "--force-recreate"}


class Compose:
    """To imitate `docker build`, put another object into `images`."""

    def __init__(self, engine, text, images):
        text = re.sub(r"\$\{\w+(?::-(\w+))?\}", r"\1", text).replace("$$", "$")
        self.engine, self.file, self.images, self.volumes = engine, yaml.safe_load(text), images, {}
        self.services, self.shell = self.file["services"], engine.shell("docker", self.handle)

    def __getitem__(self, name):
        return self.engine.instances[name]

    def handle(self, arguments, **streams):
        match arguments:
            case ["compose", "exec", "-T", name, *command] | ["compose", "exec", name, *command]:
                return self[name].exec(*patient(command), **streams)
            case ["compose", "up", "-d", *words]:
                self.up([it for it in words if it not in UP_OPTIONS], UP_OPTIONS.intersection(words))
            case ["compose", "run", "--rm", "--no-deps", "-T", name, *command]:
                return self.run(name, {"command": command}, stdout=streams["stdout"])
            case ["compose", "run", "--rm", name]:
                self.up(list(self.needs(name)))
                return self.run(name, {})
            case _:
                raise NotImplementedError(arguments)
        return 0

    def needs(self, name):
        """Returns the condition of each service on which this one depends."""
        found = self.services[name].get("depends_on", {})
        return {it: found[it]["condition"] if isinstance(found, dict) else "service_started" for it in found}

    def up(self, names, options=()):
        """Like Compose, this stops every container that it replaces before it starts the first."""
        order = list(graphlib.TopologicalSorter({it: self.needs(it) for it in self.services}).static_order())
        named = names or order
        chosen = set(named)
        for name in reversed(order):
            if name in chosen and "--no-deps" not in options:
                chosen.update(self.needs(name))
        order, replaced = sorted(chosen, key=order.index), set()
        for name in (it for it in order if it in self.engine.instances):
            is_outdated = self[name].image is not self.images[self.services[name]["image"]]
            is_forced = "--force-recreate" in options and name in named
            if is_outdated or is_forced or "migration" in replaced.intersection(self.needs(name)):
                replaced.add(name)
        with ThreadPoolExecutor(len(order)) as threads:
            list(threads.map(self.stop, replaced))
        for name in order:
            for other, condition in self.needs(name).items():
                if other in chosen and condition != "service_started":
                    self.wait_for(other)
            if name in replaced or name not in self.engine.instances:
                self.create(name)
            elif self[name].container.process.poll() is not None:
                self[name].start()
        for name in order if "--wait" in options else ():
            self.wait_for(name)

    def wait_for(self, name):
        if not self[name].restarts:
            assert self[name].container.wait() == 0, self[name].container.log()
        elif check := self.services[name].get("healthcheck", {}).get("test", [])[1:] or self[name].image.health:
            eventually(lambda: self[name].run(*check) is not None)

    def run(self, name, changes, **options):
        instance = self._instance(f"{name}-run", self.services[name] | changes | {"restart": "no"}, **options)
        return instance.container.wait()

    def remove(self, name, *volumes):
        """Loses a container, and some volumes."""
        self[name].stop("SIGKILL")
        with self.engine.turn:
            del self.engine.instances[name]
        for volume in volumes:
            del self.volumes[volume]

    def stop(self, name):
        return self[name].stop(self.services[name].get("stop_signal"))

    def create(self, name, **changes):
        if name in self.engine.instances:
            self.stop(name)
        return self._instance(name, self.services[name] | changes)

    def _instance(self, name, service, **options):
        world = self.engine.world
        image, mounts = self.images[service["image"]], {"/tmp": folder(world)}
        for source, target, *_ in (it.split(":") for it in service.get("volumes", [])):
            is_named = source in self.file["volumes"]
            new = folder(world, *image.volume) if is_named else self.engine.dir / source
            mounts[target] = self.volumes.setdefault(source, new)
        for secret in service.get("secrets", []):
            mounts[f"/run/secrets/{secret}"] = self.engine.dir / self.file["secrets"][secret]["file"]
        default = [] if "entrypoint" in service else image.command
        command = service.get("entrypoint", image.entrypoint) + (service.get("command") or default)
        user, restarts = USERS.get(service.get("user")), service.get("restart") == "unless-stopped"
        env = service.get("environment", {})
        return Instance(self.engine, name, image, command, env, mounts, user, restarts, **options)
