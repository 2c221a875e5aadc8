"""Opens the stored data of a release, and reads its content.

A fixture is NAME.tar.gz with NAME.json, the content that its own release showed. Never change either.
A later release may add fields to the content. The keys and passwords in the fixtures protect nothing.
"""

import contextlib
import hashlib
import json
import re
import tarfile
import threading
from concurrent.futures import ThreadPoolExecutor

from compat import (
    applied_files,
    copied_backup,
    descriptions,
    displaced,
    environments,
    held,
    host_rights,
    invitations,
    kill_switches,
    loans,
    locks,
    off_flags,
    role_guard,
    saved,
    sealed_backups,
    sites,
    subtrees,
)
from compat.discovery import Discovery
from compat.workspace import HERE, b64, new_url
from compat.zookeeper import ZooKeeper
from harness import eventually

FIXTURES = HERE / "fixtures"
EVERYTHING = {"key": b64(b"\0"), "range_end": b64(b"\0")}
PASSWORDS = {"root": "root-example", "shop": "shop-example"}
SEALED = ["/secret/first", "/secret/second"]
TRANSIENT = ("header", "trouble", "last_error", "done_through_revision")


def digest(value):
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:32]


def shorten(value):
    """Replaces long strings by their digests, and drops what describes a running process."""
    if isinstance(value, dict):
        return {k: shorten(v) for k, v in value.items() if k not in TRANSIENT}
    if isinstance(value, list):
        return [shorten(item) for item in value]
    return f"sha256:{digest(value)}" if isinstance(value, str) and len(value) > 400 else value


def read_mirror(server, keyring):
    """What PHP reads from shared memory."""
    code = """$c = new Cfgstore\\Client(); $keys = [];
        foreach (array_keys($c->all()) as $key) {
            $entry = $c->entry((string) $key);
            $keys[] = [bin2hex($key), sha1($c->getBytes((string) $key)), $entry->revision, $entry->version];
        }
        echo json_encode(['revision' => $c->revision(), 'keys' => $keys]);"""
    return json.loads(server.php(code, f"cfgstore.keyring={keyring}"))


def read_releases(server, tokens, is_restored):
    """A restored store withdraws release 6 by itself, so this waits for that, and omits the time at which it did."""

    def get(number):
        return server.v3("changesets/get", id=number)["change_set"]

    if is_restored:
        eventually(lambda: get(6)["state"] == "WITHDRAWN", "the withdrawal of the restored release")
    content = {"change sets": [get(number) for number in (6, 7, 8)]}
    if is_restored:
        del content["change sets"][0]["steps"][-1]["time_unix_ms"]
    content["is frozen"] = b"frozen" in server.http("/v3/kv/put", json.dumps({"key": b64("/shop/live/6/old")}))[1]
    server.token = tokens["shop"]
    for key in ("/shop/live/6", "/types/null"):
        status, body = server.http("/v3/kv/range", json.dumps({"key": b64(f"/_cfgstore/canary/{key}")}))
        content[f"candidate of {key} for shop"] = [status, json.loads(body).get("kvs")]
    server.token = tokens["root"]
    return content


def read_store(server, keyring, level, zookeeper=None, is_restored=False, has_jumped=False):
    content = {}
    if level >= 1:
        tokens = {name: server.v3("auth/authenticate", name=name, password=p)["token"] for name, p in PASSWORDS.items()}
        server.token = tokens["shop"]
        content["status for shop"] = {
            key: server.http("/v3/kv/range", json.dumps({"key": b64(key)}))[0] for key in ("/shop/theme", "/types/null")
        }
        server.token = tokens["root"]
        content["auth"] = server.v3("auth/status")
        content["users"] = {n: server.v3("auth/user/get", name=n) for n in server.v3("auth/user/list")["users"]}
        content["roles"] = {n: server.v3("auth/role/get", role=n) for n in server.v3("auth/role/list")["roles"]}
    if level >= 5:
        content["releases"] = read_releases(server, tokens, is_restored)
    revision = int(server.v3("kv/range", key=b64("x"))["header"]["revision"])
    # The withdrawal after a restore is a revision that differs each time.
    stored = revision - 1 if is_restored and level >= 5 else revision
    content.update(revision=revision, keys=server.v3("kv/range", **EVERYTHING, revision=stored)["kvs"], revisions={})
    # A jump compacts all revisions before it.
    for past in range(stored - 1 if has_jumped else 1, stored + 1):
        status, body = server.http("/v3/kv/range", json.dumps({**EVERYTHING, "revision": past}))
        compacted = status != 200 and b"compacted" in body
        content["revisions"][str(past)] = "compacted" if compacted else digest(json.loads(body).get("kvs"))
    content["leases"] = {}
    for lease in server.v3("lease/leases").get("leases", []):
        found = server.v3("lease/timetolive", ID=lease["ID"], keys=True)
        content["leases"][lease["ID"]] = {"ttl": found["grantedTTL"], "keys": sorted(found.get("keys", []))}
    for command in ("log", "schema list", "retention list", "notify list", "notify dead-letters"):
        content[command] = server.json(*command.split())
    content["sealed"] = {key: server.cfgctl("--keyring", keyring, "get", key).stdout.decode() for key in SEALED}
    content["mirror"] = read_mirror(server, keyring)
    if level >= 2:
        content["nodes"] = ZooKeeper.session(zookeeper, "root:" + PASSWORDS["root"]).nodes("/")
        code = "echo (new Cfgstore\\Client())->countJobs('mail');"
        content["jobs"] = int(server.php(code))
    if level >= 3:
        # Only draft-04 refuses this value as an integer.
        put = json.dumps({"key": b64("/limits/whole/a"), "value": b64("1.0")})
        content["draft-04 applies"] = b"draft-04" in server.http("/v3/kv/put", put)[1]
    if level >= 4:
        content["change sets"] = [server.v3("changesets/get", id=number) for number in range(1, 6)]
        content["protection"] = server.v3("protection/list")
        put = json.dumps({"key": b64("/shop/prod/1")})
        content["protection applies"] = b"protected" in server.http("/v3/kv/put", put)[1]
    if level >= 7:
        content["set time"] = server.v3("changesets/get", id=9)["change_set"]
    if level >= 9:
        content["comparison"] = server.v3("changesets/get", id=10)["change_set"]
    if level >= 10:
        content["periods"] = [server.v3("changesets/get", id=number)["change_set"] for number in (11, 12, 13)]
    if level >= 11:
        content["amendments"] = [server.v3("changesets/get", id=number)["change_set"] for number in (14, 15, 16)]
    return shorten(content)


