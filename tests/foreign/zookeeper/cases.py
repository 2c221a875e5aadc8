"""Requests whose responses must equal ZooKeeper's. Each case receives a Transcript and the path of a new node."""
import random

from foreign.zookeeper.wire import Long, Op
from harness import LONG

READ, WRITE, CREATE, DELETE, ADMIN, ALL = 1, 2, 4, 8, 16, 31
OPEN = [(ALL, "world", "anyone")]
EPHEMERAL, SEQUENTIAL, CONTAINER, TTL = 1, 2, 4, 5
PERSISTENT, RECURSIVE = 0, 1
WATCHER_TYPES = range(1, 6)
ANY = -1


def create(path, data=b"", mode=0, acl=OPEN, op=Op.create):
    return op, path, data, acl, mode


def write(path, data=b"new", version=ANY):
    return Op.setData, path, data, version


def delete(path, version=ANY):
    return Op.delete, path, version


def exists(path, watch=False):
    return Op.exists, path, watch


def get(path, watch=False):
    return Op.getData, path, watch


def children(path, watch=False):
    return Op.getChildren2, path, watch


def test_system_nodes(t, _):
    t.do(children("/"), (Op.getChildren, "/zookeeper", False), (Op.getChildren, "/zookeeper/quota", False))
    t.do(get("/zookeeper/config"), write("/zookeeper/config"), delete("/"), delete("/zookeeper"))
    t.do(create("/"), create("/zookeeper"), write("/"), get("/"), (Op.reconfig, None, "1", None, Long(ANY)))


def test_stat_of_the_parent(t, p):
    for request in create(f"{p}/a"), write(f"{p}/a"), delete(f"{p}/a"), delete(f"{p}/a"), create(f"{p}/x/y"):
        t.do(request, exists(p))


def test_sequential_names(t, p):
    t.do(create(f"{p}/a"), delete(f"{p}/a"), *[create(f"{p}/n-", mode=SEQUENTIAL)] * 3)
    t.do(create(f"{p}/", mode=SEQUENTIAL), (Op.multi, *[create(f"{p}/m-", mode=SEQUENTIAL)] * 2), children(p))


def test_sequential_name_in_use(t, p):
    t.do(create(f"{p}/0000000001"), *[create(f"{p}/", mode=SEQUENTIAL)] * 2)


def test_null_and_empty_data(t, p):
    t.do(create(f"{p}/a", None), get(f"{p}/a"), get(p), write(p, None), get(p), write(p, b""), get(p))


def test_multi(t, p):
    m = f"{p}/m"
    t.do((Op.multi, create(m), write(m), create(f"{m}/c"), delete(f"{m}/c")), get(m))
    t.watch(exists(m, True), children(p, True))
    t.do((Op.multi, delete(m), create(m, op=Op.create2), (Op.check, m, 0)), get(m))
    t.do((Op.multi, create(f"{p}/a"), write(m, version=77), delete(m), (Op.check, m, 0)), children(p))
    t.do((Op.multi,), (Op.multiRead, get(m), get(f"{p}/missing"), (Op.getChildren, p, False)))


def test_one_shot_watches(t, p):
    w = f"{p}/w"
    t.watch(exists(w, True), get(f"{w}/c", True), children(f"{w}/c", True))
    t.do(create(w), create(f"{w}/c"))
    t.watch(get(w, True), children(w, True))
    t.do((Op.setACL, w, OPEN, ANY), write(w), write(w), delete(f"{w}/c"))
    t.watch(get(w, True), children(w, True), children(p, True))
    t.do(delete(w))


def test_persistent_watches(t, p):
    changes = create(f"{p}/a"), create(f"{p}/a/b"), write(f"{p}/a"), delete(f"{p}/a/b"), delete(f"{p}/a")
    for mode in PERSISTENT, RECURSIVE:
        t.watch((Op.addWatch, p, mode))
        t.do(*changes, write(p), (Op.multi, *changes))
        t.watch(*((op, p, kind) for op in (Op.checkWatches, Op.removeWatches) for kind in WATCHER_TYPES))
        t.do(*changes)


def test_restored_watches(t, p):
    same, changed, gone, new, later = (f"{p}/{name}" for name in ("same", "changed", "gone", "new", "later"))
    t.do(create(same), create(changed), create(gone))
    seen = t.main.call(*exists(p)).zxid
    t.do(write(changed), delete(gone), create(new))
    t.watch((Op.setWatches2, seen, [same, changed, gone], [new, later], [p, same, gone], [new], [changed]))
    t.do(write(same), create(later), create(f"{same}/a"), write(new), write(changed), create(f"{changed}/a"))


