"""The system that the tests share: three members, an agent with php-fpm, an embedded store and the receivers."""
import base64
import contextlib
import http.client
import json
import re
import socket
import time
import urllib.parse

import fpm
from harness import BUILD, SCRATCH, SHIPPED, Server, background, cleanup, eventually, fetch, run, spawn


def put(url, key, value):
    fetch(f"{url}/v3/kv/put", {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()})


def query(expression):
    """Returns the labels of the series for which Prometheus has a number."""
    response = json.loads(fetch("http://127.0.0.1:9090/api/v1/query?query=" + urllib.parse.quote(expression)))
    return [series["metric"] for series in response["data"]["result"] if series["value"][1] != "NaN"]


def start_prometheus():
    """Starts Prometheus with the shipped files, in which a minute becomes two seconds."""
    config = (SHIPPED / "prometheus/prometheus.yaml").read_text()
    (SCRATCH / "prometheus.yaml").write_text(config.replace("10.0.0.", "127.0.0.").replace("15s", "2s"))
    rules = (SHIPPED / "prometheus/cfgstore.rules.yaml").read_text()
    (SCRATCH / "cfgstore.rules.yaml").write_text(re.sub(r"\b(\d+)m\b", lambda match: f"{2 * int(match[1])}s", rules))
    spawn("prometheus", "prometheus", f"--config.file={SCRATCH}/prometheus.yaml", f"--storage.tsdb.path={SCRATCH}/tsdb")


def receive_dogstatsd():
    """Returns a list that grows by each line that arrives on the standard port."""
    lines, server = [], socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 8125))

    def receive():
        while True:
            lines.extend(server.recv(65536).decode().splitlines())

    background(receive)
    return lines


def start_member(number, *flags):
    cluster = ",".join(f"m{n}=http://127.0.0.{n}:2380" for n in (1, 2, 3))
    return Server(
        number, f"--name=m{number}", f"--initial-cluster={cluster}", f"--listen-peer-urls=http://127.0.0.{number}:2380",
        f"--listen-client-urls=http://127.0.0.{number}:2379", "--heartbeat-interval=500", "--election-timeout=4000",
        "--quota-backend-bytes=700000000", "--metrics-prefixes=app/", *flags,
    )


class System:
    def __init__(self):
        self.dogstatsd = receive_dogstatsd()
        start_prometheus()
        # The third member has a disk that a test can fill.
        disk = SCRATCH / "host3"
        disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=4g,mode=700", "tmpfs", disk)
        cleanup.callback(run, "umount", disk)

        push = ["--dogstatsd-url=udp://127.0.0.1:8125", "--metrics-push-interval=3s", "--metrics-tags=env=test"]
        self.members = [start_member(number, *push) for number in (1, 2, 3)]
        endpoints = ",".join(member.ready().client_url for member in self.members)
        # Only a process with a certificate reports its expiry.
        run(BUILD / "cfgctl", "tls", "init", f"--dir={SCRATCH}/agent-tls")
        authority = f"--cacert={SCRATCH}/agent-tls/ca.crt"
        self.agent = Server(11, f"--endpoints={endpoints}", "--on-change=app/=/bin/true", authority, *push).ready()
        self.embedded = Server(12, "--listen-zookeeper-urls=http://127.0.0.12:2181").ready()
        self.servers = [*self.members, self.agent, self.embedded]
        eventually(lambda: self.agent.ctl("notify", "set", "graphs", "--prefix=app/", "--dogstatsd"))
        fpm.start(self.agent)
        background(self.load)

    def load(self):
        """Reads and writes continuously. Tests stop servers, so failures are expected."""
        while True:
            with contextlib.suppress(OSError, http.client.HTTPException):
                fpm.request(fpm.SHOP, "work")
                put(self.members[0].client_url, b"load", b"x")
            time.sleep(0.5)

    def leader(self):
        def find():
            leaders = [member for member in self.members if member["etcd_server_is_leader"]]
            assert len(leaders) == 1
            return leaders[0]

        return eventually(find)
