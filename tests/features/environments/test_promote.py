"""`cfgctl compare`, `cfgctl promote`, and the same rules in the console's server."""

import base64
import contextlib
import itertools
import json
import socket
import threading
from pathlib import Path

import harness
import pytest

TABLE = json.loads(Path(__file__).with_name("cases.json").read_text())
NUMBERS = itertools.count()
SEALED = '{"$sealed":"v1.k.nonce.t"}'


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def keeping(*names):
    return json.dumps({"not_promoted": names})


class Shop:
    """Two environments below a prefix of their own."""

    def __init__(self, host):
        self.host, self.root = host, f"/shop{next(NUMBERS)}/"
        self.source, self.target = f"{self.root}staging/", f"{self.root}prod/"

    def put(self, prefix, values):
        entries = [{"key": encoded(prefix + name), "value": encoded(value)} for name, value in values.items()]
        assert not entries or "header" in self.host.call("history/apply", {"entries": entries})

    def fill(self, source, target):
        self.put(self.source, source)
        self.put(self.target, target)

    def stored(self):
        found = self.host.call("kv/range", {"key": encoded(self.target), "range_end": encoded(self.target[:-1] + "0")})
        pairs = ([base64.b64decode(kv.get(it, "")).decode() for it in ("key", "value")] for kv in found.get("kvs", []))
        return {key.removeprefix(self.target): value for key, value in pairs}

    def run(self, command, *options, code=0):
        comment = ["--comment=Sprint 12"] if command == "promote" else []
        done = self.host.try_ctl(command, self.source, self.target, *comment, *options)
        assert done.returncode == code, done
        return done

    def refusal(self, *options, code=2):
        before = self.host.ctl("change", "list", "--all")
        said = self.run("promote", *options, code=code).stderr
        assert self.host.ctl("change", "list", "--all") == before
        return said

    def propose(self, *options):
        return json.loads(self.run("promote", "--json", *options).stdout)

    def promote(self, *options):
        report = self.propose(*options)
        if report["change_set"]:
            self.host.ctl("change", "publish", str(report["change_set"]))
        return rows(report)


def rows(report):
    found = [f"{it['change']} {it['key']}" for it in report["changes"]]
    return sorted(found + [f"{it['reason']} {it['key']}" for it in report["skipped"]])


@pytest.fixture(scope="module")
def host(shared_world):
    return shared_world.store()


@pytest.fixture
def shop(host):
    return Shop(host)


def keyring(world, name, *patterns):
    file = world.dir / f"{name}.json"
    keys = {name: base64.b64encode(name.encode().ljust(32)).decode()}
    file.write_text(json.dumps({"primary": name, "keys": keys, "patterns": patterns}))
    file.chmod(0o600)
    return f"--keyring={file}"


@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: case["name"].replace(" ", "_"))
def test_the_rules(shop, case):
    shop.fill(case["source"], case["target"])
    assert shop.promote("--prune", "--yes") == sorted(case["rows"])
    assert shop.stored() == {key: it for key, it in (case["target"] | case["result"]).items() if it is not None}
    # What a promotion skips still differs, unless the target's list excludes it.
    shop.run("compare", code=int(any(row.startswith(("sealed", "unnamed")) for row in case["rows"])))


@pytest.fixture(scope="module")
def console(shared_world, host):
    """Returns a function that compares a shop's environments in the console."""
    ui = shared_world.spawn(harness.BUILD / "cfgctl", "ui", "--port=0", "--no-open", "--timeout=60", env=host.env())
    harness.eventually(lambda: ui.log().endswith("\n"))
    url, code = ui.log().split()[-1].split("#code=")
    assert harness.request("POST", f"{url}console/differences", {}).status == 401
    headers = {"Authorization": harness.request("POST", f"{url}console/session", {"code": code}).json()["token"]}

    def ask(shop, **question):
        question |= {"source": encoded(shop.source), "target": encoded(shop.target)}
        return harness.request("POST", f"{url}console/differences", question, headers)

    return ask


def test_the_console_has_the_same_rules(console, host):
    def text(value):
        return value and base64.b64decode(value).decode().removeprefix(shop.target)

    def change(row):
        return row["skipped"] or ("added" if row["before"] is None else "changed" if row["after"] else "deleted")

    for case in TABLE["cases"]:
        shop = Shop(host)
        shop.fill(case["source"], case["target"])
        found = console(shop).json()["rows"]
        assert [f"{change(row)} {text(row['name'])}" for row in found] == case["rows"]
        writes = console(shop, selected=[row["id"] for row in found if not row["skipped"]]).json()["writes"]
        assert {text(write["key"]): text(write["value"]) for write in writes} == case["result"]


