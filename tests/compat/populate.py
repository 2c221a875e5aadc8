"""Writes the fixtures of a release: stores with every kind of content, and their backups and copies."""

import json
import tarfile
import time
from pathlib import Path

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
from compat.stored import (
    FIXTURES,
    PASSWORDS,
    SEALED,
    differences,
    open_fixture,
    read_evicted,
    read_flags,
    read_mirror,
    read_services,
    read_store,
    start_cluster,
    unpack,
    zookeeper_flags,
)
from compat.workspace import Receiver, b64, new_url
from compat.zookeeper import ZooKeeper
from harness import eventually

VALUES = {
    "null": b"null", "true": b"true", "integer": b"-9223372036854775808", "float": b"1.10", "empty": b"",
    "string": '"Grüße 🙂"'.encode(), "list": b'[1, [2], {}]', "text": b"no JSON", "binary": bytes(range(256)),
    "object": b'{"host": "db1", "port": 5432}', "large": b'"' + b"x" * 100_000 + b'"',
}


def fill(server, root):
    workspace, keyring, cfgctl = server.workspace, root / "keyring.json", server.cfgctl
    for theme in ("spring", "summer", "autumn"):
        cfgctl("put", "/shop/theme", f'"{theme}"', "--comment", f"für {theme}")
    cfgctl("compaction", 3)
    for name, value in VALUES.items():
        server.v3("kv/put", key=b64(f"/types/{name}"), value=b64(value))
    server.v3("kv/put", key=b64(b"/types/\xff\0key"), value=b64("1"))
    cfgctl("put", "/shop/gone", "1")
    cfgctl("del", "/shop/gone", "--comment", "no longer needed")
    puts = [{"request_put": {"key": b64(f"/shop/{name}"), "value": b64("{}")}} for name in ("a", "b")]
    server.v3("kv/txn", success=[*puts, {"request_delete_range": {"key": b64("/types/true")}}])
    cfgctl("rollback", "/shop/theme", "--to", 3, "--comment", "undo")
    cfgctl("retention", "set", "/short/", "--count", 2)
    cfgctl("retention", "set", "/aged/", "--count", 500, "--max-age", "30d")
    for number in range(4):
        cfgctl("put", "/short/counter", number)
    (root / "schema").write_text('{"type": "integer", "minimum": 0}')
    cfgctl("schema", "bind", "/limits/*", root / "schema")
    (root / "schema").unlink()
    cfgctl("put", "/limits/orders", 10)
    cfgctl("--keyring", keyring, "keys", "new", "--id", "first", "--pattern", "/secret/*")
    cfgctl("schema", "bind", "/secret/*", "--sealed")
    cfgctl("--keyring", keyring, "put", SEALED[0], '{"password": "one"}')
    cfgctl("--keyring", keyring, "keys", "rotate", "--id", "second")
    cfgctl("--keyring", keyring, "put", SEALED[1], '{"password": "two"}')
    server.v3("lease/grant", ID=7, TTL=86400)
    server.v3("lease/grant", ID=8, TTL=3600)
    server.v3("kv/put", key=b64("/registered/web1"), value=b64("true"), lease=7)
    for name in ("report", "prolonged", "kept"):
        cfgctl("put", f"/claims/{name}", 1, "--ttl", 3650 * 86400 - 1)
    cfgctl("put", "/claims/prolonged", 2, "--ttl", 3650 * 86400)
    cfgctl("put", "/claims/kept", 2)
    eventually(lambda: len(server.v3("lease/leases")["leases"]) == 4, "the end of the replaced leases")
    # No check writes below /told/ or /quiet/, so these rules have nothing more to send.
    refusing = Receiver(workspace.world, 503)
    hook = ["--webhook", refusing.url + "/hook", "--secret", "env:CFGSTORE_SECRET_HOOK"]
    cfgctl("notify", "set", "site", "--prefix", "/told/", "--values", *hook)
    cfgctl("notify", "set", "chat", "--prefix", "/quiet/", "--slack", "env:CFGSTORE_SECRET_SLACK", "--channel", "#ops")
    mail = ["--smtp", refusing.url.replace("http", "smtp"), "--from", "a@example.com", "--to", "b@example.com"]
    mail += ["--smtp-user", "mailer", "--smtp-password", "file:smtp"]
    cfgctl("notify", "set", "mail", "--prefix", "/quiet/", "--kinds", "put", *mail)
    cfgctl("put", "/told/key", 1)
    eventually(lambda: b"site" in cfgctl("--json", "notify", "dead-letters").stdout, "a dead letter")


