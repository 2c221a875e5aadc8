"""`cfgctl apply` brings the changes of files to the store, and keeps what people have changed there."""

import base64
import copy
import hashlib
import json
import random
import shutil

import harness
import pytest
from compat.workspace import b64

FLAG = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
PREFIX = "/shop/prod/"


class Shop:
    """A store, and directories of files for it."""

    def __init__(self, world, host, prefix=PREFIX):
        self.dir, self.host, self.prefix, self.options = world.dir, host, prefix, []

    def run(self, *arguments, code=0):
        done = self.host.try_ctl(*self.options, *arguments, cwd=self.dir)
        assert code is None or done.returncode == code, done.stdout + done.stderr
        return done

    def write(self, files, folder="config"):
        shutil.rmtree(self.dir / folder, ignore_errors=True)
        (self.dir / folder).mkdir(parents=True)
        for name, value in files.items():
            path = self.dir / folder / f"{name}.json"
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(json.dumps(value))

    def apply(self, files, *options, folder="config", below="", code=0):
        self.write(files, folder)
        return self.run("apply", "-f", folder, "--prefix", self.prefix + below, *options, code=code)

    def check_out(self, folder, remote):
        (self.dir / folder / ".git").mkdir(parents=True, exist_ok=True)
        (self.dir / folder / ".git/config").write_text(f'[remote "origin"]\n\turl = {remote}\n')

    def write_without_records(self, files, comment=""):
        """Writes as `apply` of version 0.6.0 does."""
        entries = [{"key": b64(self.prefix + name), "value": b64(json.dumps(value))} for name, value in files.items()]
        headers = {"cfgstore-client-name": "cfgctl"} | ({"cfgstore-comment": comment} if comment else {})
        self.host.call("history/apply", {"entries": entries}, headers)

    def set(self, name, value):
        self.run("set", self.prefix + name, json.dumps(value))

    def put(self, name, value):
        self.run("put", self.prefix + name, json.dumps(value))

    def values(self):
        keys = json.loads(self.run("--json", "get", "--prefix", self.prefix).stdout)["keys"]
        return {key["key"].removeprefix(self.prefix): key["value"] for key in keys}

    def is_on(self, name):
        return json.loads(self.run("--json", "flag", "eval", self.prefix + name).stdout)["value"]

    def use_keyring(self):
        self.options = ["--keyring=keys"]
        self.run("keys", "new", "--pattern", f"{self.prefix}vault/*")

    def forget_the_past(self):
        self.host.call("history/setretention", {"retention": {"prefix": b64(self.prefix), "count": 0}})
        revision = self.host.call("kv/put", {"key": b64("/other")})["header"]["revision"]
        self.host.call("kv/compaction", {"revision": revision})

    def stored_records(self):
        found = self.host.call("kv/range", {"key": b64("/_cfgstore/"), "range_end": b64("/_cfgstore0")})
        return b"".join(base64.b64decode(kv.get("value", "")) for kv in found["kvs"])


@pytest.fixture
def shop(world):
    return Shop(world, world.store("--bcrypt-cost=4"))


def merged(base, mine, theirs, name, conflicts):
    """The model of a merge. None is a missing value."""
    if mine == base or mine == theirs:
        return theirs
    if theirs == base:
        return mine
    if all(isinstance(side, dict) for side in (base, mine, theirs)):
        fields = {
            field: merged(base.get(field), mine.get(field), theirs.get(field), f"{name}.{field}", conflicts)
            for field in theirs | mine
        }
        return {field: value for field, value in fields.items() if value is not None}
    conflicts.append(name)
    return theirs