def test_the_console_warns_of_a_promoted_redis_prefix(console, shop):
    source, target = shop.source.strip("/"), shop.target.strip("/")
    for environment in source, target:
        shop.host.ctl("env", "create", environment)
        shop.host.ctl("env", "set", environment, "QUEUE_CONNECTION=redis")
    shop.host.ctl("env", "set", source, "REDIS_PREFIX=staging")
    assert any("promoting REDIS_PREFIX" in it for it in console(shop).json()["warnings"])


def test_the_console_limits_a_comparison(console, shop):
    shop.fill(*({"a": json.dumps({"x" * 100_000: dict.fromkeys(range(400), value)})} for value in (1, 2)))
    assert "too large for the console" in console(shop).text
    shop.fill(*({"a": '{"a":' * 512 + value + "}" * 512} for value in "12"))
    (row,) = console(shop).json()["rows"]
    assert console(shop, selected=[row["id"]]).json()["writes"]


def test_the_state_and_the_rule_of_a_flag_move_separately(shop):
    rest = {"variants": {"on": True, "off": False}}
    new = rest | {"state": "ENABLED", "defaultVariant": "on"}
    old = rest | {"state": "DISABLED", "defaultVariant": "off", "targeting": {"fractional": [["on", 1], ["off", 9]]}}
    for options, result in (
        (["--except=flags/a.state"], new | {"state": "DISABLED"}),
        (["--only=flags/a.targeting", "--only=flags/a.defaultVariant"], new | {"state": "DISABLED"}),
        (["--only=flags/a.state"], old | {"state": "ENABLED"}),
        ([], new | {"state": "DISABLED"}),
    ):
        shop.fill({"flags/a": json.dumps(new)}, {"flags/a": json.dumps(old)})
        shop.promote(*options)
        assert json.loads(shop.stored()["flags/a"]) == result, options
    shop.put(shop.source, {"flags/new": json.dumps(new)})
    assert "a new flag" in shop.refusal("--only=flags/new.state")


def test_no_option_divides_the_rule_of_a_flag(shop):
    forms = ["--on"], ["--share=50%"], ["--add-user=ann"], ["--share=10%", "--when=plan = pro", "--add-user=bob"]
    flags = []
    for number, form in enumerate(forms):
        shop.host.ctl("flag", "init", f"{shop.root}flags/{number}", *form)
        flags.append(shop.host.ctl("get", f"{shop.root}flags/{number}").strip())
    pairs = list(itertools.permutations(flags, 2))
    source, target = ({f"f{at}": pair[side] for at, pair in enumerate(pairs)} for side in (0, 1))
    shop.source, shop.target = f"{shop.source}flags/", f"{shop.target}flags/"
    shop.fill(source, target)
    assert "it is a flag" in shop.refusal("--only=f0.targeting")
    assert shop.propose("--missing")["changes"] == []
    shop.promote()
    assert shop.stored() == source
    shop.put(shop.target, {"": keeping("f0")})
    assert json.loads(shop.host.ctl("flag", "export", shop.target))["flags"].keys() == source.keys()


def test_a_promotion_from_the_comparison_to_the_publication(shop):
    source = {"database": '{"host":"stage","port":5433}', "cache": '{"ttl":60}', "same": "1"}
    shop.fill(source, {"": keeping("database.host"), "database": '{"host":"db1","port":5432}', "old": "1", "same": "1"})
    shop.host.ctl("protect", "set", shop.target, "--approvals=0")
    assert shop.host.try_ctl("put", shop.target, keeping()).returncode == 9
    assert shop.run("compare", code=1).stdout.splitlines()[1:] == [
        '+ cache: {"ttl":60}',
        "~ database.port: 5432 → 5433",
        "- old: 1",
        "skipped database.host: it belongs to the target",
        "1 added, 1 changed, 1 deleted, 1 skipped",
    ]
    report = json.loads(shop.run("promote", "--dry-run", "--json", code=1).stdout)
    change = {"change": "changed", "key": "database.port", "paths": [""]}
    assert (report["change_set"], report["changes"][1]) == (None, change | {"before": 5432, "after": 5433})
    number = shop.run("promote").stdout.split()[-1]
    proposed = json.loads(shop.host.ctl("--json", "change", "show", number))
    revision = report["source"]["revision"]
    assert proposed["description"] == f"Sprint 12\n\nPromoted from {shop.source} at revision {revision}."
    assert (proposed["keys"], "cache" in shop.stored()) == (2, False)
    shop.host.ctl("change", "publish", number)
    assert shop.stored()["database"] == '{"host":"db1","port":5433}'
    assert shop.run("promote").stdout.endswith("nothing is proposed: 0 added, 0 changed, 0 deleted, 2 skipped\n")