def add_users(server):
    server.cfgctl("role", "add", "shop")
    server.cfgctl("role", "grant-permission", "shop", "readwrite", "/shop/", "--prefix")
    server.cfgctl("role", "grant-permission", "shop", "read", "/limits/orders")
    server.cfgctl("user", "add", "certified", "--no-password")
    for name, password in PASSWORDS.items():
        server.cfgctl("user", "add", f"{name}:{password}")
        server.cfgctl("user", "grant-role", name, name)
    server.cfgctl("auth", "enable")
    server.cfgctl("--user", "shop:" + PASSWORDS["shop"], "put", "/shop/currency", '"EUR"')
    server.token = server.v3("auth/authenticate", name="root", password=PASSWORDS["root"])["token"]


def add_tree(server, url):
    client = ZooKeeper.session(url, "root:" + PASSWORDS["root"])
    client.create("/app", "first")
    client.set("/app", "second")
    client.create("/app/null", None)
    client.create("/app/guarded", "{}", acl=[(31, "auth", ""), (1, "ip", "10.0.0.0/8")])
    client.create("/app/item-", "1", mode=2)
    client.delete(client.create("/app/item-", "2", mode=2))
    client.create("/app/container", "", mode=4)
    client.create("/app/container/child", "")
    client.create("/app/lasting", "", mode=5, ttl_ms=2**40 - 1)
    client.create("/app/ephemeral", "here", mode=1)
    server.cfgctl("put", "/zk/implied/parent/leaf", 1)
    code = "$c = new Cfgstore\\Client(); $c->putJob('mail', ['to' => 'a']); $c->putJob('mail', ['to' => 'b']);"
    server.php(code)


def add_draft(server, root):
    (root / "schema").write_text('{"$schema": "http://json-schema.org/draft-04/schema#", "type": "integer"}')
    server.cfgctl("schema", "bind", "/limits/whole/*", root / "schema")
    (root / "schema").unlink()


def add_change_sets(server):
    server.cfgctl("notify", "set", "steps", "--prefix", "/quiet/", "--kinds", "proposed,approved", "--dogstatsd")
    server.v3("protection/set", rule={"prefix": b64("/shop/prod/"), "approvals": 1, "role": "shop"})
    for number in "12345":
        entries = [{"key": b64(f"/shop/prod/{number}"), "value": b64(number)}]
        server.v3("changesets/propose", description=f"für {number}", apply={"entries": entries})
    root_token = server.token
    server.token = server.v3("auth/authenticate", name="shop", password=PASSWORDS["shop"])["token"]
    for number, verdict in ((1, "APPROVE"), (2, "REJECT"), (5, "APPROVE")):
        server.v3("changesets/review", id=number, verdict=verdict, comment="checked")
    server.token = root_token
    server.v3("changesets/publish", id=1)
    server.v3("changesets/discard", id=3)
    server.v3("changesets/publish", id=4, emergency_reason="outage")


def add_releases(server, share):
    """Change set 6 stays at its second step, 7 is withdrawn, and 8 is published."""
    server.cfgctl("notify", "set", "releases", "--prefix", "/quiet/", "--kinds", "released,withdrawn", "--dogstatsd")
    server.cfgctl("put", "/shop/live/6/old", 1)
    server.v3("protection/set", rule={"prefix": b64("/shop/live/"), "require_release": True})
    for number in "678":
        entries = [{"key": b64(f"/shop/live/{number}"), "value": b64(number)}]
        pruned = {"key": b64(f"/shop/live/{number}"), "range_end": b64(f"/shop/live/{number}0")}
        server.v3("changesets/propose", description=f"für {number}", apply={"entries": entries, **pruned})
        steps = ["10%"] if number == "8" else ["label:ring=0", share, "hosts:50%"]
        server.v3("releases/start", id=number, plan={"steps": steps, "manual": True, "slow_ms": 250})
    server.v3("releases/advance", id=6, step=1)
    server.v3("releases/withdraw", id=7, reason="wrong prices")
    server.v3("releases/advance", id=8, step=1)