@pytest.mark.parametrize("seed", range(20 if harness.LONG else 2))
def test_no_edit_is_lost_and_each_change_of_a_file_arrives(shop, seed):
    chance = random.Random(seed)
    shop.use_keyring()
    names, fields = ["a", "b", "sub/c", "vault/d"], ["x", "y", "password"]
    files = {"fixed": {"x": "v0"}} | {name: dict.fromkeys(fields, "v0") for name in names}
    flag = FLAG | {"metadata": {"note": "v0"}}
    shop.apply(files | {"flags/f": flag})
    applied, store, is_on = copy.deepcopy(files), copy.deepcopy(files), True
    # A second directory has a key of its own, and shares one.
    theirs = {"a": copy.deepcopy(files["a"]), "theirs": {"x": "v0"}}
    shop.apply(theirs, folder="team")
    store["theirs"] = {"x": "v0"}

    for step in range(120 if harness.LONG else 60):
        name, field, value = chance.choice(names), chance.choice(fields), f"v{chance.randrange(4)}"
        rare = ["remove", "delete", "new", "flag", "team", "team"]
        action = chance.choice(["file"] * 4 + ["edit"] * 3 + ["apply"] * 4 + rare)
        if action == "team":
            changed, conflicts = {"a": theirs["a"] | {field: value}, "theirs": {"x": value}}, []
            expected = {key: merged(theirs[key], changed[key], store.get(key), key, conflicts) for key in changed}
            shop.apply(changed, "--prune", "--yes", folder="team", code=4 if conflicts else 0)
            if not conflicts:
                theirs = changed
                store |= {key: copy.deepcopy(value) for key, value in expected.items() if value is not None}
        elif action == "file":
            files.setdefault(name, {})[field] = value
        elif action == "remove":
            files.pop(name, None)
            flag["metadata"]["note"] = value
        elif action == "edit":
            store.setdefault(name, {})[field] = value
            shop.put(name, store[name])
        elif action == "delete" and store.pop(name, None):
            shop.run("del", PREFIX + name)
        elif action == "new":
            store[f"new{step}"] = {field: value}
            shop.put(f"new{step}", {field: value})
        elif action == "flag":
            is_on = not is_on
            shop.run("flag", "enable" if is_on else "kill", f"{PREFIX}flags/f")
        elif action == "apply":
            prunes, conflicts, expected = chance.random() < 0.5, [], dict(store)
            for key in files | {key: None for key in applied if prunes and key not in theirs}:
                expected[key] = merged(applied.get(key), files.get(key), store.get(key), key, conflicts)
            # The check for harmful writes would stop the deletion of a secret.
            done = shop.apply(files | {"flags/f": flag}, *["--prune", "--yes"] * prunes, code=4 if conflicts else 0)
            for conflict in conflicts:
                assert PREFIX + (conflict.split(".")[0] if "vault" in conflict else conflict) in done.stderr
            if not conflicts:
                store = {key: copy.deepcopy(value) for key, value in expected.items() if value is not None}
                applied = {key: value for key, value in applied.items() if key in store and not prunes}
                applied |= copy.deepcopy(files)
            found = shop.values()
            assert conflicts or found["flags/f"]["metadata"] == flag["metadata"]
            del found["flags/f"]
            assert (found, shop.is_on("flags/f")) == (store, is_on), step

            # The author of the files gives way, and takes the store's values.
            for key in {conflict.split(".")[0] for conflict in conflicts}:
                files.pop(key, None)
                files |= {key: copy.deepcopy(store[key])} if key in store else {}


def test_a_dry_run_names_what_stays_and_overwrite_resets_it(shop):
    files = {"flags/pay": FLAG, "limits": {"max": 5, "min": 1}, "gone": 1}
    shop.apply(files)
    shop.run("flag", "kill", f"{PREFIX}flags/pay")
    shop.set("limits.max", 50)
    shop.run("del", f"{PREFIX}gone")
    shop.put("own", 1)
    kept = [PREFIX + name for name in ("flags/pay.state", "gone", "limits.max", "own")]
    said = shop.apply(files, "--prune", "--dry-run").stderr
    assert all(name in said for name in kept)
    assert json.loads(shop.apply(files, "--prune", "--json").stdout)["kept"] == kept

    shop.apply(files, "--overwrite", "--dry-run", code=1)
    shop.apply(files, "--overwrite")
    assert shop.values() == files | {"own": 1}
    shop.apply(files, "--overwrite", "--prune")
    assert shop.values() == files
    for options in [], ["--prune"], ["--prune", "--yes"]:
        assert "--overwrite" in shop.apply({}, *options, code=2).stderr
    shop.apply({}, "--prune", "--overwrite")
    assert shop.values() == {} and shop.host.call("keys/appliedfiles") == {}