def test_ephemeral_nodes(t, p):
    owner = t.connect()
    t.do(create(f"{p}/a", mode=EPHEMERAL), create(f"{p}/b", mode=EPHEMERAL | SEQUENTIAL), by=owner)
    t.do(create(f"{p}/a/child"), (Op.getEphemerals, "/"), (Op.getEphemerals, f"{p}/b"), by=owner)
    t.watch(exists(f"{p}/a", True))
    t.do((Op.closeSession,), (Op.ping,), by=owner)
    t.do(children(p))


def test_containers_and_ttl_nodes(t, p):
    t.do(create(f"{p}/container", mode=CONTAINER, op=Op.createContainer), create(f"{p}/bad", mode=99))
    for ttl_ms in 3_600_000, 0, -1:
        t.do((*create(f"{p}/ttl{ttl_ms}", mode=TTL, op=Op.createTTL), Long(ttl_ms)))


def test_pipelined_requests(t, p):
    requests = [create(f"{p}/a"), get(f"{p}/a", True), write(f"{p}/a"), delete(f"{p}/a"), exists(f"{p}/a")]
    for sent in [t.main.send(*request) for request in requests * 20]:
        response = t.main.receive(*sent)
        t.note(response.error, response.body, response.events)


def test_connecting(t, _):
    t.connect(timeout_ms=1)
    t.connect(timeout_ms=1_000_000)
    t.connect(read_only=())
    t.connect(seen=1 << 60)
    t.connect(session=12345)


def test_resuming(t, p):
    old = t.connect()
    t.do(create(f"{p}/mine", mode=EPHEMERAL), by=old)
    t.do(exists(f"{p}/mine"), by=t.connect(session=old.session, password=old.password))
    t.do(write(p), by=old)
    t.do((Op.ping,), by=t.connect(session=old.session, password=b"x" * 16))


def test_acls(t, p):
    a = f"{p}/a"
    t.do((Op.whoAmI,), create(a, acl=[(ALL, "auth", "")]), (Op.auth, 0, "digest", "u:p"), (Op.whoAmI,))
    for acl in [], [(ALL, "unknown", "x")], [(ALL, "world", "x")], [(ALL, "ip", "x")], [(ALL, "digest", "x")]:
        t.do(create(a, acl=acl))
    for permission in 0, READ, WRITE, CREATE, DELETE, ADMIN:
        t.do(create(a, acl=[(ALL, "auth", ""), (permission, "ip", "127.0.0.0/8")]), (Op.getACL, a))
        t.watch(get(a), exists(a), children(a), (Op.getACL, a), write(a), create(f"{a}/b"), delete(f"{a}/b"))
        t.watch((Op.setACL, a, OPEN, 0))
        t.do(delete(f"{a}/b"), delete(a))


def test_invalid_paths(t, p):
    t.do(*map(create, ["x", "/a//b", f"{p}/x/", f"{p}/.", f"{p}/..", f"{p}/\0", f"{p}/\1", ""]))


def test_requests_that_close_the_connection(t, p):
    for request in (Op.unknown,), (Op.auth, 0, "unknown", "u:p"), write(p, bytes(1_100_000)):
        t.do(request, (Op.ping,), by=t.connect())


def test_random_requests(t, p):
    choice = random.Random(1).choice
    paths = [p + suffix for suffix in ("/a", "/b", "/a/a", "/a/b", "/b/a", "/a/a/a")]

    def change():
        path, data, version = choice(paths), choice([None, b"", b"data"]), choice([ANY, ANY, 0, 1])
        mode, op = choice([0, 0, 0, EPHEMERAL]), choice([Op.create, Op.create2])
        return choice([create(path, data, mode, op=op), write(path, data, version), delete(path, version)])

    for _ in range(1000 if LONG else 200):
        path = choice(paths)
        acl = [(choice([ALL] * 6 + [ALL - READ, ALL - WRITE, ALL - CREATE, ALL - DELETE]), "world", "anyone")]
        t.do(choice([
            change(), change(), (Op.multi, change(), change()), (Op.multi, (Op.check, path, 0), change()),
            (Op.setACL, path, acl, choice([ANY, 0])),
        ]))
        t.watch(choice([
            exists(path, True), get(path, True), children(path, True), (Op.getAllChildrenNumber, path),
            (Op.addWatch, path, choice([PERSISTENT, RECURSIVE])), (Op.removeWatches, path, choice(WATCHER_TYPES)),
        ]))
