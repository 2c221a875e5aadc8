"""The programs of other projects that tests/foreign/consul/fetch.sh installs, and Consul itself as a server.

With CFGSTORE_TEST_REAL_CONSUL=1, the tests of these programs run against Consul. That shows whether a test is right.
"""

import http.server
import json
import os
import shutil
import threading
import unittest

import harness
from harness import eventually, free_port

FOLDER = harness.FOREIGN / "consul"
FETCH = "tests/foreign/consul/fetch.sh", harness.FOREIGN
USES_REAL_CONSUL = os.environ.get("CFGSTORE_TEST_REAL_CONSUL") == "1"
NODE = "web1"


def program(path):
    assert (FOLDER / path).exists(), f"{FOLDER / path} is missing; {FETCH[0]} fetches it"
    return FOLDER / path


def consul_program():
    if not (FOLDER / "consul").exists() and not shutil.which("micromamba"):
        raise unittest.SkipTest("Consul comes from conda-forge; install micromamba")
    return program("consul/bin/consul")


class RealConsul:
    """A Consul agent on loopback, with the attributes of a `harness.Host` that its clients need.

    Without settings, it is a single server in development mode.
    """

    def __init__(self, world, name=NODE, **settings):
        ports = {kind: free_port() for kind in ("http", "dns", "server", "serf_lan")}
        self.consul, self.dns_port = f"http://127.0.0.1:{ports['http']}", ports["dns"]
        self.gossip = f"127.0.0.1:{ports['serf_lan']}"
        config = {
            "node_name": name, "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "log_level": "warn",
            "ports": ports | {"serf_wan": -1, "grpc": -1}, "connect": {"enabled": False},
            "disable_update_check": True, "disable_coordinates": True,
        }
        file = world.dir / f"consul{next(world.numbers)}.json"
        file.write_text(json.dumps(config | settings))
        mode = f"-data-dir={file.with_suffix('')}" if settings else "-dev"
        self.process = world.spawn(consul_program(), "agent", mode, f"-config-file={file}")
        self.name, self.log = name, self.process.log

    def ready(self):
        """Waits until the agent has described its node to the catalogue, which it does last."""
        def is_described():
            if self.process.poll() is not None:
                raise RuntimeError(f"Consul has ended:\n{self.log()}")
            entry = self.http("GET", f"/v1/catalog/node/{self.name}").json()
            checks = self.http("GET", f"/v1/health/node/{self.name}").json()
            return bool(entry and entry["Node"]["TaggedAddresses"] and checks)

        eventually(is_described, "Consul's start")
        return self

    def http(self, method, path, body=None, headers=None):
        return harness.request(method, self.consul + path, body, headers)


def agent(world, members, name=NODE):
    """Starts an agent of cfgstore with both listeners, which publishes each change of a check at once."""
    naming = "--service-host", name, "--service-address", "127.0.0.1"
    return world.agent(members, *harness.CONSUL, *harness.DNS, *naming, "--service-recovery-interval", "0")


class ClientCase(harness.SharedCase):
    """The tests share `host`, which serves Consul's API and DNS."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = RealConsul(cls.world).ready() if USES_REAL_CONSUL else agent(cls.world, cls.world.cluster(1))
        cls.address = cls.host.consul.removeprefix("http://")

    def put(self, path, body=None):
        response = self.host.http("PUT", f"/v1/{path}", body)
        self.assertEqual(response.status, 200, response.text)

    def get(self, path):
        return self.host.http("GET", f"/v1/{path}").json()

    def register(self, name, id, port, **fields):
        """Registers a passing instance until the end of the test."""
        check = {"TTL": "1h", "Status": "passing"}
        self.put("agent/service/register", {"Name": name, "ID": id, "Port": port, "Check": check} | fields)
        self.addCleanup(self.put, f"agent/service/deregister/{id}")

    def spawn(self, *command, **options):
        """Starts a program until the end of the test."""
        process = self.world.spawn(*command, **options)
        self.addCleanup(harness.kill_group, process)
        return process

    def wait(self, process, check):
        """Is `eventually`, with the program's output in a failure."""
        try:
            return eventually(check)
        except (AssertionError, OSError) as error:
            raise AssertionError(f"{error}\n{process.args[0]} wrote:\n{process.log()[-3000:]}") from None

    def web_server(self, text):
        """Serves the text at every path until the end of the test, and returns the port."""
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.send_header("Content-Length", len(text))
                self.end_headers()
                self.wfile.write(text.encode())

            def log_message(self, *_):
                pass

        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        self.addCleanup(server.shutdown)
        return server.server_port