def test_options_select_keys_and_paths(shop):
    source = {"db": '{"a":2,"b":2,"new":2,"l":[2]}', "mail/x": '{"p":1,"q":1}', "n": "2"}
    shop.fill(source, {"db": '{"a":1,"b":1,"old":1,"l":[1]}', "gone": '{"p":1,"q":1}', "n": "1"})
    for option in "--only=db.c", "--except=d", f"--except={shop.target}n":
        assert "matches no key or path" in shop.refusal("--only=n", option)
    assert "name the whole list" in shop.refusal("--only=db.l.0")
    selected = "--only=db.a", "--only=mail/x.q", "--only=gone.p"
    assert shop.promote(*selected, "--prune") == ["added mail/x.q", "changed db.a", "deleted gone.p"]
    assert shop.promote("--only=db", "--missing") == ["added db.new", "exists db.b", "exists db.l", "not_pruned db.old"]
    shop.promote("--except=db.b", "--except=mail/")
    merged = '{"a":2,"b":1,"old":1,"l":[2],"new":2}'
    assert shop.stored() == {"db": merged, "gone": '{"q":1}', "mail/x": '{"q":1}', "n": "2"}


def test_wrong_prefixes(shop):
    shop.fill({"": keeping()}, {"a": "1"})
    assert "has no permanent keys" in shop.refusal("--prune")
    shop.put(shop.root, {"staging/a": "2", "staging2/b": "2", "production/c": "3"})
    shop.source, shop.target = shop.source[:-1], shop.target[:-1]
    assert rows(shop.propose("--prune")) == ["changed a"]
    assert "need --from-endpoints" in shop.refusal("--from-user=alice:secret")
    shop.target = f"{shop.root}new"
    assert "has no keys" in shop.run("compare", code=1).stderr
    for target in shop.source, shop.root, f"{shop.source}/inner":
        shop.target = target
        assert "overlap" in shop.refusal()
    assert "overlap" in shop.refusal(f"--from-endpoints={shop.host.socket}")
    shop.target = "/_cfgstore/lock/"
    assert "cfgstore's own" in shop.refusal()


def test_an_unusable_list_stops_a_promotion(shop):
    shop.put(shop.source, {"a": "2"})
    for value in [*TABLE["unusable_lists"], keeping(*"a" * 1001)]:
        shop.put(shop.target, {"": value})
        assert f"{shop.target} must list what is not promoted" in shop.run("promote", code=2).stderr


def test_a_list_without_its_slash_stops_a_promotion(shop):
    shop.fill({"host": "1"}, {"host": "2"})
    shop.put(shop.root, {"prod": keeping("host")})
    assert "without a last slash" in shop.refusal()


def test_a_list_counts_for_a_longer_and_a_shorter_prefix(shop):
    shop.fill({"mail/a": "2", "mail/b": "2", "mail/c": "2"}, {"": keeping("mail/a", "mail/typo", "other")})
    shop.put(shop.root, {"": keeping("prod/mail/b")})
    shop.source, shop.target = f"{shop.source}mail/", f"{shop.target}mail/"
    done = shop.run("promote", "--json")
    assert rows(json.loads(done.stdout)) == ["added c", "kept a", "kept b"]
    assert '/mail/typo matches no key' in done.stderr and "other" not in done.stderr


def test_a_list_counts_above_a_prefix_with_colons(shop):
    shop.put(shop.root, {"staging:mail:a": "2", "staging:mail:b": "2", "prod:": keeping("mail:a")})
    shop.source, shop.target = f"{shop.root}staging:mail:", f"{shop.root}prod:mail:"
    assert rows(shop.propose()) == ["added b", "kept a"]


