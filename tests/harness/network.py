"""Free ports, and a client for HTTP."""

import contextlib
import http.client
import itertools
import json
import socket
from dataclasses import dataclass
from urllib.parse import urlsplit

from .processes import PATIENCE_SECS

_ports = itertools.count(20000)
_reservations = []


def free_port():
    """Returns a loopback port for TCP and UDP, below the ephemeral range, that no other test will take."""
    while True:
        port, reservation = next(_ports), socket.socket(socket.AF_UNIX)
        try:
            # This is the lock of tests/harness/support/src/free_port.rs.
            reservation.bind(f"\0cfgstore-test-port-{port}")
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                with socket.socket(type=kind) as probe:
                    probe.bind(("127.0.0.1", port))
        except OSError:
            reservation.close()
        else:
            _reservations.append(reservation)
            return port


def connect(address):
    """Returns a connection to a loopback port, to a host and a port, or to the Unix socket at a path."""
    if isinstance(address, int):
        address = "127.0.0.1", address
    if isinstance(address, tuple):
        return socket.create_connection(address, PATIENCE_SECS)
    with socket.socket(socket.AF_UNIX) as connection:
        # With a timeout, a full backlog would be an error and not a wait.
        connection.connect(str(address))
        connection.settimeout(PATIENCE_SECS)
        return connection.dup()


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self):
        return self.body.decode(errors="replace")

    @property
    def index(self):
        return int(self.headers["X-Consul-Index"])

    def json(self):
        assert self.status in (200, 409), f"the status is {self.status}: {self.text}"
        return json.loads(self.body)


def request(method, url, body=None, headers=None, unix_socket=None):
    """Sends one request with the path as it is, and follows no redirect. A body other than bytes or text is JSON."""
    host = urlsplit(url).netloc
    if not isinstance(body, (bytes, str, type(None))):
        body = json.dumps(body)
    with contextlib.closing(http.client.HTTPConnection(host, timeout=PATIENCE_SECS)) as connection:
        connection.sock = connect(unix_socket) if unix_socket else None
        path = url.partition(host)[2] or "/"
        connection.request(method, path, body.encode() if isinstance(body, str) else body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
