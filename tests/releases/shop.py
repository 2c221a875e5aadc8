"""php-fpm on a host of the harness, steady traffic for it, and the calls of a release."""

import base64
import collections
import contextlib
import http.client
import itertools
import json
import os
import socket
import struct
import threading
import time
from pathlib import Path

import harness

PAGE = Path(__file__).resolve().parent / "page.php"
STABLE = "good absent"


def call(host, path, body):
    """Makes a JSON call at a host's socket."""
    with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(harness.PATIENCE_SECS)
        connection.sock.connect(str(host.dir / "cfgstore.sock"))
        connection.request("POST", f"/v3/{path}", json.dumps(body))
        response = connection.getresponse()
        return harness.Response(response.status, response.headers, response.read()).json()


class Release:
    """A change set that gives /shop/mode a new value and creates /shop/partner."""

    def __init__(self, host, mode):
        def text(value):
            return base64.b64encode(value.encode()).decode()

        values = {"/shop/mode": mode, "/shop/partner": "new"}
        entries = [{"key": text(key), "value": text(json.dumps(value))} for key, value in values.items()]
        self.host, self.candidates = host, f"{mode} new"
        proposed = call(host, "changesets/propose", {"description": mode, "apply": {"entries": entries}})
        self.id = proposed["change_set"]["id"]

    def call(self, method, **fields):
        return call(self.host, f"releases/{method}", {"id": self.id, **fields})["change_set"]

    def start(self, *steps, **plan):
        self.call("start", plan={"steps": steps, **plan})
        return self

    def wait_for(self, state):
        def reached():
            found = self.call("status")
            assert found["state"] == state, found
            return found

        return harness.eventually(reached)


def mirror_revision(host):
    return int(call(host, "agent/status", {}).get("mirror_revision", 0))


def wait_until_shown(hosts, revision):
    for host in hosts:
        harness.eventually(lambda host=host: mirror_revision(host) >= int(revision))


class Pool:
    """php-fpm for one host."""

    def __init__(self, world, host, workers=4):
        self.socket, settings = world.dir / f"{host.name}.fpm", world.dir / f"{host.name}.conf"
        user = "user = root\n" if os.geteuid() == 0 else ""
        settings.write_text(
            f"[global]\nerror_log = {settings}.log\n"
            f"[shop]\n{user}listen = {self.socket}\npm = static\npm.max_children = {workers}\nrlimit_core = 0\n"
        )
        version = harness.run("php", "-n", "-r", "echo PHP_MAJOR_VERSION, '.', PHP_MINOR_VERSION;").stdout
        options = [f"extension={harness.BUILD}/cfgstore.so", "cfgstore.autostart=0", f"cfgstore.data_dir={host.dir}"]
        command = [f"/usr/sbin/php-fpm{version}", "-n", "-F", "-R", "-y", settings, "-ddisplay_errors=0"]
        self.process = world.spawn(*command, *(f"-d{option}" for option in options))
        # A master that is killed would leave its workers behind, because it begins a session of its own.
        world.callback(self.stop)
        harness.eventually(lambda: self.get("other") == "other")

    def stop(self):
        self.process.terminate()
        self.process.wait(harness.PATIENCE_SECS)

    def get(self, query=""):
        """Returns the page, or None if the request has failed."""
        head, body = self.respond(PAGE, query)
        return body if body and "Status: 5" not in head else None

    def respond(self, script, query):
        """Returns the head and the body of a response."""

        def record(kind, content):
            return struct.pack(">BBHHxx", 1, kind, 1, len(content)) + content

        def pair(name, value):
            return struct.pack(">II", len(name) | 1 << 31, len(value) | 1 << 31) + (name + value).encode()

        fields = {"SCRIPT_FILENAME": str(script), "REQUEST_METHOD": "GET", "QUERY_STRING": query}
        parameters = b"".join(itertools.starmap(pair, fields.items()))
        request = record(1, struct.pack(">HB5x", 1, 0)) + record(4, parameters) + record(4, b"") + record(5, b"")
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self.socket))
            connection.sendall(request)
            output = b""
            with connection.makefile("rb") as stream, contextlib.suppress(ConnectionResetError):
                while len(head := stream.read(8)) == 8:
                    kind, length, padding = struct.unpack(">xBxxHBx", head)
                    content = stream.read(length + padding)[:length]
                    output += content if kind == 6 else b""
        head, _, body = output.decode().partition("\r\n\r\n")
        return head, body

    def pages(self, count):
        return collections.Counter(self.get() for _ in range(count))


class Traffic(contextlib.AbstractContextManager):
    """Sends requests to the pools in turn, without waiting for those that hang. `pages` has the results."""

    MAX_OPEN = 50

    def __init__(self, pools, per_second=100):
        self.pages, self.is_over, self.places = [], threading.Event(), threading.Semaphore(self.MAX_OPEN)
        self.sender = threading.Thread(target=self.send, args=(pools, per_second), daemon=True)
        self.sender.start()

    def send(self, pools, per_second):
        began = time.monotonic()
        for number, pool in enumerate(itertools.cycle(pools)):
            if self.is_over.wait(began + number / per_second - time.monotonic()):
                return
            if self.places.acquire(blocking=False):
                threading.Thread(target=self.request, args=(pool,), daemon=True).start()

    def request(self, pool):
        with contextlib.suppress(OSError):
            self.pages.append(pool.get())
        self.places.release()

    def __exit__(self, *_):
        self.is_over.set()
        self.sender.join()


def leader_of(cluster):
    def find():
        for member in cluster:
            if member.process.poll() is None:
                status = call(member, "maintenance/status", {})
                if status.get("leader") == status["header"]["member_id"]:
                    return member
        return False

    return harness.eventually(find, "a leader")


def fleet(world, size, flags=lambda number: ()):
    """Returns three members, their agents and a pool for each, once the members know that these run PHP."""
    cluster = world.cluster(3)
    cluster[0].ctl("put", "/shop/mode", '"good"')
    agents = [world.agent(cluster, *flags(number)) for number in range(size)]
    pools = [Pool(world, agent) for agent in agents]
    for member in cluster:

        def knows_all(member=member):
            hosts = call(member, "hosts/list", {}).get("hosts", [])
            return sum(bool(host["report"].get("pools")) for host in hosts) == size

        harness.eventually(knows_all)
    return cluster, agents, pools