def test_other_data_in_the_place_of_a_list_only_warns(shop):
    shop.fill({"a": "2"}, {"mail/": '{"not-promoted":["host"]}', "empty/": "", "sealed/": SEALED})
    shop.put(shop.root, {"": "hello"})
    said = shop.run("promote", "--prune").stderr
    assert said.count("protects nothing") == 3 and "put a value" not in said
    assert f"{shop.root} is no list" in said and "mail/ is no list" in said and "sealed/ is sealed" in said
    shop.put(shop.target, {"mail/": '{"not_promoted":"host"}'})
    assert "mail/ must list what is not promoted" in shop.refusal()


def test_a_path_in_text_skips_its_key(shop):
    shop.fill({"ini": "host=s"}, {"ini": "host=p"})
    assert shop.promote("--except=ini.host") == ["kept ini"]


def test_many_paths_deep_in_a_document(shop):
    members = {f"m{number}": "x" * 20 for number in range(300)}
    deep = ['{"a":' * 200 + json.dumps(it, separators=",:") + "}" * 200 for it in (members | {"own": 1}, members)]
    shop.put(shop.source, {"deep": deep[0]})
    shop.promote(f"--except=deep{'.a' * 200}.own")
    assert shop.stored() == {"deep": deep[1]}


def test_only_an_exact_list_is_one_for_older_commands(shop, world):
    host, files = shop.host, world.dir / "files"
    shop.put(shop.target, {"db": SEALED, "word": keeping("a"), "dir/": SEALED, "note/": '"see not_promoted"'})
    for name in "db", "word":
        done = host.try_ctl("export", "--prefix", shop.target + name, "--output", files)
        assert done.returncode == 2 and "it is the prefix itself" in done.stderr, done
    shop.put(shop.source, {"note/": '"see not_promoted"'})
    assert "NOTE" in host.ctl("exec", "--prefix", shop.source, "--dry-run")
    files.mkdir()
    (files / "a.json").write_text("1")
    host.ctl("apply", "-f", files, "--prefix", shop.target, "--prune", "--overwrite")
    assert list(shop.stored()) == ["a"]


def test_other_readers_and_writers_pass_the_list_by(shop, world):
    host, listed = shop.host, keeping("db.host")
    shop.fill({"db": '{"host":"s"}'}, {"": listed, "db": '{"host":"p"}', "mail/": listed})
    host.ctl("schema", "bind", f"{shop.target}*", "-", stdin='{"type":"object"}')
    host.ctl("export", "--prefix", shop.target, "--output", world.dir / "files")
    assert [file.name for file in (world.dir / "files").iterdir()] == ["db.json"]
    shop.put(shop.target, {"surplus": "{}"})
    host.ctl("apply", "-f", world.dir / "files", "--prefix", shop.target, "--prune", "--overwrite")
    assert shop.stored() == {"": listed, "db": '{"host":"p"}', "mail/": listed}
    assert host.ctl("exec", "--prefix", shop.target, "--dry-run") == "DB_HOST\n"
    tree = {"db": {"host": "p"}}
    for options in f"prefix: '{shop.target}'", f"layers: ['{shop.target}', '{shop.source}'], merge: true":
        assert json.loads(host.php(f"echo json_encode((new Cfgstore\\Client({options}))->tree());")) == tree
    above = host.php(f"echo json_encode((new Cfgstore\\Client(prefix: '{shop.root}'))->tree());")
    assert json.loads(above)["prod"] == tree
    assert shop.target in host.php('echo join(" ", array_keys((new Cfgstore\\Client(keyring: ""))->all()));').split()
    host.ctl("cp", "--prefix", shop.target, f"{shop.root}prod2")
    assert host.ctl("get", f"{shop.root}prod2/").strip() == listed


@contextlib.contextmanager
def relay(world, host, before_proposal):
    """Yields an address of the store. The action runs when cfgctl has read everything, and sends its proposal."""

    def copy(origin, destination, action):
        seen = b""
        with contextlib.suppress(OSError):
            while data := origin.recv(65536):
                seen += data
                if action and b"Sprint 12" in seen:
                    action, _ = None, action()
                destination.sendall(data)
            destination.shutdown(socket.SHUT_WR)

    def serve():
        with contextlib.suppress(OSError):
            while True:
                client, store = listener.accept()[0], socket.socket(socket.AF_UNIX)
                world.enter_context(client)
                world.enter_context(store).connect(str(host.dir / "cfgstore.sock"))
                for arguments in (client, store, before_proposal), (store, client, None):
                    threading.Thread(target=copy, args=arguments, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)