def add_set_time(server):
    """The time of change set 9 remains only in an old revision, because it would otherwise come one day."""
    server.cfgctl("notify", "set", "times", "--prefix", "/quiet/", "--kinds", "scheduled,missed", "--dogstatsd")
    entries = [{"key": b64("/shop/night"), "value": b64("9")}]
    server.v3("changesets/propose", description="für 9", apply={"entries": entries})
    server.v3("changesets/schedule", id=9, schedule={"at_unix_ms": int(time.time() + 3600) * 1000, "release": {}})
    server.v3("changesets/unschedule", id=9, comment="not tonight")


def add_comparison(server):
    """Change set 10 has had a release that compares responses, as a rule requires."""
    server.cfgctl("protect", "set", "/shop/pages/", "--approvals", 0, "--compare-responses")
    server.cfgctl("put", "/shop/pages/size", 10, "--propose", "--comment", "für 10")
    server.cfgctl("release", "start", 10, "--compare-responses")
    server.cfgctl("release", "withdraw", 10)


def add_period(server):
    """Change set 12 has ended 11 early, and 13 has a period. No end is pending, because it would come one day."""
    server.cfgctl("notify", "set", "ends", "--prefix", "/quiet/", "--kinds", "ended", "--dogstatsd")
    start_ms = int(time.time() + 3600) * 1000

    def schedule(number):
        server.cfgctl("put", "/shop/sale", number, "--propose", "--comment", f"für {number}")
        server.v3("changesets/setperiod", id=number, period={"start_unix_ms": start_ms, "end_unix_ms": start_ms + 1000})

    schedule(11)
    server.cfgctl("change", "publish", 11)
    server.cfgctl("change", "revert", 11)
    eventually(lambda: not server.v3("changesets/get", id=11)["change_set"].get("awaits_end"), "the end")
    schedule(13)
    server.cfgctl("change", "unschedule", 13)


def add_amendment(server):
    """Change set 15 has replaced 14 and became permanent, and 16 is an amendment that was never published."""
    start_ms = int(time.time() + 3600) * 1000
    server.cfgctl("put", "/shop/offer", 14, "--propose", "--comment", "für 14")
    server.v3("changesets/setperiod", id=14, period={"start_unix_ms": start_ms, "end_unix_ms": start_ms + 1000})
    server.cfgctl("change", "publish", 14)
    server.v3("changesets/amend", id=14, end_unix_ms=start_ms + 2000)
    server.v3("changesets/amend", id=15, end_unix_ms=start_ms + 3000, propose=True)
    server.cfgctl("change", "unschedule", 15, "--end")


def add_flags(server):
    """Also leaves a proposed promotion, and the list of what it must not overwrite."""
    cfgctl = server.cfgctl
    cfgctl("flag", "init", "flags/checkout", "--add-user", "user0", "--share", "30%", "--when", "country in DE,AT")
    button = {"state": "ENABLED", "variants": {"a": 1, "b": 2, "c": 3}, "defaultVariant": "a"}
    button["targeting"] = {"fractional": [["a", 50], ["b", 25], ["c", 25]]}
    cfgctl("flag", "init", "flags/button", "--file", "-", stdin=json.dumps(button).encode())
    cfgctl("put", "/staging/database", '{"host": "test", "port": 5433}')
    cfgctl("put", "/production/database", '{"host": "live", "port": 5432}')
    cfgctl("put", "/production/", '{"not_promoted": ["database.host"]}')
    cfgctl("promote", "/staging/", "/production/", "--comment", "the new port")


def overfill_history(server):
    put = "(new Cfgstore\\Client())->put('%s', str_repeat('x', %d));"
    server.php(put % ("/shop/fee", 1) * 3 + put % ("/feed", 1_000_000) * 34)
    server.php("".join(put % (f"/files/{number}", 1_000_000) for number in range(32)))


def leave_evictions_pending(server):
    """The snapshot falls between two steps of one eviction, and the log has later steps."""
    put = """$c = new Cfgstore\\Client();
        for ($i = 0; $i < %d; $i++) $c->put('/items/' . $i * $i %% 199, str_repeat('x', 7000));"""
    server.php(put % 4800)
    server.cfgctl("redact", "/items/0")  # It writes a snapshot.
    server.php(put % 600)


