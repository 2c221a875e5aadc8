"""The descriptions of keys, and the comments that an import turns into them."""

import base64
import json

import pytest
from harness import run

from features.environments.keys import PROD, STAGING, declare, refusal
from features.environments.moving import Move

NAME = f"/{PROD}/env/NAME"
FILE = """###> shop/bundle ###
# The name in the header,
#   and in each mail.
NAME=Shop

# A heading

# ---- Another ----
PLAIN=1
#---------
## Größe: 0 = no limit\x1b[31m
# 0 = no limit
#
SIZE=5
# Rotated each quarter
#DB_PASSWORD=old-one
# # export DB_PASSWORD = 'old-two'
DB_PASSWORD=hunter2-hunter2
# Only for tests
# MAIL_PASSWORD=old-three
MAIL_HOST=relay # not above
# TLS_KEY='-----BEGIN
# old-four
#
# END-----'
TLS_KEY=x
# Left to the machine
HTTP_PROXY=proxy
"""
DESCRIBED = {
    NAME: "The name in the header, and in each mail.",
    f"/{PROD}/env/SIZE": "Größe: 0 = no limit [31m 0 = no limit",
    f"/{PROD}/env/DB_PASSWORD": "Rotated each quarter",
}


def encoded(key):
    return base64.b64encode(key.encode()).decode()


def login(host, user):
    return {"Authorization": host.call("auth/authenticate", {"name": user, "password": f"{user}-password"})["token"]}


def describe(host, texts, headers=None):
    descriptions = [{"key": encoded(key), "text": text} for key, text in texts.items()]
    return host.request("POST", "/v3/keys/describe", {"descriptions": descriptions}, headers)


def descriptions(host, headers=None, prefix=""):
    response = host.request("POST", "/v3/keys/descriptions", {"prefix": encoded(prefix)}, headers)
    assert response.status == 200, response.body
    return {base64.b64decode(it["key"]).decode(): it.get("text", "") for it in response.json().get("descriptions", [])}


def test_writers_describe_without_a_review_and_readers_see_it(world):
    host = declare(world.store("--bcrypt-cost=4"), PROD, STAGING)
    host.enable_auth({"editor": {"/shop/": "readwrite"}, "viewer": {"/shop/prod/": "read"}})
    protect = "protect", "set", "/shop/prod/", "--approvals=1", "--role=editor"
    host.ctl("--user=root:root-password", *protect)
    editor, viewer = login(host, "editor"), login(host, "viewer")
    visible = {NAME: "In the header", "/shop/prod/flags/chat": "<b>Chat</b>"}
    assert describe(host, visible | {f"/{STAGING}/env/NAME": "Other"}, editor).status == 200
    assert describe(host, {NAME: "No"}, viewer).status == 403
    assert describe(host, {NAME: "No", "/blog/title": "No"}, editor).status == 403
    assert descriptions(host, viewer) == visible
    assert descriptions(host, editor, "/shop/staging/") == {f"/{STAGING}/env/NAME": "Other"}


def test_no_program_sees_a_description(world):
    host = declare(world.store())

    def read():
        php = host.php("$c = new Cfgstore\\Client(); echo json_encode([$c->all(), $c->tree('/')]);")
        commands = ("env", "export", PROD), ("env", "list"), ("env", "run", PROD, "--", "env"), ("schema", "list")
        return php, *(host.ctl(*command) for command in (*commands, ("get", "/", "--prefix"), ("log",)))

    before = read()
    assert describe(host, {NAME: "In the header", "/shop/prod/fee": "In euros"}).status == 200
    assert read() == before
    host.ctl("put", "/shop/prod/fee", "no JSON")
    assert host.ctl("get", "/shop/prod/fee").strip() == "no JSON"


def test_it_lasts_in_a_store_without_environments_and_ends_with_its_environment(world):
    host, expected = world.store(), {"/shop/prod/fee": "In euros"}
    assert describe(host, expected).status == 200
    assert descriptions(host) == expected
    declare(host, PROD, STAGING)
    expected |= {NAME: "In the header", f"/{STAGING}/env/NAME": "Other"}
    describe(host, expected)
    host.kill()
    assert descriptions(host.start()) == expected

    host.ctl("env", "delete", STAGING, "--yes")
    del expected[f"/{STAGING}/env/NAME"]
    assert descriptions(host) == expected
    describe(host, {f"/{STAGING}/env/NAME": "Of no environment"})
    declare(host, STAGING).ctl("env", "allow", PROD, "HTTP_TIMEOUT")
    assert descriptions(host) == expected

    host.ctl("snapshot", "save", world.dir / "backup.db")
    run(host.build / "cfgctl", "snapshot", "restore", world.dir / "backup.db", "--data-dir", world.dir / "restored")
    assert descriptions(world.store(name="restored")) == expected


