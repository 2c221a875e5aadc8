"""Malformed, numerous and stalled clients get a clear answer or a closed connection, in bounded memory."""

import collections
import json
import re
import resource
import socket
from pathlib import Path
from urllib.parse import urlsplit

import harness
from harness import CONSUL, DNS, PATIENCE_SECS, eventually

MIB = 1 << 20
QUERIES = 10_000


def peak_bytes(host):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{host.process.pid}/status").read_text())[1]) << 10


def head(call, *headers):
    return "\r\n".join([f"{call} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode()


def response_of(client):
    """Returns the status and the body. Python's own parser of headers would take seconds for 10,000 responses."""
    with client.makefile("rb") as stream:
        status, size_bytes = int(stream.readline().split()[1]), 0
        while line := stream.readline().strip():
            if line.lower().startswith(b"content-length:"):
                size_bytes = int(line.split()[1])
        return status, stream.read(size_bytes)


class Base(harness.Case):
    def send(self, url, data):
        client = self.enterContext(socket.socket())
        # A fixed window keeps what is not read in the server.
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32_768)
        client.settimeout(PATIENCE_SECS)
        client.connect(("127.0.0.1", urlsplit(url).port))
        client.sendall(data)
        return client

    def register(self, host, **fields):
        response = host.http("PUT", "/v1/agent/service/register", fields)
        self.assertEqual(response.status, 200, response.text)


class Malformed(Base):
    def test_each_malformed_request_gets_a_status(self):
        host, put = self.world.store(*CONSUL), "PUT /v1/agent/service/register"
        for data, status in (
            (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n", 400),
            (b"GET /v1/agent/self\r\n\r\n", 400),
            (head("GET /v1/agent/self", "No colon"), 400),
            (head("GET /v1/agent/self", "X: " + "x" * 17_000), 431),
            (head("GET /v1/health/service/%ff"), 400),
            (head("GET /v1/health/service/a?" + "tag=a&" * 129), 400),
            (head("GET /v1/health/service/a?index=99999999999999999999"), 400),
            (head("GET /v1/../ui"), 301),
            (head("OPTIONS *"), 404),
            (head(put, "Content-Length: -1"), 400),
            (head(put, "Content-Length: 1", "Content-Length: 2"), 400),
            (head(put, "Content-Length: 99999999999", "Expect: 100-continue"), 413),
            (head(put, "Transfer-Encoding: chunked") + b"zz\r\n", 400),
            (head(put, "Transfer-Encoding: chunked") + b"200000\r\n" + bytes(2 * MIB) + b"\r\n0\r\n\r\n", 413),
        ):
            with self.subTest(data[:90]):
                self.assertEqual(response_of(self.send(host.consul, data))[0], status)
        for body in b"{", b"[]", b"\xff", b'{"Name":1}', b'{"Name":"a"}x', b"[" * 500_000, b'{"Name":"\\u0000"}':
            response = host.http("PUT", put[4:], body)
            self.assertEqual((response.status, 10 < len(response.text) < 500), (400, True), response.text)
        self.assertEqual(host.http("PUT", put[4:], bytes(MIB + 1)).status, 413)
        self.assertEqual(host.http("GET", "/v1/catalog/services").json(), {})


class Crowd(Base):
    def test_blocking_queries_beyond_the_limit_are_refused_and_leave_room_for_others(self):
        usual, files = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (usual, files))
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
        # With few files, the server's limit is lower too.
        files = files if harness.LONG else min(files, 2_000)
        program = "prlimit", f"--nofile={files}", harness.BUILD / "cfgstored"
        count, host = min(QUERIES + 100, files - 100), self.world.host("store", *CONSUL, program=program).start()
        self.register(host, Name="web", Check={"TTL": "1h"}, Meta={"padding": "x" * 10_000})
        index, before = host.http("GET", "/v1/health/service/web").index, peak_bytes(host)
        query, clients = head(f"GET /v1/health/service/web?index={index}"), []
        while len(clients) < count:
            clients += [self.send(host.consul, query) for _ in range(100)]
            # Other calls still work. This also keeps the clients from overflowing the port's queue.
            self.assertEqual(host.http("PUT", "/v1/agent/check/fail/service:web").status, 200)
        eventually(lambda: host.http("GET", f"/v1/health/service/web?index={index}&wait=1ms").status == 429)
        host.http("PUT", "/v1/agent/check/pass/service:web")
        responses = collections.Counter(map(response_of, clients))
        answer, refusal = sorted(responses)
        self.assertEqual((answer[0], json.loads(answer[1])[0]["Checks"][1]["Status"]), (200, "passing"))
        self.assertEqual((refusal[0], refusal[1].partition(b";")[0]), (429, b"too many blocking queries are waiting"))
        self.assertGreaterEqual(responses[answer], min(QUERIES, files // 3))
        self.assertLess(peak_bytes(host) - before, count * 32_000)

    def test_a_client_that_leaves_frees_its_connection_and_its_query(self):
        host = self.world.store(*CONSUL)
        index = host.http("GET", "/v1/catalog/services").index
        files = Path(f"/proc/{host.process.pid}/fd")
        before = len(list(files.iterdir()))
        clients = [self.send(host.consul, head(f"GET /v1/catalog/services?index={index}")) for _ in range(100)]
        eventually(lambda: len(list(files.iterdir())) > before + 90)
        for client in clients:
            client.close()
        eventually(lambda: len(list(files.iterdir())) < before + 10)


class Stalled(Base):
    def test_clients_that_stall_are_dropped_in_bounded_memory(self):
        """One test has all kinds, because each takes the server's 10 s of patience."""
        host = self.world.store(*CONSUL, *DNS, "--header-timeout", "10s")
        for number in range(40):
            self.register(host, Name="web", ID=f"{number}", Port=number, Meta={"padding": "x" * 15_000})
        before, files = peak_bytes(host), Path(f"/proc/{host.process.pid}/fd")
        open_before = len(list(files.iterdir()))
        # Each asks for far more than the kernel buffers.
        question = b"\0\x24" + bytes([0, 1, 0, 0, 0, 1, *[0] * 6]) + b"\3web\7service\6consul\0\0\x21\0\1"
        self.send(host.dns, question * 5_000)
        for _ in range(10):
            self.send(host.consul, head("GET /v1/health/service/web") * 200)
        silent = [self.send(host.dns, b""), self.send(host.dns, question[:9]), self.send(host.consul, b"GET /")]
        # Together, these announce more than the budget for bodies.
        upload = head("PUT /v1/agent/service/register", f"Content-Length: {MIB}") + bytes(MIB - 1)
        uploads = [self.send(host.consul, upload) for _ in range(100)]
        self.assertEqual(len(host.http("GET", "/v1/health/service/web").json()), 40)
        self.register(host, Name="small")
        eventually(lambda: host.dig("small.service.consul", "+short", "+tcp") == "127.0.0.1\n")
        self.assertEqual({response_of(client)[0] for client in uploads}, {408, 429})
        self.assertEqual([client.recv(1) for client in silent], [b""] * 3)
        eventually(lambda: len(list(files.iterdir())) <= open_before, "the end of all stalled connections")
        self.assertLess(peak_bytes(host) - before, 64 * MIB)