def add_services(host):
    """No check ever passes, so the states do not depend on the age of the fixture."""
    checks = [{"TTL": "1h", "Notes": "für später"}, {"TCP": "127.0.0.1:28498", "Interval": "1h"}]
    checks.append({"HTTP": "http://127.0.0.1:28498/", "Interval": "1h", "Method": "HEAD", "Header": {"A": ["b"]}})
    described = {"Tags": ["v2"], "Meta": {"zone": "a"}, "Weights": {"Passing": 3, "Warning": 2}}
    host.json("PUT", "agent/service/register", Name="payment", Port=8080, **described)
    host.json("PUT", "agent/service/register", Name="payment", ID="checked", Port=28498, Checks=checks)
    host.json("PUT", "agent/service/register", Name="payment", ID="spare", Address="127.0.0.2", Port=8081)
    host.json("PUT", "agent/service/register", Name="payment", ID="any", Address="0.0.0.0", Port=8082)
    host.json("PUT", "agent/service/maintenance/spare?enable=true&reason=repair")
    host.json("PUT", "kv/shop/flagged?flags=7", value=1)
    for name, fields in {"timed": {"TTL": "24h", "Behavior": "delete"}, "lasting": {"Checks": []}, "host": {}}.items():
        session = host.json("PUT", "session/create", Name=name, **fields)["ID"]
        host.json("PUT", f"kv/shop/{name}?acquire={session}", value=1)


def purge_log(server):
    """Logs writes that change nothing until the first segment is gone, so that the data depends on a snapshot."""
    code = """$c = new Cfgstore\\Client();
        for ($i = 0; $i < 4; $i++) {
            try { $c->putBytes('/ballast', str_repeat("\\0", 1 << 20), ifRevision: 1); }
            catch (Cfgstore\\Exception\\ConflictException) {}
        }"""
    for _ in range(100):
        if not (server.dir / "wal/0000000000000001.wal").exists():
            return
        server.php(code)
    raise AssertionError("the log was never purged")


def crash_agent(workspace, root):
    """Leaves an agent's copy with two appended deltas, and returns its content."""
    root.mkdir(mode=0o700)
    server = workspace.start(root / "store", f"--listen-client-urls={new_url()}")
    server.cfgctl("put", "/large", json.dumps("x" * 20_000))
    server.cfgctl("put", "/deleted", "1")
    agent = workspace.start(root / "agent", f"--endpoints={server.url}")
    eventually((root / "agent/last.snap").exists, "the agent's copy")
    agent.cfgctl("del", "/deleted")
    for value in "first", "second":
        agent.cfgctl("put", "/changed", json.dumps(value))
        search = "grep", "-ls", value, "last.snap"
        eventually(lambda it=search: workspace.run(*it, check=False, cwd=agent.dir).stdout, "the saved change")
    server.cfgctl("--keyring", root / "keyring.json", "keys", "new", "--id", "first", "--pattern", "/secret/*")
    content = {"mirror": read_mirror(agent, root / "keyring.json")}
    agent.kill()
    return content