def test_a_record_holds_no_secret_and_outlasts_the_history(shop):
    shop.use_keyring()
    files = {"db": {"host": "db1", "port": 1, "password": "hunter1"}, "vault/k": {"unusual": "hunter2"}}
    files["flags/f"] = FLAG
    assert "hunter" not in shop.apply(files, "--json").stdout
    records = shop.stored_records()
    digests = [hashlib.new(kind, b"hunter1").digest() for kind in ("md5", "sha1", "sha256")]
    assert b"db1" in records and not any(part in records for part in [b"hunter", b"unusual", b"$sealed", *digests])

    shop.set("db.port", 2)
    shop.run("flag", "kill", f"{PREFIX}flags/f")
    shop.forget_the_past()
    files["db"]["host"], files["vault/k"] = "db2", {"unusual": "hunter3"}
    shop.apply(files)
    assert shop.values()["db"] == files["db"] | {"port": 2} and shop.values()["vault/k"] == files["vault/k"]
    assert not shop.is_on("flags/f")

    shop.set("db.password", "hunter4")
    shop.apply(files)
    shop.forget_the_past()
    said = shop.apply(files, code=4).stderr
    assert f"{PREFIX}db.password" in said and "db.port" not in said and "hunter" not in said
    shutil.copytree(shop.dir / "config", shop.dir / "old")
    shop.apply(files, "--base=old")
    assert shop.values()["db"]["password"] == "hunter4"


def test_a_redaction_reaches_the_record(shop):
    shop.apply({"k": {"note": "hunter1"}})
    shop.apply({"k": {"note": "hunter2"}}, "--propose", "--comment=x")
    shop.run("change", "publish", "1")
    shop.set("k.note", "harmless")
    shop.run("redact", f"{PREFIX}k")
    assert b"hunter" not in shop.stored_records()
    shop.apply({"k": {"note": "harmless"}})
    shop.apply({"k": {"note": "next"}})


def test_a_proposal_counts_once_it_is_published(shop):
    shop.apply({"k": {"a": 1, "b": 1}, "old": 1})
    shop.run("protect", "set", PREFIX, "--approvals=0")
    files, propose = {"k": {"a": 2, "b": 1}}, ["--prune", "--propose", "--comment=x"]
    shop.apply(files, *propose)
    shop.run("change", "discard", "1")
    shop.run("set", f"{PREFIX}k.b", "7", "--propose", "--comment=x")
    shop.run("change", "publish", "2")
    shop.apply(files, *propose)
    shop.run("change", "publish", "3")
    assert shop.values() == {"k": {"a": 2, "b": 7}}
    assert "nothing is proposed" in shop.apply(files, *propose).stdout
    shop.apply({"k": {"a": 1, "b": 1}}, *propose)
    shop.run("change", "publish", "4")
    assert shop.values() == {"k": {"a": 1, "b": 7}}


def test_a_user_needs_only_the_prefix(shop):
    shop.write({"k": 1}, "private")
    shop.run("apply", "-f", "private", "--prefix=/private/")
    shop.host.enable_auth({"ci": {PREFIX: "readwrite"}, "viewer": {PREFIX: "read"}})
    shop.options = ["--user=ci:ci-password"]
    shop.apply({"k": {"a": 1, "b": 1}, "old": 1})
    shop.set("k.b", 7)
    shop.apply({"k": {"a": 2, "b": 1}}, "--prune")
    shop.apply({"k": {"a": 3, "b": 1}}, "--propose", "--comment=x")
    shop.run("change", "publish", "1")
    assert shop.values() == {"k": {"a": 3, "b": 7}}
    shop.options = ["--user=viewer:viewer-password"]
    assert "k.b" in shop.apply({"k": {"a": 4, "b": 1}}, "--dry-run", code=1).stderr

    token = shop.host.call("auth/authenticate", {"name": "viewer", "password": "viewer-password"})["token"]
    listed = shop.host.call("keys/appliedfiles", headers={"Authorization": token})
    assert [file["key"] for file in listed["files"]] == [b64(f"{PREFIX}k")]