def read_services(host):
    """A host may publish its instances again, so this omits their revisions. It also omits what checks last said."""

    def lasting(value):
        if isinstance(value, dict):
            return {k: lasting(v) for k, v in value.items() if k.lower() != "output" and not k.endswith("Index")}
        return [lasting(item) for item in value] if isinstance(value, list) else value

    content = {path: lasting(host.json("GET", path)) for path in ("agent/services", "agent/checks")}
    content["registrations"] = lasting(host.server.json("service", "local"))
    content["instances"] = lasting(host.server.json("service", "find", "payment", "--all"))
    return content | {path: host.json("GET", path) for path in ("kv/shop/?recurse", "session/list")}


def read_flags(server):
    """Each user must keep their variant, and a promotion must keep what belongs to its target."""
    code = """$c = new Cfgstore\\Client();
        foreach (['checkout' => false, 'button' => 0] as $flag => $default) {
            for ($i = 0; $i < 64; $i++) {
                echo (int) $c->flag($flag, $default, ['targetingKey' => "user$i", 'country' => 'DE']);
            }
            echo ' ';
        }"""
    compared = server.cfgctl("--json", "compare", "/staging/", "/production/", check=False)
    return {
        "variants": server.php(code).split(),
        "comparison": json.loads(compared.stdout),
        "promotion": server.v3("changesets/get", id=1)["change_set"],
    }


def read_evicted(server):
    """Replaying the log must evict the same changes as the release did."""
    code = """$c = new Cfgstore\\Client();
        foreach (array_keys($c->all()) as $key) {
            $kept[$key] = array_map(fn ($change) => $change->revision, [...$c->history($key)]);
        }
        echo json_encode($kept);"""
    return json.loads(server.php(code))


def go_on(server, revision):
    """The store must also work: it enforces its schema and continues its revisions."""
    if server.cfgctl("put", "/limits/orders", '"many"', check=False).returncode == 0:
        raise AssertionError("a value that violates the stored schema was accepted")
    written = int(server.v3("kv/put", key=b64("/next"), value=b64("1"))["header"]["revision"])
    if written != revision + 1:
        raise AssertionError(f"the next write has revision {written}, not {revision + 1}")


@contextlib.contextmanager
def renewed_leases(server):
    """A stored ZooKeeper session lasts 41 seconds, and its end would delete its node in a revision of its own."""
    done = threading.Event()

    def renew():
        leases = server.call("lease/leases").get("leases", [])
        while not done.is_set():
            for lease in leases:
                assert server.call("lease/keepalive", lease)["result"].get("TTL"), f"{lease} has expired"
            done.wait(2)

    with ThreadPoolExecutor() as pool:
        renewals = pool.submit(renew)
        try:
            yield
        finally:
            done.set()
        renewals.result()


def zookeeper_flags(level):
    url = new_url() if level >= 2 else None
    return url, [f"--listen-zookeeper-urls={url}", "--zookeeper-prefix=/zk/"] if url else []


def start_cluster(workspace, root, peers, *further):
    cluster = ",".join(f"{name}={url}" for name, url in peers.items())
    members = []
    for name, peer in peers.items():
        flags = [f"--name={name}", f"--initial-cluster={cluster}", f"--listen-peer-urls={peer}"]
        flags += [f"--initial-advertise-peer-urls={peer}", f"--listen-client-urls={new_url()}"]
        members.append(workspace.start(root / name, *flags, *further, wait=False))
    for member in members:
        member.ready()
        eventually(member.serves, "a leader")
    return members


