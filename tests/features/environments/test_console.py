"""The console's server applies the rules of `cfgctl env`."""

import base64
import json

import harness
import pytest
from compat.workspace import b64

FILE = 'NAME="Café"\nDB_PASSWORD=correct-horse\nURL="db://${DB_PASSWORD}@a"\nLINES="a\nb"\n'


@pytest.fixture(scope="module")
def host(shared_world):
    host = shared_world.store("--max-txn-ops=5")
    env = host.env(OWN="of the server")
    ui = shared_world.spawn(harness.BUILD / "cfgctl", "ui", "--port=0", "--no-open", "--timeout=60", env=env)
    harness.eventually(lambda: ui.log().endswith("\n"))
    url, code = ui.log().split()[-1].split("#code=")
    headers = {"Authorization": harness.request("POST", f"{url}console/session", {"code": code}).json()["token"]}
    host.table = lambda rows: harness.request("POST", f"{url}console/table", json.dumps(rows), headers).json()
    host.ask = lambda path, **body: json.loads(harness.request("POST", f"{url}console/{path}", body, headers).text)
    return host


def upload(host, environment, content, **more):
    content = base64.b64encode(content).decode()
    return host.ask("import", environment=environment, file_name=".env", content=content, **more)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_arrives_as_with_cfgctl(world, host, encoding):
    file = world.dir / ".env"
    file.write_bytes(FILE.replace("\n", "\r\n").encode(encoding))
    assert "correct-horse" not in str(upload(host, f"{encoding}/console", file.read_bytes()))
    host.ctl("env", "import", f"{encoding}/cfgctl", file)
    ours, theirs = (host.ctl("env", "export", f"{encoding}/{it}") for it in ("console", "cfgctl"))
    assert ours == theirs and "Café" in ours


@pytest.mark.parametrize("cause, content", [
    ("no earlier line", "A=${OWN}"),
    ("too large", "#" * (1 << 20) + "\n"),
    ("too many references", "A=1\nB=" + "${A}" * 257),
    ("would exceed", "A=" + "." * 100_000 + "\nB=${A}" * 50),
], ids=lambda text: text[:20])
def test_a_refused_file_creates_nothing(host, cause, content):
    assert cause in upload(host, "refused/prod", content.encode())["message"]
    assert "refused" not in host.ctl("env", "list")


def test_a_long_app_env_is_refused(host):
    assert "255 bytes" in upload(host, "refused/prod", b"APP_ENV=x", choices={"app_env": "a" * 256})["message"]


def test_an_import_replaces_only_what_its_preview_has_seen(host):
    def replace(**more):
        return upload(host, "previewed", b"A=file\nB=file", choices={"overwrite": True}, **more)

    upload(host, "previewed", b"A=old")
    for name in "AB":
        seen = replace(dry_run=True)["revisions"]
        host.ctl("env", "set", "previewed", f"{name}=edited")
        assert f"{name} has changed" in replace(revisions=seen)["message"]
    replace(revisions=replace(dry_run=True)["revisions"])
    assert host.ctl("env", "get", "previewed", "A") == "file\n"


def test_typed_text_becomes_a_template_with_warnings(host):
    stored = {"PASSWORD": b64('"a"'), "URL": b64('{"$template":"db://u:${PASSWORD}@a"}')}

    def typed(name, text, literal=False):
        return host.ask("variables", typed={"name": name, "text": text, "literal": literal, "stored": stored})

    assert typed("A", "${URL}") == {"escape": None, "warnings": []}
    for text, literal in ("${URL}", True), ("x${y}", False):
        template = text.replace(*typed("A", text, literal)["escape"])
        assert host.ask("variables", templates=[template])[0]["literal"] == text
    for name, text, part in ("PASWORD", "a", "did you mean"), ("PASSWORD", "a#b", "in a URL"), ("A", "a ", "space"):
        assert part in typed(name, text)["warnings"][0]
    url, other = host.ask("variables", read=[stored["URL"], b64("1")])
    assert (url["uses"], url["literal"], other) == (["PASSWORD"], None, None)


@pytest.mark.parametrize("key, form", [("env/RATE", '"%s"'), ("old/env", '{"RATE":"%s"}'), ("ini", '{"a":["%s"]}')])
def test_a_decimal_comma_gets_a_warning(host, key, form):
    host.ctl("env", "create", "comma")
    host.ctl("put", f"/comma/{key}", form % "0.1900001")
    for text, warns in ("0,07", True), ("-1.234,5", True), ("1,000", True), ("0.07", False):
        found = host.ask("check", writes=[{"key": b64(f"/comma/{key}"), "value": b64(form % text)}])
        assert ["with a comma" in it["cause"] for it in found] == [True] * warns
    assert "with a comma" in host.try_ctl("put", f"/comma/{key}", form % "0,07").stderr


def test_a_write_on_an_outdated_revision_is_refused(host):
    def write(text, revision):
        variables = [{"name": "A", "template": text, "base_revision": revision}]
        body = {"environment": "editors", "create": True, "variables": variables}
        return json.loads(host.request("POST", "/v3/environments/write", body).text)

    first = write("first", 0)["header"]["revision"]
    write("second", first)
    assert all(write("third", it)["error_code"] == "KEY_CHANGED" for it in (0, first))
    assert host.ctl("env", "get", "editors", "A") == "second\n"


def test_a_table_has_more_keys_than_a_transaction(host):
    host.ctl("put", "/table/11", "1")
    cells = host.table([[b64(f"/table/{it}")] for it in range(13)])
    assert [cell is not None for cell in cells] == [it == 11 for it in range(13)]
