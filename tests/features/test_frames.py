"""Unary calls cross a host's socket in plain frames, whose format core/proto/src/frames.rs describes."""

import socket
import struct

import pytest
from features.verbs.programs import Programs
from harness import PATIENCE_SECS, connect

PREFACE = b"\xcf"
MESSAGE, HEAD, PIECE, END, CLOSING = range(5)
PUT = b"/etcdserverpb.KV/Put\n"
OK, RESOURCE_EXHAUSTED, UNIMPLEMENTED, INTERNAL = 0, 8, 12, 13


def announce(kind, length):
    return struct.pack(">BI", kind, length)


def frame(kind, content=b""):
    return announce(kind, len(content)) + content


def put(key):
    return frame(HEAD, PUT) + frame(MESSAGE, b"\x0a" + bytes([len(key)]) + key + b"\x12\x011")


class Peer:
    """Either end of a connection."""

    def __init__(self, world, connection):
        connection.settimeout(PATIENCE_SECS)
        self.socket, self.file = world.enter_context(connection), world.enter_context(connection.makefile("rb"))

    def frame(self):
        kind, length = struct.unpack(">BI", self.file.read(5))
        return kind, self.file.read(length)

    def call(self, request):
        """Returns gRPC's status."""
        self.socket.sendall(request)
        lines, kind = [], None
        while kind != END:
            kind, content = self.frame()
            lines += [] if kind == PIECE else content.splitlines()
        return next(int(line.split(b":")[1]) for line in lines if line.startswith(b"grpc-status:"))

    def close(self):
        self.file.close()
        self.socket.close()


def client_of(world, host):
    client = Peer(world, connect(host.dir / "cfgstore.sock"))
    client.socket.sendall(PREFACE)
    return client


@pytest.fixture(scope="module")
def member(shared_world):
    return shared_world.store("--listen-client-urls=http://127.0.0.1:0")


@pytest.fixture(scope="module", params=["member", "agent"])
def host(request, shared_world, member):
    return member if request.param == "member" else shared_world.agent(member.url)


def test_a_host_offers_frames_and_serves_one_call_after_another(world, host):
    client = client_of(world, host)
    assert client.socket.getpeername().endswith("~frames")
    assert client.call(put(b"first")) == OK
    assert client.call(frame(HEAD, b"/etcdserverpb.KV/New\n") + frame(MESSAGE)) == UNIMPLEMENTED
    assert client.call(put(b"second")) == OK
    assert host.ctl("get", "second").strip() == "1"


REFUSED = {
    "a long head": (announce(HEAD, (16 << 10) + 1), RESOURCE_EXHAUSTED),
    "many short headers": (frame(HEAD, PUT + b"a:\n" * 5_000) + frame(MESSAGE), RESOURCE_EXHAUSTED),
    "a long message": (frame(HEAD, PUT) + announce(MESSAGE, 300 << 20), RESOURCE_EXHAUSTED),
    "a stream": (frame(HEAD, b"/etcdserverpb.Watch/Watch\n") + frame(MESSAGE), UNIMPLEMENTED),
    "no head": (frame(MESSAGE), INTERNAL),
}


@pytest.mark.parametrize("name", REFUSED)
def test_a_bad_request_is_refused_without_its_body(world, host, name):
    client, (request, status) = client_of(world, host), REFUSED[name]
    assert client.call(request) == status
    assert client.frame() == (CLOSING, b"")


def test_a_member_applies_its_own_limit_to_the_length_of_a_message(world, member):
    assert client_of(world, member).call(frame(HEAD, PUT) + announce(MESSAGE, 3 << 20)) == RESOURCE_EXHAUSTED


def test_a_call_that_was_given_up_or_cut_short_has_no_effect(world, host):
    whole, cut = client_of(world, host), client_of(world, host)
    assert whole.call(put(b"first")) == OK
    cut.socket.sendall(put(b"left/cut")[:-3])
    cut.close()
    host.pause()
    whole.socket.sendall(put(b"left/whole"))
    whole.close()
    host.resume()
    assert client_of(world, host).call(put(b"later")) == OK
    assert "kvs" not in host.call("kv/range", {"key": "bGVmdC8=", "range_end": "bGVmdDA="})


def test_a_stopping_server_tells_an_idle_client_that_it_has_processed_nothing(world):
    store = world.store()
    client = client_of(world, store)
    assert client.call(put(b"first")) == OK
    assert store.stop() == 0
    assert client.frame() == (CLOSING, b"")


def test_calls_may_be_large_overlap_or_stream(world, host):
    programs = Programs(world, host)
    code = """
        from concurrent.futures import ThreadPoolExecutor
        large = 'x' * 1_000_000
        with ThreadPoolExecutor(8) as pool:
            say(len(set(pool.map(lambda number: config.put(f'k{number}', number), range(40)))))
        config.put('large', large)
        try:
            config.put('large', large * 5)
        except cfgstore.Error as error:
            say(type(error).__name__, error.maybe_committed)
        direct = cfgstore.open(ADDRESS, prefix=PREFIX, call_timeout=60, linearizable=True)
        say(direct.get('large') == large, len(config.history('k1')))
    """
    assert programs.run(programs.python(code)).stdout.splitlines() == ["40", '"TooLarge" false', "true 1"]


def listen(world, suffix):
    """Returns a listener that was bound under a name with this suffix, and its address."""
    listener, path = world.enter_context(socket.socket(socket.AF_UNIX)), world.dir / "scripted.sock"
    listener.bind(f"{path}{suffix}")
    listener.listen()
    listener.settimeout(PATIENCE_SECS)
    path.with_name(path.name + suffix).rename(path)
    return listener, f"unix://{path}"


def start_put(world, member, address):
    programs = Programs(world, member)
    code = """
        try:
            config.put('k', 1)
        except cfgstore.Error as error:
            say(error.maybe_committed)
    """
    return programs.start(programs.python(code, address))


def test_a_client_speaks_grpc_to_a_server_that_offers_no_frames(world, member):
    listener, address = listen(world, "~")
    start_put(world, member, address)
    assert Peer(world, listener.accept()[0]).file.read(14) == b"PRI * HTTP/2.0"


def test_a_write_is_repeated_only_if_the_server_says_that_it_was_not_processed(world, member):
    listener, address = listen(world, "~frames")
    program, requests = start_put(world, member, address), []
    for last_words in frame(CLOSING), b"":
        server = Peer(world, listener.accept()[0])
        assert server.file.read(1) == PREFACE
        requests.append((server.frame(), server.frame()))
        server.socket.sendall(last_words)
        server.close()
    assert program.end() == ["true"]
    assert requests[0] == requests[1]
