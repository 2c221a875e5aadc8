"""A bare ZooKeeper client that shares no code with the server and decodes every byte of a response."""
import enum
import io
import socket
import struct
from typing import NamedTuple

from foreign.zookeeper.ensemble import equal
from harness import PATIENCE_SECS

Op = enum.IntEnum("Op", dict(
    error=-1, create=1, delete=2, exists=3, getData=4, setData=5, getACL=6, setACL=7, getChildren=8, sync=9,
    ping=11, getChildren2=12, check=13, multi=14, create2=15, reconfig=16, checkWatches=17, removeWatches=18,
    createContainer=19, createTTL=21, multiRead=22, auth=100, setWatches=101, getEphemerals=103,
    getAllChildrenNumber=104, setWatches2=105, addWatch=106, whoAmI=107, closeSession=-11, unknown=999,
))
FIXED_XIDS = {Op.ping: -2, Op.auth: -4, Op.setWatches: -8, Op.setWatches2: -8}
EVENT_XID = -1
EVENT_NAMES = {1: "created", 2: "deleted", 3: "changed", 4: "children"}
NO_NODE = -101


class Long(int):
    """An integer that takes 64 bits on the wire."""


class Stat(NamedTuple):
    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    owner: int
    length: int
    children: int
    pzxid: int


class Response(NamedTuple):
    zxid: Long
    error: int
    body: object
    events: list


def encode(value):
    """Encodes a tuple as a record and a list as a vector."""
    match value:
        case None: return encode(-1)
        case bool(): return struct.pack(">?", value)
        case Long(): return struct.pack(">q", value)
        case int(): return struct.pack(">i", value)
        case str(): return encode(value.encode())
        case bytes(): return encode(len(value)) + value
        case list(): return encode((len(value), *value))
        case tuple(): return b"".join(map(encode, value))


class Packet(io.BytesIO):
    def fields(self, layout):
        return struct.unpack(f">{layout}", self.read(struct.calcsize(f">{layout}")))

    def int(self):
        return self.fields("i")[0]

    def buffer(self):
        return None if (size := self.int()) < 0 else self.read(size)

    def vector(self, *readers):
        return [tuple(read() for read in readers) for _ in range(self.int())]

    def names(self):
        return sorted(name for name, in self.vector(self.buffer))

    def stat(self):
        return Stat(*self.fields("qqqqiiiqiiq"))

    def body(self, op):
        match op:
            case Op.create | Op.sync: return self.buffer()
            case Op.create2 | Op.createContainer | Op.createTTL | Op.getData: return self.buffer(), self.stat()
            case Op.exists | Op.setData | Op.setACL: return self.stat()
            case Op.getACL: return self.vector(self.int, self.buffer, self.buffer), self.stat()
            case Op.getChildren | Op.getEphemerals: return self.names()
            case Op.getChildren2: return self.names(), self.stat()
            case Op.getAllChildrenNumber | Op.addWatch | Op.error: return self.int()
            case Op.whoAmI: return sorted(self.vector(self.buffer, self.buffer))
            case Op.multi | Op.multiRead:
                headers = iter(lambda: self.fields("i?i"), (-1, True, -1))
                return [(Op(kind).name, error, self.body(kind)) for kind, _, error in headers]


class Connection:
    """Its methods raise ConnectionError once the server has closed the connection."""

    def __init__(self, port, timeout_ms=40_000, session=0, password=bytes(16), seen=0, read_only=(False,)):
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE_SECS)
        self.input = self.socket.makefile("rb")
        self.xid = 0
        self.socket.sendall(encode(encode((0, Long(seen), timeout_ms, Long(session), password, read_only))))
        packet = self.packet()
        _, self.timeout_ms, self.session = packet.fields("iiq")
        self.password, self.read_only = packet.buffer(), packet.read()

    def packet(self):
        if not (size := self.input.read(4)):
            raise ConnectionError("the server closed the connection")
        return Packet(self.input.read(int.from_bytes(size)))

    def send(self, op, *fields):
        """Returns the arguments for `receive`."""
        self.xid += 1
        xid = FIXED_XIDS.get(op, self.xid)
        if op in (Op.multi, Op.multiRead):
            fields = *((kind, False, -1, *rest) for kind, *rest in fields), (-1, True, -1)
        self.socket.sendall(encode(encode((xid, op, fields))))
        return xid, op

    def receive(self, expected_xid, op):
        events = []
        while True:
            packet = self.packet()
            xid, zxid, error = packet.fields("iqi")
            if xid != EVENT_XID:
                break
            events.append((EVENT_NAMES[packet.int()], packet.int(), packet.buffer(), Long(zxid)))
        equal(xid, expected_xid)
        body = None if error else packet.body(op)
        equal(packet.read(), b"")
        return Response(Long(zxid), error, body, events)

    def call(self, *request):
        return self.receive(*self.send(*request))