def test_a_directory_prunes_only_its_own_keys(shop):
    shop.apply({"a": 1, "b": 1, "c": 1}, "--prune", folder="1/config")
    shop.apply({"x": 1, "y": 1}, "--prune", folder="team/config")
    shop.apply({"m": 1, "n": 1}, "--prune", folder="tmp.Xk3j9aQpLm", below="sub/")
    # The next checkouts have other paths, and a file moves between two directories.
    shop.apply({"a": 2, "c": 1}, "--prune", folder="2/config")
    shop.apply({"x": 1, "c": 1}, "--prune", folder="team/config")
    assert f"{PREFIX}c" in shop.apply({"a": 2}, "--prune", folder="3/config").stderr
    shop.apply({"m": 2}, "--prune", folder="tmp.b7TzRw0cYe", below="sub/")
    assert shop.values() == {"a": 2, "c": 1, "x": 1, "sub/m": 2}


@pytest.mark.parametrize("source", ["laptop", "laptop/app.json"])
def test_what_another_directory_applies_is_an_edit(shop, source):
    files = {"app": {"limit": 5}, "flags/pay": FLAG}
    shop.apply(files, "--prune")
    shop.run("flag", "kill", f"{PREFIX}flags/pay")
    shop.put("manual", 1)
    shop.run("export", "--prefix", PREFIX, "-o", "laptop")
    (shop.dir / "laptop/app.json").write_text('{"limit":50}')
    shop.run("apply", "-f", source, "--prefix", PREFIX)
    before = shop.values()
    # A copy at an unknown place cannot tell that edit from a change of its file.
    assert "--base" in shop.apply(files, folder="elsewhere", code=4).stderr
    assert f"{PREFIX}app.limit" in shop.apply(files, "--prune").stderr
    assert shop.values() == before and before["app"] == {"limit": 50}


def test_a_guessed_owner_prunes_nothing(shop):
    shop.apply({"app": 1, "cart": 1, "billing/app": 1}, "--prune", folder="shop/config")
    bill = {"app": 1, "tax": 1}
    assert f"{PREFIX}cart" in shop.apply(bill, "--prune", folder="bill/config", code=4).stderr
    shop.apply(bill, folder="bill/config")
    shop.apply(bill, "--prune", folder="bill/config")
    shop.apply({"app": 1, "vat": 1}, "--prune", folder="shop/config", below="billing/")
    shop.apply({"app": 1, "cart": 1, "billing/app": 1}, "--prune", folder="shop/config")
    assert set(shop.values()) == {"app", "cart", "tax", "billing/app", "billing/vat"}
    shop.apply({"app": 1}, "--prune", "--base=bill/config", folder="moved")
    assert "tax" not in shop.values()


def test_a_checkout_is_known_by_its_remote(shop):
    shop.check_out("work", "https://ci:hunter2@git.example:8443/team/shop.git")
    shop.apply({"app": 1, "cart": 1, "old": 1}, "--prune", folder="work/config")
    shop.check_out("work", "https://git.example/team/bill")
    shop.apply({"app": 1, "tax": 1}, "--prune", folder="work/config")
    shop.check_out("other", "git@git.example:team/shop.git")
    shop.apply({"app": 1, "cart": 2}, "--prune", folder="other/config")
    assert shop.values() == {"app": 1, "cart": 2, "tax": 1}
    assert b"hunter" not in shop.stored_records()


@pytest.mark.parametrize(
    "names",
    ["1 2", "20270109T1200Z 20270110T0900Z", "shop-1.9.0 shop-1.10.0", "9f3c2ab e41d07c", "v9 v10", "blue green"],
)
def test_release_folders_are_one_directory(shop, names):
    first, second = names.split()
    shop.apply({"app": 1, "old": 1}, "--prune", folder=f"rel/{first}")
    shop.apply({"app": 2, "new": 1}, "--prune", folder=f"rel/{second}")
    assert shop.values() == {"app": 2, "new": 1}


