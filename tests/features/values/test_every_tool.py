"""Takes every kind of value through every tool, and checks what PHP reads and that no secret is printed."""

import base64
import http.server
import itertools
import json
import queue
import threading
from dataclasses import dataclass, field

import harness
import pytest

SECRET = "Pa55"
NUMBERS = itertools.count()


@dataclass
class Kind:
    """Production has `old` and staging `new`. The PHP expression `read` gives the two `results` for them."""

    key: str
    old: bytes
    new: bytes
    # The path and the value with which `set` makes the same change.
    change: tuple
    read: str
    results: tuple
    options: tuple = ()
    # The tools that must leave the old value, and what each says.
    declined: dict = field(default_factory=dict)


def flag(rule, state="ENABLED"):
    variants = {"variants": {"true": True, "false": False}, "defaultVariant": "false"}
    return json.dumps({"state": state, **variants, "targeting": rule}).encode()


USER = {"var": "targetingKey"}
ANN, BOB = {"==": [USER, "ann"]}, {"in": [USER, ["bob"]]}
KINDS = {
    "document": Kind(
        "db", b'{"host":"a","rate":1.0,"zip":"007"}', b'{"host":"b","rate":1.0,"zip":"007"}', (".host", "b"),
        "[$c->get('db.host'), is_float($c->get('db.rate')), $c->get('db.zip')]",
        (["a", True, "007"], ["b", True, "007"]),
    ),
    "flag": Kind(
        "flags/f", flag(ANN), flag(BOB), (".targeting", json.dumps(BOB)),
        "[$c->flag('f', false, 'ann'), $c->flag('f', false, 'bob')]", ([True, False], [False, True]),
    ),
    "sealed": Kind(
        "secret", b'{"password":"old-Pa55"}', b'{"password":"new-Pa55"}', (".password", "new-Pa55"),
        "$c->get('secret.password')", ("old-Pa55", "new-Pa55"),
    ),
    "expiring": Kind(
        "sale", b'{"off":10}', b'{"off":20}', (".off", "20"),
        "[$c->get('sale.off'), $c->ttl('sale') > 0]", ([10, True], [20, True]), options=("--ttl=3600",),
        declined={
            "export_and_apply": "not exported", "promote": "has a lease", "rollback": "have no history",
            "change_set": "would expire", "release": "would expire",
        },
    ),
    "layered": Kind(
        "mail", b'{"host":"a","tls":{}}', b'{"host":null,"tls":{}}', (".host", "null"),
        "$c->get('mail')", ({"host": "a", "tls": {"on": True}}, {"tls": {"on": True}}),
    ),
    "bytes": Kind(
        "icon", b"\xff\x00\r\n", b"\xfe\xff\x00\r\n", (".a", "1"),
        "bin2hex($c->getBytes('icon'))", ("ff000d0a", "feff000d0a"),
        declined={"set_field": "not JSON", "edit": "binary data"},
    ),
}


class RefusedError(Exception):
    pass


class Shop:
    """Two environments and a base layer, below a prefix of their own."""

    def __init__(self, host, folder, kind):
        self.host, self.dir, self.kind, self.said = host, folder, kind, ""
        self.root = f"/shop{next(NUMBERS)}/"
        self.staging, self.prod = f"{self.root}staging/", f"{self.root}prod/"
        self.source, self.key = self.staging + kind.key, self.prod + kind.key
        self.keyring = folder / "keys.json"
        self.seal(f"{self.staging}secret", f"{self.prod}secret")
        if kind is KINDS["layered"]:
            self.put(f"{self.root}base/mail", b'{"host":"base","tls":{"on":true}}')
        self.put(self.source, kind.new)
        self.put(self.key, kind.old)

    def seal(self, *patterns):
        keys = {"k": base64.b64encode(b"k" * 32).decode()}
        self.keyring.write_text(json.dumps({"primary": "k", "keys": keys, "patterns": patterns}))
        self.keyring.chmod(0o600)

    def file(self, name, content):
        path = self.dir / name
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)
        return path

    def ctl(self, *arguments, codes=(0,), **variables):
        env = self.host.env(**{"CFGSTORE_KEYRING": str(self.keyring), "TMPDIR": str(self.dir)} | variables)
        done = harness.run(harness.BUILD / "cfgctl", "--timeout=60", *arguments, env=env, check=False)
        said = done.stdout + done.stderr
        self.said += said
        assert SECRET not in said, done
        if done.returncode not in codes:
            raise RefusedError(done)
        return done.stdout

    def show(self, *arguments, codes=(0, 1), **variables):
        for style in [], ["--json"]:
            self.ctl(*arguments, *style, codes=codes, **variables)

    def write(self, *arguments):
        self.show(*arguments, "--dry-run")
        return self.ctl(*arguments)

    def put(self, key, value):
        return self.ctl("put", key, f"@{self.file('value', value)}", "--format=raw", *self.kind.options).split()[-1]

    def propose(self, *arguments):
        number = self.ctl(*arguments, "--propose", "--comment=Next").split()[-1]
        self.show("change", "show", number)
        return number

    def read(self, *settings):
        client = f"new Cfgstore\\Client(layers: ['{self.prod}', '{self.root}base/'], merge: true)"
        code = f"$c = {client}; $c->sync(); echo json_encode({self.kind.read});"
        return json.loads(self.host.php(code, f"cfgstore.keyring={self.keyring}", *settings))


