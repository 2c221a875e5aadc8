"""Enough of ZooKeeper's protocol to write nodes and to read them back."""

import struct

from compat.workspace import b64, port_of
from harness import connect, eventually


class ZooKeeper:
    STAT = "czxid mzxid ctime mtime version cversion aversion owner length children pzxid".split()

    @classmethod
    def session(cls, url, login=None):
        client = cls()
        eventually(lambda: client.connect(url), "ZooKeeper's port")
        if login:
            client.call(100, struct.pack(">i", 0) + cls.text("digest") + cls.text(login), xid=-4)
        return client

    def connect(self, url):
        try:
            return self.begin(connect(port_of(url)))
        except OSError:
            return False

    def begin(self, connection):
        """Returns whether the server has opened a session on a new connection."""
        self.socket = connection
        try:
            self.exchange(struct.pack(">iqiq", 0, 0, 40000, 0) + self.text(bytes(16)) + b"\0")
            return True
        except (OSError, EOFError):
            return False

    @staticmethod
    def text(data):
        if data is None:
            return struct.pack(">i", -1)
        data = data.encode() if isinstance(data, str) else data
        return struct.pack(">i", len(data)) + data

    def receive(self, count):
        data = b""
        while len(data) < count:
            if not (more := self.socket.recv(count - len(data))):
                raise EOFError("ZooKeeper's port closed the connection")
            data += more
        return data

    def exchange(self, packet):
        self.socket.sendall(self.text(packet))
        self.rest = self.receive(struct.unpack(">i", self.receive(4))[0])

    def take(self, layout):
        size = struct.calcsize(layout)
        values, self.rest = struct.unpack(layout, self.rest[:size]), self.rest[size:]
        return values

    def take_text(self):
        (length,) = self.take(">i")
        return None if length < 0 else self.take(f">{length}s")[0]

    def call(self, operation, body, xid=1):
        self.exchange(struct.pack(">ii", xid, operation) + body)
        if error := self.take(">iqi")[2]:
            raise AssertionError(f"ZooKeeper's operation {operation} failed with {error}")

    def acl(self, entries):
        packed = (struct.pack(">i", rights) + self.text(scheme) + self.text(id) for rights, scheme, id in entries)
        return struct.pack(">i", len(entries)) + b"".join(packed)

    def create(self, path, data, mode=0, acl=((31, "world", "anyone"),), ttl_ms=None):
        body = self.text(path) + self.text(data) + self.acl(acl) + struct.pack(">i", mode)
        if ttl_ms:
            self.call(21, body + struct.pack(">q", ttl_ms))
        else:
            self.call(19 if mode == 4 else 1, body)
        return self.take_text().decode()

    def set(self, path, data):
        self.call(5, self.text(path) + self.text(data) + struct.pack(">i", -1))

    def delete(self, path):
        self.call(2, self.text(path) + struct.pack(">i", -1))

    def nodes(self, path):
        self.call(4, self.text(path) + b"\0")
        data = self.take_text()
        stat = dict(zip(self.STAT, self.take(">qqqqiiiqiiq"), strict=True))
        node = {"data": b64(data or ""), "null": data is None, **stat}
        self.call(6, self.text(path))
        count = self.take(">i")[0]
        node["acl"] = [[self.take(">i")[0], self.take_text().decode(), self.take_text().decode()] for _ in range(count)]
        self.call(8, self.text(path) + b"\0")
        found = {path: node}
        for child in sorted(self.take_text().decode() for _ in range(self.take(">i")[0])):
            found.update(self.nodes(f"{path.rstrip('/')}/{child}"))
        return found
