"""Imitates the commands of `docker compose` that the manual uses."""

import graphlib
import re

import yaml
from harness import eventually

from operations.containers.containers import WWW_DATA, folder
from operations.containers.engine import Instance

USERS = {"root": 0, "www-data": WWW_DATA}


class Compose:
    def __init__(self, engine, text, images):
        text = re.sub(r"\$\{\w+(?::-(\w+))?\}", r"\1", text).replace("$$", "$")
        self.engine, self.file, self.images, self.volumes = engine, yaml.safe_load(text), images, {}
        self.services, self.shell = self.file["services"], engine.shell("docker", self.handle)

    def __getitem__(self, name):
        return self.engine.instances[name]

    def handle(self, arguments, **streams):
        match arguments:
            case ["compose", "exec", "-T", name, *command]:
                return self[name].exec(*command, **streams)
            case ["compose", "up", "-d", "store"]:
                self.create("store")
            case ["compose", "up", "-d", "--wait", *options] if options in ([], ["--force-recreate"]):
                self.up(recreates=bool(options))
            case ["compose", "run", "--rm", name]:
                return self.create(name).container.wait()
            case _:
                raise NotImplementedError(arguments)
        return 0

    def up(self, recreates=False):
        needs = {name: it.get("depends_on", ()) for name, it in self.services.items()}
        for name in graphlib.TopologicalSorter(needs).static_order():
            if recreates or name not in self.engine.instances:
                self.create(name)
            if self[name].restarts:
                check = self.services[name].get("healthcheck", {}).get("test", [])[1:] or self[name].image.health
                eventually(lambda name=name, check=check: self[name].run(*check) is not None)
            else:
                assert self[name].container.wait() == 0, self[name].container.log()

    def stop(self, name):
        return self[name].stop(self.services[name].get("stop_signal"))

    def create(self, name, **changes):
        service, world = self.services[name] | changes, self.engine.world
        if name in self.engine.instances:
            self.stop(name)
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
        return Instance(self.engine, name, image, command, service.get("environment", {}), mounts, user, restarts)