def set_field(shop):
    path, value = shop.kind.change
    shop.ctl("set", shop.key + path, value)


def edit(shop):
    shop.ctl("edit", shop.key, VISUAL=f"cp {shop.file('edited', shop.kind.new)}")


def cp(shop):
    shop.write("cp", shop.source, shop.key, "--force")


def export_and_apply(shop):
    shop.ctl("export", "--prefix", shop.staging, "-o", shop.dir / "files")
    shop.write("apply", "--prefix", shop.prod, "-f", shop.dir / "files", "--prune", "--overwrite")


def promote(shop):
    shop.ctl("put", f"{shop.staging}other", "1")
    shop.show("compare", shop.staging, shop.prod, "--secrets")
    number = shop.write("promote", shop.staging, shop.prod, "--secrets", "--comment=Next").split()[-1]
    shop.ctl("change", "publish", number)


def rollback(shop):
    revision = shop.put(shop.key, shop.kind.new)
    shop.put(shop.key, shop.kind.old)
    shop.write("rollback", shop.key, "--to", revision)


def change_set(shop):
    number = shop.propose("cp", shop.source, shop.key, "--force")
    assert shop.read() == shop.kind.results[0]
    shop.ctl("change", "publish", number)


def release(shop):
    number = shop.propose("cp", shop.source, shop.key, "--force")
    shop.ctl("release", "start", number, "--steps=50%", "--manual")
    shop.show("release", "status", number)
    assert (shop.read(), shop.read("cfgstore.release=canary")) == shop.kind.results
    shop.ctl("release", "advance", number)


@pytest.fixture(scope="module")
def host(shared_world):
    return shared_world.store()


@pytest.fixture
def shop(host, world):
    return Shop(host, world.dir, KINDS["sealed"])


@pytest.mark.parametrize("tool", [set_field, edit, cp, export_and_apply, promote, rollback, change_set, release])
@pytest.mark.parametrize("name", KINDS)
def test_php_reads_the_new_value_or_the_tool_says_why_not(host, world, name, tool):
    kind = KINDS[name]
    shop, reason = Shop(host, world.dir, kind), kind.declined.get(tool.__name__, "")
    try:
        tool(shop)
    except RefusedError:
        if not reason:
            raise
    assert reason in shop.said
    assert shop.read() == kind.results[0 if reason else 1]
    # Without the keyring, this shows any version that was stored in plaintext.
    assert SECRET not in host.ctl("log", "--prefix", shop.root) + host.ctl("get", "--prefix", shop.root)


def test_commands_that_were_not_asked_for_a_secret_do_not_print_it(shop):
    number = shop.propose("set", f"{shop.key}.password", "proposed-Pa55")
    revision = shop.put(shop.key, shop.kind.new)
    for command in "history", "blame":
        shop.show(command, shop.key)
    for command in ["ls"], ["tree"], ["search", "secret", "--prefix"], ["exec", "--dry-run", "--prefix"]:
        shop.show(*command, shop.prod)
    shop.show("diff", shop.key, int(revision) - 1)
    shop.show("change", "publish", number, codes=[4])
    shop.show("get", f"{shop.key}.pasword")
    shop.show("set", f"{shop.key}.password.inner", SECRET, codes=[2])
    apply = "apply", "--prefix", shop.prod, "-f", shop.file("type/secret.json", b'{"password":["Pa55"]}')
    shop.show(*apply, codes=[4])
    shop.show(*apply, "--overwrite", "--yes")
    shop.ctl("set", f"{shop.key}.password", SECRET, "--type=string")
    shop.write("apply", "--prefix", shop.prod, "-f", shop.file("files/a.json", b"1").parent, "--prune", "--overwrite")
    assert f"- {shop.key}: <sealed>" in shop.said


@pytest.mark.parametrize(
    ("extension", "text"), [("env", b"A=x${Pa55}"), ("yaml", b"a: !Pa55 x"), ("php", b'<?php return ["x$Pa55"];')]
)
def test_a_syntax_error_quotes_no_part_of_a_secret(shop, extension, text):
    file = shop.file(f"files/secret.{extension}", text)
    for source in file, file.parent:
        shop.ctl("apply", "--prefix", shop.prod, "-f", source, codes=[2])
    shop.ctl("put", shop.key, f"@{file}", "--format", extension, codes=[2])
    assert shop.said.count("line 1") == 3
    if extension == "yaml":
        shop.ctl("edit", shop.key, "--format=yaml", VISUAL=f"cp {file}", codes=[2])
        shop.ctl("schema", "check", shop.key, file, codes=[2])