def test_a_base_and_a_marked_write_win_over_an_older_record(shop):
    shop.check_out("work", "git@git.example:shop")
    for comment, options in ("", ["--base=old"]), ("[applied from git:git.example/shop//config]", []):
        shop.apply({"k": {"pay": False}}, "--overwrite", folder="work/config")
        shop.write({"k": {"pay": True}}, "old")
        shop.write_without_records({"k": {"pay": True}}, comment)
        shop.set("k.pay", False)
        for later_options in options, []:
            shop.apply({"k": {"pay": True}}, *later_options, folder="work/config")
            assert shop.values() == {"k": {"pay": False}}


def test_records_do_not_outlive_all_their_keys(shop):
    files = {"a": 1, "b": 1}
    shop.apply(files)
    shop.put("own", 1)
    for name in files:
        shop.run("del", PREFIX + name)
    assert "--overwrite" in shop.apply(files, code=4).stderr
    shop.run("del", f"{PREFIX}own")
    assert "count as new" in shop.apply(files).stderr
    assert shop.values() == files

    for name in files:
        shop.run("del", PREFIX + name)
    shop.run("apply", "-f", "config", "--prefix=/new/")
    assert [file["key"] for file in shop.host.call("keys/appliedfiles")["files"]] == [b64("/new/a"), b64("/new/b")]


def test_a_rollback_is_an_edit_that_stays(shop):
    revision = json.loads(shop.apply({"a": 1, "b": 1}, "--json").stdout)["revision"]
    shop.apply({"a": 2, "b": 2})
    shop.run("rollback", "--prefix", PREFIX, f"--to={revision}")
    for options in [], ["--dry-run"]:
        assert shop.apply({"a": 2, "b": 2}, *options).stdout == "nothing is written, and 2 edits in the store stay\n"


def test_the_name_of_a_secret_covers_its_members(shop):
    files = {"db": {"host": "db1", "password": {"x": "hunter", "y": ["hunter"]}}, "token": {"x": "hunter"}}
    files["list"] = {"users": [{"password": {"x": "hunter"}}]}
    shop.apply(files)
    assert b"db1" in shop.stored_records() and b"hunter" not in shop.stored_records()
    shop.set("db.password.x", "edited")
    files["db"]["host"] = "db2"
    shop.apply(files)
    assert shop.values()["db"] == {"host": "db2", "password": {"x": "edited", "y": ["hunter"]}}


@pytest.mark.parametrize("options", [[], ["--propose", "--comment=x"]], ids=["write", "proposal"])
def test_records_do_not_count_towards_the_size_of_a_request(shop, options):
    files = {f"k{number}": {"a": 1, "b": 1, "text": "x" * 4000} for number in range(300)}
    shop.apply(files, *options)
    if options:
        shop.run("change", "publish", "1")
    shop.set("k7.b", 7)
    files["k7"]["a"] = 2
    shop.apply(files)
    assert shop.values()["k7"] == files["k7"] | {"b": 7}


def test_without_a_record_only_the_newest_version_is_trusted(shop):
    off = FLAG | {"state": "DISABLED"}
    shop.write_without_records({"flags/f": off, "limit": 10, "k": 1, "old": 1, "same": 1})
    applied = {"flags/f": FLAG, "limit": 20, "k": 1, "old": 1, "same": 1}
    shop.write_without_records(applied)
    shop.put("flags/f", off)
    shop.put("own", 1)
    files = {"flags/f": FLAG | {"metadata": {"a": 1}}, "limit": 10, "k": 2, "same": 1}
    said = shop.apply(files | {"own": 2}, "--prune", code=4).stderr
    assert all(PREFIX + name in said for name in ("flags/f.state", "limit", "own", "old"))
    assert "--base" in said and "both" not in said and f"{PREFIX}k" not in said

    shop.write(applied, "old")
    shop.apply(files, "--prune", "--base=old")
    assert shop.values() == files | {"flags/f": off | {"metadata": {"a": 1}}, "own": 1}