def create(workspace, target):
    target.mkdir(parents=True)

    def pack(name, root, members, about, original):
        """Writes a fixture, once its own release has shown the same content before and after packing."""

        def portable(info):
            if Path(info.name).name in ("lock", "cfgstore.sock") or info.issym():
                return None
            info.uid, info.gid, info.uname, info.gname = 0, 0, "", ""
            return info

        archive = target / f"{name}.tar.gz"
        with tarfile.open(archive, "w:gz") as tar:
            for member in (*(path.name for path in root.glob("keyring.json")), *members):
                tar.add(root / member, member, filter=portable)
        content = open_fixture(workspace, unpack(workspace, archive, f"again-{name}"), about)
        for fault in differences(original, content.get("a", content)):
            print(f"{name}: after reopening, {fault}")
        (target / f"{name}.json").write_text(json.dumps({**about, "content": content}, indent=1) + "\n")
        print(f"{archive.name}: {archive.stat().st_size} bytes", flush=True)

    root = workspace.directory / "applied-files"
    root.mkdir(mode=0o700)
    original = applied_files.create(workspace, root)
    pack("applied-files-backup", root, applied_files.FILES["backup"], {"kind": "applied-files"}, original)

    root = workspace.directory / "displaced"
    root.mkdir(mode=0o700)
    pack("displaced", root, displaced.FILES, {"kind": "displaced"}, displaced.create(workspace, root))

    root = workspace.directory / "held"
    root.mkdir(mode=0o700)
    pack("held", root, held.FILES, {"kind": "held"}, held.create(workspace, root))

    root = workspace.directory / "loans"
    root.mkdir(mode=0o700)
    pack("loans", root, loans.FILES, {"kind": "loans"}, loans.create(workspace, root))

    root = workspace.directory / "copied-backup"
    root.mkdir(mode=0o700)
    pack("copied-backup", root, copied_backup.FILES, {"kind": "copied-backup"}, copied_backup.create(workspace, root))

    root = workspace.directory / "sealed-backups"
    root.mkdir(mode=0o700)
    original = sealed_backups.create(workspace, root)
    pack("sealed-backups", root, sealed_backups.FILES, {"kind": "sealed-backups"}, original)

    root = workspace.directory / "saved-restored"
    root.mkdir(mode=0o700)
    pack("saved-restored", root, saved.FILES, {"kind": "saved"}, saved.create(workspace, root, is_restored=True))

    root = workspace.directory / "saved"
    root.mkdir(mode=0o700)
    pack("saved", root, saved.FILES, {"kind": "saved"}, saved.create(workspace, root))

    root = workspace.directory / "sites"
    root.mkdir(mode=0o700)
    original = sites.create(workspace, root)
    for name, files in sites.FILES.items():
        pack(f"sites-{name}", root, files, {"kind": "sites"}, original)

    root = workspace.directory / "invitations"
    root.mkdir(mode=0o700)
    original = invitations.create(workspace, root)
    for name, files in invitations.FILES.items():
        pack(f"invitations-{name}", root, files, {"kind": "invitations"}, original)

    root = workspace.directory / "environments"
    root.mkdir(mode=0o700)
    original = environments.create(workspace, root)
    for name, files in environments.FILES.items():
        pack(f"environments-{name}", root, files, {"kind": "environments"}, original)

    # Each level has the features of one step of the product. stored.py reads a fixture by its level.
    levels = [0, 1, 2, 3, 4, 5, 6, 7, 9, 10, 11]
    labels = ["", "users-", "zookeeper-", "drafts-", "change-sets-", "releases-", "sticky-", "set-time-"]
    for level in levels:
        label = {9: "responses-", 10: "periods-", 11: "amendments-"}.get(level) or labels[level]
        # A level has the content of all lower ones, so those between need only a snapshot of each new version.
        is_top, is_new = level == levels[-1], not any(FIXTURES.glob(f"*/{label}stopped.json"))
        for ending in ["killed"] * (is_top or level == 0) + ["stopped"] * (is_top or is_new):
            root = workspace.directory / f"{label}{ending}"
            root.mkdir(mode=0o700)
            url, flags = zookeeper_flags(level)
            client_url = new_url()
            flags += [f"--listen-client-urls={client_url}"] if (level, ending) == (0, "killed") else []
            server = workspace.start(root / "store", "--notify-give-up-after=1s", *flags)
            fill(server, root)
            if level >= 1:
                add_users(server)
            if level >= 2:
                add_tree(server, url)
            if level >= 3:
                add_draft(server, root)
            if level >= 4:
                add_change_sets(server)
            if level >= 5:
                add_releases(server, "12.5%" if level == 5 else "users:12.5%")
            if level >= 7:
                add_set_time(server)
            if level >= 9:
                add_comparison(server)
            if level >= 10:
                add_period(server)
            if level >= 11:
                add_amendment(server)
            if ending == "stopped":
                purge_log(server)
            server.cfgctl("put", "/shop/theme", '"winter"', "--comment", "the last change")
            original = read_store(server, root / "keyring.json", level, url)
            if level >= 2:
                del original["leases"]  # Reading the nodes has opened a further session.
            if ending == "killed":
                server.cfgctl("snapshot", "save", root / "backup.db")
            if (level, ending) == (0, "killed"):
                server.cfgctl("mirror", "save", root / "seed.snap")
                agent = workspace.start(root / "agent", f"--endpoints={client_url}")
                copy = {"mirror": read_mirror(agent, root / "keyring.json")}
                eventually((root / "agent/last.snap").exists, "the agent's copy")
                agent.stop()
            server.kill() if ending == "killed" else server.stop()
            pack(label + ending, root, ["store"], {"kind": "store", "level": level}, original)
            if ending == "killed":
                about = {"kind": "backup", "level": level, "jump": 1_000_000_000}
                lasting = {name: value for name, value in original.items() if name not in ("revision", "revisions")}
                pack(label + "backup", root, ["backup.db"], about, lasting)
            if (level, ending) == (0, "killed"):
                pack("agent", root, ["agent"], {"kind": "agent"}, copy)
                pack("seed", root, ["seed.snap"], {"kind": "seed"}, copy)

    root = workspace.directory / "services"
    root.mkdir(mode=0o700)
    host = Discovery(workspace, root / "store")
    add_services(host)
    original = read_services(host)
    host.server.kill()
    pack("services", root, ["store"], {"kind": "services"}, original)

    root = workspace.directory / "agent-changes"
    pack("agent-changes", root, ["agent"], {"kind": "agent"}, crash_agent(workspace, root))

    root = workspace.directory / "evicted"
    root.mkdir(mode=0o700)
    server = workspace.start(root / "store")
    overfill_history(server)
    original = read_evicted(server)
    server.kill()
    pack("evicted", root, ["store"], {"kind": "evicted"}, original)

    root = workspace.directory / "evicting"
    root.mkdir(mode=0o700)
    server = workspace.start(root / "store")
    leave_evictions_pending(server)
    original = read_evicted(server)
    server.kill()
    pack("evicting", root, ["store"], {"kind": "evicted"}, original)

    root = workspace.directory / "kill-switches"
    root.mkdir(mode=0o700)
    original = kill_switches.create(workspace, root)
    for name, files in kill_switches.FILES.items():
        pack(f"kill-switches-{name}", root, files, {"kind": "kill-switches"}, original)

    root = workspace.directory / "off-flags"
    root.mkdir(mode=0o700)
    pack("off-flags", root, ["store"], {"kind": "off-flags"}, off_flags.create(workspace, root))

    root = workspace.directory / "host-rights"
    root.mkdir(mode=0o700)
    pack("host-rights", root, host_rights.FILES, {"kind": "host-rights"}, host_rights.create(workspace, root))

    root = workspace.directory / "role-guard"
    root.mkdir(mode=0o700)
    pack("role-guard", root, role_guard.FILES, {"kind": "role-guard"}, role_guard.create(workspace, root))

    root = workspace.directory / "subtrees"
    root.mkdir(mode=0o700)
    pack("subtrees", root, ["store"], {"kind": "subtrees"}, subtrees.create(workspace, root))

    root = workspace.directory / "locks"
    root.mkdir(mode=0o700)
    original = locks.create(workspace, root)
    for name, files in locks.FILES.items():
        pack(f"locks-{name}", root, files, {"kind": "locks"}, original)

    root = workspace.directory / "descriptions"
    root.mkdir(mode=0o700)
    original = descriptions.create(workspace, root)
    for name, files in descriptions.FILES.items():
        pack(f"descriptions-{name}", root, files, {"kind": "descriptions"}, original)

    root = workspace.directory / "flags"
    root.mkdir(mode=0o700)
    server = workspace.start(root / "store")
    add_flags(server)
    original = read_flags(server)
    server.kill()
    pack("flags", root, ["store"], {"kind": "flags"}, original)

    # The peer URLs are part of the data. Each release gets its own, so that its cluster can run beside the others.
    first = 28500 + 3 * len(list(FIXTURES.iterdir()))
    peers = {name: f"http://127.0.0.1:{first + index}" for index, name in enumerate("abc")}
    root = workspace.directory / "cluster"
    root.mkdir(mode=0o700)
    members = start_cluster(workspace, root, peers, "--notify-give-up-after=1s")
    fill(members[0], root)
    original = read_store(members[0], root / "keyring.json", 0)
    members[0].stop()
    members[1].kill()
    members[2].stop()
    for member in members:
        # It names this machine.
        (member.dir / "hosts").unlink(missing_ok=True)
    pack("cluster", root, list(peers), {"kind": "cluster", "peers": peers}, original)