MEANWHILE = {
    "changed": ("put", "db", '{"host":"db2","port":1}'),
    "deleted": ("del", "db"),
    "added": ("put", "new", "9"),
    "pruned": ("put", "old", "9"),
    "list": ("put", "", keeping("db")),
}


@pytest.mark.parametrize("write", MEANWHILE)
def test_a_write_between_the_comparison_and_the_proposal_is_a_conflict(shop, world, write):
    shop.fill({"db": '{"host":"s","port":2}', "new": "2"}, {"db": '{"host":"db1","port":1}', "old": "1"})
    command, name, *value = MEANWHILE[write]
    before = shop.host.ctl("change", "list")
    with relay(world, shop.host, lambda: shop.host.ctl(command, shop.target + name, *value)) as address:
        options = "--prune", "--except=db.host", "--comment=Sprint 12", f"--endpoints={address}", "--timeout=60"
        done = harness.run(harness.BUILD / "cfgctl", "promote", shop.source, shop.target, *options, check=False)
    assert done.returncode == 4 and shop.target + name in done.stderr, done
    assert shop.host.ctl("change", "list") == before


@pytest.mark.parametrize("write", ["changed", "deleted", "added", "pruned"])
def test_a_write_between_the_proposal_and_the_publication_is_a_conflict(shop, write):
    shop.fill({"db": '{"host":"s","port":2}', "new": "2"}, {"db": '{"host":"db1","port":1}', "old": "1"})
    number = shop.propose("--prune", "--except=db.host")["change_set"]
    command, name, *value = MEANWHILE[write]
    shop.host.ctl(command, shop.target + name, *value)
    written = shop.stored()
    assert shop.host.try_ctl("change", "publish", str(number)).returncode == 4
    assert shop.stored() == written


def test_secrets_are_sealed_for_the_target_and_never_shown(shop, world):
    host = shop.host
    ring = keyring(world, "both", f"{shop.source}secret/*", f"{shop.target}secret/*", f"{shop.source}half")
    secrets = {
        f"{shop.source}secret/db": '{"user":"hunter-s","hunter-name":"hunter-new","hunter-more":1}',
        f"{shop.target}secret/db": '{"user":"hunter-p","hunter-name":"hunter-old","hunter-own":1}',
        f"{shop.source}secret/new": "hunter-text",
        f"{shop.target}secret/old": '"hunter-gone"',
        f"{shop.source}secret/same": '"hunter-same"',
        f"{shop.target}secret/same": '"hunter-same"',
        f"{shop.source}half": '"hunter-half"',
    }
    for key, value in secrets.items():
        host.ctl(ring, "put", key, value)
    # These are older than the patterns, and their other side tells that they are secrets.
    shop.fill({"secret/plain": '"hunter-plain"'}, {"half": '"hunter-before"'})
    assert {row.split()[0] for row in shop.promote(ring, "--prune")} == {"sealed"}
    assert "needs a --keyring" in shop.refusal("--secrets")
    said = [shop.refusal(ring, "--secrets", code=10), shop.refusal(keyring(world, "other", "/*"), "--secrets", code=10)]
    assert "would hold a secret as plaintext" in said[0] and "does not have" in said[1]
    options = ring, "--secrets", "--except=secret/db.user"
    for style in [], ["--json"]:
        runs = [shop.run("compare", ring, *style, code=1), shop.run("compare", *options, *style, code=1)]
        runs.append(shop.run("promote", *options, "--except=half", *style))
        said += [done.stdout + done.stderr for done in runs]
    assert "+ secret/new: <sealed>" in said[3]
    assert shop.promote(*options, "--except=half", "--prune") == [
        "added secret/new",
        "added secret/plain",
        "changed secret/db",
        "deleted secret/old",
        "kept half",
        "kept secret/db",
    ]
    said += [host.ctl("change", "list", "--all"), host.ctl("log", "--prefix", f"{shop.target}secret/")]
    assert "hunter" not in "".join(said)
    assert all(value.startswith('{"$sealed"') for name, value in shop.stored().items() if name != "half")
    opened = [host.ctl(ring, "get", f"{shop.target}secret/{name}").strip() for name in ("db", "new")]
    assert opened == ['{"user":"hunter-p","hunter-name":"hunter-new","hunter-more":1}', "hunter-text"]