def test_at_etcd_a_difference_is_a_conflict_without_a_base(world):
    shop = Shop(world, world.agent(world.etcd()))
    harness.eventually(lambda: shop.host.try_ctl("put", "/ready", "1").returncode == 0)
    shop.apply({"k": {"a": 1, "b": 1}, "old": 1}, folder="old")
    shop.set("k.b", 7)
    said = shop.apply({"k": {"a": 2, "b": 1}}, "--prune", code=4).stderr
    assert all(part in said for part in ("k.a", "k.b", f"{PREFIX}old", "--base"))
    shop.apply({"k": {"a": 2, "b": 1}}, "--prune", "--base=old")
    assert shop.values() == {"k": {"a": 2, "b": 7}}


def test_a_promotion_leaves_a_killed_flag_off(shop):
    for key, value in {"/s/flags/f": FLAG | {"metadata": {"a": 1}}, "/s/flags/plain": True}.items():
        shop.run("put", key, json.dumps(value))
    for name, value in {"flags/f": FLAG, "flags/plain": True, "flags/own": FLAG}.items():
        shop.put(name, value)
        shop.run("flag", "kill", PREFIX + name)
    assert "skipped flags/f.state" in shop.run("promote", "/s/", PREFIX, "--prune", "--comment=x").stdout
    shop.run("change", "publish", "1")
    assert [shop.is_on(f"flags/{name}") for name in ("f", "plain", "own")] == [False] * 3
    assert shop.values()["flags/f"]["metadata"] == {"a": 1}
    shop.run("promote", "/s/", PREFIX, "--only=flags/f.state", "--only=flags/plain", "--comment=x")
    shop.run("change", "publish", "2")
    assert shop.is_on("flags/f") and shop.is_on("flags/plain")


def test_a_promotion_launches_a_flag_that_has_never_been_on(shop):
    shop.run("put", "/s/flags/co", json.dumps(FLAG))
    shop.put("flags/co", FLAG | {"state": "DISABLED"})
    promote = "promote", "/s/", PREFIX, "--comment=x"
    shop.run(*promote)
    shop.run("change", "publish", "1")
    assert shop.is_on("flags/co")

    shop.run("flag", "kill", f"{PREFIX}flags/co")
    assert "skipped flags/co.state: it stays off" in shop.run(*promote, "--dry-run", code=1).stdout
    shop.run("flag", "set", "/s/flags/co", "--percentage=10%")
    assert "flags/co: off" in shop.run(*promote, "--dry-run", code=1).stdout
    assert "skipped flags" not in shop.run(*promote, "--only=flags/co").stdout
    shop.run("change", "publish", "2")
    assert shop.values()["flags/co"] == json.loads(shop.run("get", "/s/flags/co").stdout)


def test_a_promotion_neither_revives_nor_prunes_a_flag_that_was_only_ever_off(shop):
    shop.run("put", "/s/flags/killed", json.dumps(FLAG))
    for name in "killed", "own":
        shop.put(f"flags/{name}", FLAG | {"state": "DISABLED"})
    shop.run("flag", "kill", f"{PREFIX}flags/killed")
    assert "nothing is proposed" in shop.run("promote", "/s/", PREFIX, "--prune", "--comment=x").stdout


def test_a_directory_that_has_moved_keeps_no_key(shop):
    files = {"a": 1, "b": 2, "c": 3}
    shop.apply(files, folder="exported")
    shop.apply(files)
    for gone in "ab":
        del files[gone]
        shop.apply(files, "--prune")
        assert shop.values() == files


def test_a_key_that_was_deleted_and_redacted_does_not_return(shop):
    files = {"kept": 1, "leaked": {"token": "hunter"}}
    shop.apply(files)
    shop.run("del", f"{PREFIX}leaked")
    shop.run("redact", f"{PREFIX}leaked")
    assert f"{PREFIX}leaked" in shop.apply(files, code=4).stderr


