"""The system of a module's tests: three members, an agent with php-fpm, an embedded store and a receiver."""
import base64
import contextlib
import http.client
import json
import re
import socket
import time
import urllib.parse

from foreign.monitoring import fpm
from foreign.monitoring.servers import SHIPPED, TOOLS, Server, background, fetch
from harness import BUILD, eventually, run


def put(url, key, value):
    fetch(f"{url}/v3/kv/put", {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()})


def query(expression):
    """Returns the labels of the series for which Prometheus has a number."""
    response = json.loads(fetch("http://127.0.0.1:9090/api/v1/query?query=" + urllib.parse.quote(expression)))
    return [series["metric"] for series in response["data"]["result"] if series["value"][1] != "NaN"]


def start_prometheus(world):
    """Starts Prometheus with the shipped files, in which a minute becomes two seconds."""
    config = (SHIPPED / "prometheus/prometheus.yaml").read_text()
    (world.dir / "prometheus.yaml").write_text(config.replace("10.0.0.", "127.0.0.").replace("15s", "2s"))
    rules = (SHIPPED / "prometheus/cfgstore.rules.yaml").read_text()
    (world.dir / "cfgstore.rules.yaml").write_text(re.sub(r"\b(\d+)m\b", lambda match: f"{2 * int(match[1])}s", rules))
    world.spawn(TOOLS / "prometheus/usr/bin/prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=tsdb")


def receive_dogstatsd():
    """Returns a list that grows by each line that arrives on the standard port."""
    lines, server = [], socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 8125))

    def receive():
        while True:
            lines.extend(server.recv(65536).decode().splitlines())

    background(receive)
    return lines


def start_member(world, number, *flags):
    cluster = ",".join(f"m{n}=http://127.0.0.{n}:2380" for n in (1, 2, 3))
    return Server(
        world, number,
        f"--name=m{number}", f"--initial-cluster={cluster}", f"--listen-peer-urls=http://127.0.0.{number}:2380",
        f"--listen-client-urls=http://127.0.0.{number}:2379", "--heartbeat-interval=500", "--election-timeout=4000",
        "--quota-backend-bytes=700000000", "--metrics-prefixes=app/", f"--backup-dir={world.dir}/backups{number}", *flags,
    )


class System:
    def __init__(self, world):
        self.dogstatsd = receive_dogstatsd()
        # The third member has a disk that a test can fill.
        disk = world.dir / "host3"
        disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=4g,mode=700", "tmpfs", disk)
        world.callback(run, "umount", disk)

        push = ["--dogstatsd-url=udp://127.0.0.1:8125", "--metrics-push-interval=3s", "--metrics-tags=env=test"]
        self.members = [start_member(world, number, *push) for number in (1, 2, 3)]
        endpoints = ",".join(member.ready().client_url for member in self.members)
        # Only a process with a certificate reports its expiry.
        run(BUILD / "cfgctl", "tls", "init", f"--dir={world.dir}/agent-tls")
        authority = f"--cacert={world.dir}/agent-tls/ca.crt"
        self.agent = Server(world, 11, f"--endpoints={endpoints}", "--on-change=app/=/bin/true", authority, *push).ready()
        self.embedded = Server(world, 12, "--listen-zookeeper-urls=http://127.0.0.12:2181").ready()
        self.embedded.ctl("env", "create", "shop/prod")
        self.embedded.ctl("env", "recovery-key", str(world.dir / "recovery.key"))
        self.embedded.links.write_text("/srv/shop = shop/prod\n")
        self.servers = [*self.members, self.agent, self.embedded]
        eventually(lambda: self.agent.ctl("notify", "set", "graphs", "--prefix=app/", "--dogstatsd") is not None)
        fpm.start(world, self.agent)
        background(self.load)

    def load(self):
        """Reads and writes continuously. Tests stop servers, so failures are expected."""
        while True:
            with contextlib.suppress(AssertionError, OSError, http.client.HTTPException):
                fpm.request(fpm.SHOP, "work")
                put(self.members[0].client_url, b"load", b"x")
            time.sleep(0.5)

    def leader(self):
        def find():
            leaders = [member for member in self.members if member["etcd_server_is_leader"]]
            assert len(leaders) == 1
            return leaders[0]

        return eventually(find)