def test_apply_without_a_pattern_for_a_sealed_key(shop):
    shop.seal()
    stored, files = shop.host.ctl("get", shop.key), shop.file("files/secret.json", shop.kind.old).parent
    shop.file("files/other.json", b"1")
    apply = "apply", "--prefix", shop.prod, "-f", files, "--prune"
    shop.ctl(*apply)
    assert shop.host.ctl("get", shop.key) == stored
    shop.file("files/secret.json", stored.encode())
    assert "nothing differs" in shop.ctl(*apply)
    shop.file("files/secret.json", shop.kind.new)
    for keyring in str(shop.keyring), "":
        shop.said = ""
        shop.show(*apply, "--dry-run", CFGSTORE_KEYRING=keyring, codes=[10])
        shop.show(*apply, CFGSTORE_KEYRING=keyring, codes=[10])
        assert "with plaintext" in shop.said and shop.host.ctl("get", shop.key) == stored
    shop.ctl("export", "--prefix", shop.staging, "-o", files, "--force", CFGSTORE_KEYRING="")
    shop.ctl(*apply, CFGSTORE_KEYRING="")
    assert "cannot be decrypted if it was exported from another key" in shop.said


def test_sealing_a_value_does_not_show_its_plaintext(shop, world):
    messages = queue.Queue()

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            messages.put(self.rfile.read(int(self.headers["Content-Length"])).decode())
            self.send_response(204)
            self.end_headers()

    server = world.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Receiver))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    world.callback(server.shutdown)
    plain = shop.host.ctl("put", shop.key, shop.kind.old, "--plain").split()[-1]
    url = f"http://127.0.0.1:{server.server_port}/"
    shop.ctl("notify", "set", "hook", "--prefix", shop.prod, "--values", "--kinds=put", "--webhook", url)
    number = shop.propose("put", shop.key, shop.kind.new)
    shop.put(shop.key, shop.kind.old)
    shop.show("change", "publish", number, codes=[4])
    shop.show("diff", shop.key, plain)
    shop.show("history", shop.key, CFGSTORE_KEYRING="")
    shop.show("rollback", shop.key, "--to", plain, codes=[10])
    shop.host.ctl("put", shop.key, shop.kind.new, "--plain")
    shop.show("history", shop.key)
    shop.show("log", "--prefix", shop.prod)
    assert "<hidden plaintext> → <sealed>" in shop.said and "with plaintext" in shop.said
    message = messages.get(timeout=harness.PATIENCE_SECS)
    assert '"previous_value":{"sealed":false}' in message and SECRET not in message


def test_a_sealed_flag_is_changed_without_printing_its_rule(host, world):
    shop = Shop(host, world.dir, KINDS["flag"])
    key = f"{shop.prod}flags/secret"
    shop.seal(key)
    shop.ctl("flag", "init", key, "--when", f"token = {SECRET}")
    shop.show("flag", "set", key, "--share=50%")
    shop.propose("flag", "set", key, "--off")
    shop.ctl("flag", "set", key, "--remove-when=token", "--yes")
    broken = shop.file("secret.json", flag({SECRET: [1]}))
    shop.show("apply", "--prefix", f"{shop.prod}flags/", "-f", broken, "--dry-run", "--overwrite")
    shop.propose("put", key, f"@{broken}", "--yes")
    shop.show("flag", "set", key, "--file", broken, codes=[2])
    for rule, code in ({SECRET: [1]}, 2), ({"fractional": [{"var": SECRET}, ["true"], ["false"]]}, 0):
        file = shop.file("all.json", b'{"flags":{"secret":%s}}' % flag(rule))
        shop.show("flag", "import", file, shop.prod, codes=[code])
    shop.show("flag", "import", shop.file("all.yaml", b"a: !Pa55 x"), shop.prod, codes=[2])
    shop.seal()
    shop.ctl("flag", "set", key, "--off", codes=[10])


@pytest.mark.parametrize(("theirs", "merges"), [(flag(ANN, "DISABLED"), True), (flag({"!": [USER]}), False)])
def test_edit_does_not_mix_two_rules_of_a_flag(host, world, theirs, merges):
    shop = Shop(host, world.dir, KINDS["flag"])
    meanwhile = f"{harness.BUILD}/cfgctl --timeout=60 put {shop.key} @{shop.file('theirs', theirs)}"
    editor = shop.file("editor", f'{meanwhile} && cp {shop.file("mine", flag(BOB))} "$1"'.encode())
    shop.ctl("edit", shop.key, VISUAL=f"sh {editor}", codes=[4])
    assert ("has both changes" if merges else "has both versions") in shop.said