def test_an_import_of_flags_leaves_a_killed_flag_off(shop):
    def load(flags):
        shop.write({"all": {"flags": flags}})
        return shop.run("flag", "import", "config/all.json", PREFIX)

    load({"killed": FLAG, "disabled": FLAG | {"state": "DISABLED"}})
    shop.run("flag", "kill", f"{PREFIX}flags/killed")
    assert "flags/killed stays off" in load({"killed": FLAG | {"metadata": {"a": 1}}, "disabled": FLAG}).stderr
    assert not shop.is_on("flags/killed") and shop.is_on("flags/disabled")
    assert shop.values()["flags/killed"]["metadata"] == {"a": 1}
    # This is how version 0.6.0 turns a flag off.
    shop.put("flags/disabled", FLAG | {"state": "DISABLED"})
    assert "flags/disabled stays off" in load({"disabled": FLAG}).stderr
    assert shop.values()["flags/disabled"]["state"] == "DISABLED"


def test_a_dotenv_file_below_an_environment_is_refused(shop):
    shop.run("env", "create", "shop/prod")
    for name, prefix in ("prod/.env", "/shop/"), (".env.production", PREFIX), ("prod.env", f"{PREFIX}sub/"):
        shop.write({}, "config/prod")
        (shop.dir / "config" / name).write_text("DB_PASSWORD=hunter2\n")
        source = "config" if "/" in name else f"config/{name}"
        assert "cfgctl env import shop/prod" in shop.run("apply", "-f", source, "--prefix", prefix, code=2).stderr
    assert "hunter" not in shop.run("get", "--prefix", "/shop/").stdout


def test_an_export_leaves_no_file_of_a_deleted_key(shop):
    shop.apply({"a": 1, "b": {"x": 1}, "sub/c": 1, "d": 1})
    shop.run("put", "/shop/prod-eu/a", "1")
    export = "export", "--prefix=/shop/prod", "-o", "out", "--force"
    shop.run(*export)
    for name in "mine.json", "notes.txt":
        (shop.dir / "out" / name).write_text("1\n")
    for name in "b", "sub/c":
        shop.run("del", PREFIX + name)
    shop.run(*export)
    left = sorted(path.name for path in (shop.dir / "out").rglob("*.*"))
    assert left == ["a.json", "d.json", "mine.json", "notes.txt"]

    revision = json.loads(shop.run("--json", *export).stdout)["revision"]
    shop.put("later", 1)
    shop.run(*export)
    assert f"did not exist at revision {revision}" in shop.run(*export, f"--revision={revision}").stderr

    shop.run("del", f"{PREFIX}d")
    shop.forget_the_past()
    assert "d.json" in shop.run(*export, code=2).stderr
    shop.run("export", "--prefix=/absent/", "-o", "absent", code=1)
    assert not (shop.dir / "absent").exists()


@pytest.mark.parametrize("reader", [None, "phpdotenv", "symfony", "compose", "codeigniter", "cakephp"])
def test_a_shell_runs_no_part_of_an_exported_variable(shop, reader):
    shop.run("env", "create", "shop/prod")
    exported = 0
    values = "a'b`touch ran`", "a'$(touch ran)", "a';touch ran;'", 'a\'";touch ran;"', "a\ntouch ran", "`touch ran`"
    for value in values:
        shop.host.ctl("env", "set", "shop/prod", "API_SECRET", stdin=value)
        done = shop.run("env", "export", "shop/prod", *[f"--reader={reader}"] * bool(reader), code=None)
        assert done.returncode in (0, 2)
        exported += done.returncode == 0
        harness.run("bash", "-c", done.stdout, cwd=shop.dir, check=False)
        assert not (shop.dir / "ran").exists(), value
    assert exported


def test_the_suggested_conversion_has_the_constants(shop):
    code = "<?php defined('APP') or die(); define('DB', 'db1'); const N = 2; define('UP', basename('/a/b')); $p = 'b_';"
    (shop.dir / "settings.php").write_text(code)
    said = shop.run("apply", "-f", "settings.php", code=2).stderr
    command = said[said.index("php -r '") :].split("`")[0].replace("FILE", "settings.php")
    converted = harness.run("sh", "-c", command, cwd=shop.dir).stdout
    assert json.loads(converted) == {"DB": "db1", "N": 2, "UP": "b", "p": "b_"}