def test_limits(world):
    host = world.store("--max-txn-ops=1000")
    for texts, cause in [
        ({"/a": "é" * 501}, b"1000 bytes"),
        ({"/a": "one\ntwo"}, b"one line"),
        ({"/a": "\x1b[2J"}, b"control"),
        ({"/" * 1001: "a"}, b"key"),
        ({"/_cfgstore/lock/a": "a"}, b"key"),
        ({f"/{number}": "a" for number in range(1001)}, b"1000 descriptions"),
    ]:
        refused = describe(host, texts)
        assert refused.status == 400 and cause in refused.body, refused.body
    assert descriptions(host) == {}

    for part in range(20):
        keys = [f"/{part}/{number}" for number in range(1000)]
        host.call("kv/txn", {"success": [{"request_put": {"key": encoded(key)}} for key in keys]})
        assert describe(host, dict.fromkeys(keys, "a")).status == 200
    assert b"20000 descriptions" in describe(host, {"/more": "a"}).body
    assert describe(host, {"/0/0": "é" * 500, "/0/1": ""}).status == 200
    host.ctl("del", "/0/2")
    assert describe(host, {"/more": "a", "/most": "a"}).status == 200
    kept = descriptions(host)
    assert len(kept) == 20_000 and {"/0/0", "/more", "/most"} <= kept.keys() and not {"/0/1", "/0/2"} & kept.keys()


@pytest.mark.parametrize(
    ("encoding", "end", "reader"),
    [("utf-8", "\n", "laravel"), ("utf-8-sig", "\r\n", "symfony"), ("utf-16", "\r\n", "laravel")]
    + [("utf-8", "\r\n", reader) for reader in ("compose", "codeigniter", "cakephp")],
)
def test_comments_become_descriptions_only_on_request(world, encoding, end, reader):
    host, file = world.store(), world.dir / ".env"
    file.write_bytes(FILE.replace("\n", end).encode(encoding))
    command = "env", "import", PROD, file, f"--reader={reader}"
    assert "Rotated" not in host.ctl(*command)
    planned = host.ctl(*command, "--descriptions", "--dry-run")
    assert "Rotated each quarter" in planned and "old-" not in planned and "\x1b" not in planned
    assert descriptions(host) == {}
    assert "Rotated" not in host.ctl(*command, "--descriptions")
    assert descriptions(host) == DESCRIBED


def test_a_later_import_follows_the_comments_and_keeps_edits(world):
    host, file = world.store(), world.dir / ".env"
    file.write_text("# One\nA=1\n# One\nB=1\n# Once hunter2\nC=1\n# One\nD=1\n")
    (world.dir / ".env.local").write_text("A=2\n")
    command = "env", "import", PROD, world.dir, "--reader=symfony", "--app-env=prod", "--descriptions"
    host.ctl(*command)
    describe(host, {f"/{PROD}/env/B": "Edited", f"/{PROD}/env/C": ""})
    host.ctl("protect", "set", f"/{PROD}/", "--approvals=0")

    file.write_text(f"# Two\nA=1\n# Two\nB=1\n# Once hunter2\nC=1\n# {'x' * 1001}\nD=1\n# New\nE=1\n")
    done = host.try_ctl(*command, "--propose", "--comment=More", "--json")
    assert json.loads(done.stdout)["change_set"] == 1 and "get none: D" in done.stderr
    assert {key[-1]: text for key, text in descriptions(host).items()} == {
        "A": "Two", "B": "Edited", "C": "", "D": "One", "E": "New",
    }


@pytest.mark.root
def test_setup_takes_the_comments(world):
    move = Move(world).write({".env": "# In the header\nNAME=Shop\n"})
    assert "In the header" in move.setup("--descriptions", "--dry-run").stdout
    assert descriptions(move.host) == {}
    move.plan("--descriptions", "--no-check")
    assert descriptions(move.host) == {NAME: "In the header"}
    assert "env import --descriptions" in refusal(move.host, "env", "setup", PROD, move.dir, "--yes", "--descriptions")
