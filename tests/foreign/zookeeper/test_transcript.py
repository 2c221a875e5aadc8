"""Sends the requests of cases.py to cfgstored and to ZooKeeper, and compares the responses and events."""
import difflib

import pytest

from foreign.zookeeper import cases
from foreign.zookeeper.ensemble import Ensemble, needs
from foreign.zookeeper.wire import Connection, Long, Op, Stat

pytestmark = [pytest.mark.isolated, needs("zookeeper")]

OURS, THEIRS = 2181, 2182


class Transcript:
    """One case on one server. `main` and `watcher` are sessions, and `root` is a new node."""

    def __init__(self, port, root):
        self.port, self.root, self.lines = port, root, []
        self.zxids, self.sessions = {}, {}
        self.main, self.watcher = self.connect(), self.connect()
        self.do(cases.create(root))

    def normalize(self, value):
        """Numbers zxids and sessions by their first appearance, because the servers assign different ones."""
        match value:
            case Long() if value > 0:
                return self.zxids.setdefault(value, f"z{len(self.zxids)}")
            case Stat():
                zxids = {name: self.normalize(Long(getattr(value, name))) for name in ("czxid", "mzxid", "pzxid")}
                owner = self.sessions.get(value.owner, value.owner)
                return value._replace(ctime=value.ctime > 0, mtime=value.mtime >= value.ctime, owner=owner, **zxids)
            case Op():
                return value.name
            case list() | tuple():
                return [self.normalize(item) for item in value]
        return value

    def note(self, *values):
        self.lines.append(" ".join(str(self.normalize(value))[:2000] for value in values))

    def connect(self, **request):
        try:
            new = Connection(self.port, **request)
        except ConnectionError:
            return self.note("connect -> closed")
        name = new.session and self.sessions.setdefault(new.session, f"session{len(self.sessions)}")
        self.note("connect ->", name, new.timeout_ms, len(new.password), any(new.password), new.read_only)
        return new

    def do(self, *requests, by=None):
        """Sends the requests one by one, and records the events that the watcher has received after each."""
        for request in requests:
            try:
                response = (by or self.main).call(*request)
                self.note(request, "->", response.error, response.body, *response.events)
            except ConnectionError:
                self.note(request, "-> closed")
            for event in self.watcher.call(Op.sync, "/").events:
                self.note("  event", event)

    def watch(self, *requests):
        self.do(*requests, by=self.watcher)


def record(port, case):
    transcript = Transcript(port, f"/{case.__name__}")
    case(transcript, transcript.root)
    for connection in transcript.main, transcript.watcher:
        connection.call(Op.closeSession)
    return transcript.lines


@pytest.fixture(scope="module", autouse=True)
def servers(shared_world):
    Ensemble(shared_world, [OURS])
    Ensemble(shared_world, [THEIRS], is_zookeeper=True)


@pytest.mark.parametrize("case", [case for name, case in vars(cases).items() if name.startswith("test_")])
def test_responses_are_equal(case):
    expected, actual = record(THEIRS, case), record(OURS, case)
    assert actual == expected, "\n".join(difflib.unified_diff(expected, actual, "ZooKeeper", "cfgstore", lineterm=""))