def test_a_sealed_list_is_opened_and_not_shown(shop, world):
    ring = keyring(world, "list", shop.target)
    shop.put(shop.source, {"a": "2", "b": "2"})
    shop.host.ctl(ring, "put", shop.target, keeping("a", "hunter2"))
    assert "is sealed" in shop.refusal()
    assert "does not have" in shop.refusal(keyring(world, "other", shop.target), code=10)
    done = shop.run("promote", ring, "--json")
    assert (rows(json.loads(done.stdout)), done.stderr) == (["added b", "kept a"], "")


def test_leased_keys_are_skipped_and_frozen_ones_refused(shop):
    shop.fill({"a": "2", "b": "2", "mine": "2"}, {"a": "1"})
    for key in f"{shop.source}worker", f"{shop.target}mine", f"{shop.target}cache":
        shop.host.ctl("put", key, "1", "--ttl=3600")
    report = shop.propose("--prune", "--except=b")
    assert rows(report) == ["changed a", "kept b", "leased cache", "leased mine", "leased worker"]
    shop.host.ctl("release", "start", str(report["change_set"]))
    assert f"{shop.target}a is frozen while release {report['change_set']} runs" in shop.refusal(code=9)
    assert "added b" in shop.promote("--except=a")


def test_more_than_one_change_set_takes(shop):
    shop.fill({f"many/{number}": "1" for number in range(10_001)}, {"wide": "{}"})
    for name in "abc":
        shop.put(shop.source, {f"large/{name}": "x" * 900_000})
    shop.put(shop.source, {"wide": json.dumps(dict.fromkeys(range(2001), 1))})
    for part in "many", "large", "wide":
        assert "in parts" in shop.refusal(f"--only={part}")
    assert shop.propose("--only=many/1*")["keys"] == 1112


def test_two_clusters_have_their_own_users_and_keyrings(world):
    staging, production = (world.cluster(1, "--bcrypt-cost=4")[0] for _ in range(2))
    rings = [keyring(world, name, "/shop/secret") for name in ("staging", "production")]
    staging.ctl(rings[0], "put", "/shop/secret", "hunter2")
    staging.ctl("put", "/shop/db", '{"host":"s","port":2}')
    production.ctl("put", "/shop/db", '{"host":"p","port":1}')
    production.ctl("put", "/shop/", keeping("db.host"))
    # Bob may not read this list, so it does not count for him.
    production.ctl("put", "/", keeping("shop/db.port"))
    staging.enable_auth({"alice": {"/shop/": "read"}, "bob": {"/shop/d": "read"}})
    production.enable_auth({"bob": {"/shop/": "readwrite"}, "alice": {"/shop/": "read"}})

    def promote(user, *options):
        command = harness.BUILD / "cfgctl", "promote", "/shop", "/shop", "--comment=Go", "--timeout=60", *options
        addresses = f"--endpoints={production.url}", f"--from-endpoints={staging.url}"
        return harness.run(*command, *addresses, f"--user={user}:{user}-password", check=False)

    alice = "--from-user=alice:alice-password"
    for done in promote("alice"), promote("bob", "--from-user=bob:bob-password"):
        assert done.returncode != 0 and 'cannot read all of the source "/shop/"' in done.stderr, done
    assert done.returncode == 5
    assert promote("alice", alice).returncode == 5
    done = promote("bob", alice, "--secrets", rings[1], rings[0].replace("--", "--from-", 1))
    assert done.stdout.endswith("change set 1\n") and "warning" not in done.stderr, done
    shown = production.ctl("change", "show", "1")
    assert f"Promoted from /shop/ of {staging.url} at revision" in shown and "password" not in shown
    production.ctl("change", "publish", "1")
    assert production.ctl("get", "/shop/db").strip() == '{"host":"p","port":2}'
    assert production.ctl(rings[1], "get", "/shop/secret").strip() == "hunter2"
    staging.ctl("set", "/shop/db.port", "3")
    production.ctl("put", "/shop/db", "{}", "--propose", "--comment=Try")
    production.ctl("release", "start", "2")
    assert promote("bob", alice).returncode == 9


def test_the_source_may_be_an_etcd(shop, world):
    url = world.etcd()
    put = harness.BUILD / "cfgctl", f"--endpoints={url}", "put", f"{shop.source}a", "2"
    harness.eventually(lambda: harness.run(*put, check=False).returncode == 0)
    assert shop.promote(f"--from-endpoints={url}") == ["added a"]