def open_fixture(workspace, root, about):
    """Opens an unpacked fixture as a user would, and returns its content."""
    keyring, level, kind = root / "keyring.json", about.get("level", 0), about["kind"]
    if kind in ("agent", "seed"):
        seed = [f"--seed={root}/seed.snap"] if kind == "seed" else []
        agent = workspace.start(root / "agent", f"--endpoints={new_url()}", *seed)
        content = {"mirror": read_mirror(agent, keyring)}
        agent.kill()
        return content
    if kind == "applied-files":
        return applied_files.read(workspace, root)
    if kind == "copied-backup":
        return copied_backup.read(workspace, root)
    if kind == "descriptions":
        return descriptions.read(workspace, root)
    if kind == "displaced":
        return displaced.read(workspace, root)
    if kind == "environments":
        return environments.read(workspace, root)
    if kind == "evicted":
        return read_evicted(workspace.start(root / "store"))
    if kind == "held":
        return held.read(workspace, root)
    if kind == "host-rights":
        return host_rights.read(workspace, root)
    if kind == "kill-switches":
        return kill_switches.read(workspace, root)
    if kind == "loans":
        return loans.read(workspace, root)
    if kind == "locks":
        return locks.read(workspace, root)
    if kind == "sealed-backups":
        return sealed_backups.read(workspace, root)
    if kind == "off-flags":
        return off_flags.read(workspace, root)
    if kind == "role-guard":
        return role_guard.read(workspace, root)
    if kind == "subtrees":
        return subtrees.read(workspace, root)
    if kind == "saved":
        return saved.read(workspace, root)
    if kind == "sites":
        return sites.read(workspace, root)
    if kind == "invitations":
        return invitations.read(workspace, root)
    if kind == "flags":
        return read_flags(workspace.start(root / "store"))
    if kind == "services":
        lease = (root / "store/registrations-1/lease").read_text().split()
        host = Discovery(workspace, root / "store")
        content = read_services(host)
        host.json("PUT", "agent/service/register", Name="next")
        (instance,) = host.server.v3("kv/range", key=b64("/services/next/next@web1"))["kvs"]
        # A file that also names the lease's owner belongs to the directory in which it was written.
        if len(lease) == 1 and [instance["lease"]] != lease:
            raise AssertionError("the member did not resume its lease")
        host.server.kill()
        return content
    if kind == "cluster":
        members = start_cluster(workspace, root, about["peers"])
        content = {member.dir.name: read_store(member, keyring, level) for member in members}
        listed = members[0].v3("cluster/member/list")
        content["cluster"] = listed["header"]["cluster_id"]
        content["members"] = {m["name"]: [m["ID"], m["peerURLs"]] for m in listed["members"]}
        go_on(members[0], content["a"]["revision"])
        for member in members:
            # Every notification of the fixture is recorded as done, and its receiver does not run.
            if re.search(rb"^cfgstore_notifications_failed_total\S* [1-9]", member.http("/metrics")[1], re.M):
                raise AssertionError(f"member {member.dir.name} repeated a notification that was recorded as done")
        for member in members:
            member.kill()
        return content
    if kind == "backup":
        # A snapshot from 0.7.0 on would otherwise jump to a revision from the clock.
        jump = [f"--bump-revision={about['jump']}", "--mark-compacted"] if "jump" in about else []
        restore = "snapshot", "restore", "backup.db", "--data-dir=store", *jump
        workspace.run(workspace.build / "cfgctl", *restore, cwd=root)
    url, flags = zookeeper_flags(level)
    server = workspace.start(root / "store", *flags)
    with renewed_leases(server):
        content = read_store(server, keyring, level, url, is_restored=kind == "backup", has_jumped="jump" in about)
        go_on(server, content["revision"])
    if kind == "store":
        content["cluster"] = server.v3("maintenance/status")["header"]["cluster_id"]
    server.kill()
    return content


def differences(expected, found, place=""):
    if isinstance(expected, dict) and isinstance(found, dict):
        # The members of these objects are data, so an additional one is a difference too.
        if place.rsplit(".", 1)[-1] in ("leases", "users", "roles", "nodes", "members"):
            yield from (f"{place}.{name} is new" for name in found.keys() - expected.keys())
        for name, value in expected.items():
            if name in found:
                yield from differences(value, found[name], f"{place}.{name}")
            else:
                yield f"{place}.{name} is missing"
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for index, pair in enumerate(zip(expected, found, strict=True)):
            yield from differences(*pair, f"{place}[{index}]")
    elif expected != found:
        yield f"{place} is {json.dumps(found)[:120]}, not {json.dumps(expected)[:120]}"


def unpack(workspace, archive, name):
    root = workspace.directory / name
    root.mkdir(mode=0o700)
    # The logs are large and mostly zeros, which this unpacks in half the time of the program tar.
    with tarfile.open(archive, copybufsize=1 << 20) as tar:
        # The modes and links must stay as they are, which Python 3.14's default would change.
        tar.extraction_filter = lambda member, _: member
        tar.extractall(root)
    return root
