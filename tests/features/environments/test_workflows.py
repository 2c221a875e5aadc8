"""History, approvals, promotion, schedules, releases and notifications work for each variable, and show no secret."""

import json
import time

import harness
import pytest
from compat.workspace import b64
from features.environments.test_writes import ENV, FOLDER, PASSWORD, declare, refusal, revision, value
from features.situations.situations import Site
from features.situations.test_notifications import Webhook

PROPOSE, NEXT = ("--propose", "--comment", "why"), "battery-staple-0815"


@pytest.fixture
def host(world):
    return declare(world.store("--bcrypt-cost", 4))


def assert_named_but_hidden(text):
    assert "DB_PASSWORD" in text and PASSWORD not in text and NEXT not in text


def test_history_rollback_and_notifications(world):
    site = Site(world)
    host, webhook = declare(site.host), Webhook(site)
    url, before = f"http://127.0.0.1:{webhook.server_port}/", revision(host)
    host.ctl("notify", "set", "ops", "--prefix", "/shop/", "--values", "--webhook", url)
    assert_named_but_hidden(host.ctl("env", "set", ENV, "DB_PASSWORD=${HOST}" + NEXT, "--wait"))
    assert_named_but_hidden(host.ctl("rollback", "--prefix", "/shop/", "--to", before))
    assert value(host, "URL") == f"db1/{PASSWORD}"
    assert host.ctl("env", "get", ENV, "DB_PASSWORD", "--revision", before + 1) == f"db1{NEXT}\n"
    for command in ("log",), ("--json", "log"), ("env", "list", "shop"), ("get", "--prefix", "/"):
        assert_named_but_hidden(host.ctl(*command))
    harness.eventually(lambda: webhook.changes() == [f"put {FOLDER}DB_PASSWORD"] * 2)
    assert_named_but_hidden(json.dumps(webhook.accepted))
    assert "$sealed" not in json.dumps(webhook.accepted)


def test_slack_hides_plain_credentials_and_nothing_else(world):
    site = Site(world)
    host, chat = declare(site.host), Webhook(site)
    host.ctl("notify", "set", "chat", "--prefix=/shop/", "--values", f"--slack=http://127.0.0.1:{chat.server_port}/")
    host.ctl("env", "set", ENV, f"MAILER_DSN=sendgrid://{NEXT[:7]}@default", "HOST=db2", "--plain")
    host.ctl("env", "unset", ENV, "MAILER_DSN")
    host.ctl("put", "/shop/links", '["mailto:a@shop.test?subject=Returns/refunds", "npm:lib@4/dist"]', "--strict")
    harness.eventually(lambda: "refunds" in str(chat.accepted))
    assert "db2" in str(chat.accepted) and NEXT[:7] not in str(chat.accepted)


def test_a_replaced_rule_gets_no_later_write(world):
    site = Site(world)
    hooks = []
    for name in "abc":
        hooks.append(Webhook(site))
        site.host.call("kv/put", {"key": b64(f"/shop/{name}")})
        harness.eventually(lambda name=name: any(f"put /shop/{name}" in it.changes() for it in hooks))
    assert [it.changes()[-1:] for it in hooks] == [[f"put /shop/{name}"] for name in "abc"]


def test_a_rollback_neither_prints_nor_restores_a_secret_in_plaintext(host):
    host.ctl("env", "set", ENV, f"BANK={NEXT}", "MAILER_DSN=sendgrid://battery@default", "--plain")
    back = "rollback", "--to", revision(host)
    host.ctl("env", "set", ENV, f"BANK={NEXT}", "--secret")
    host.ctl("env", "unset", ENV, "BANK", "MAILER_DSN")
    for options in ["--dry-run"], [], PROPOSE:
        assert "was redacted" in refusal(host, *back, FOLDER + "BANK", *options)
    host.ctl("env", "set", ENV, "MAILER_DSN=", "--plain")
    assert '"" → "<hidden, changed>"' in host.ctl(*back, FOLDER + "MAILER_DSN")


def test_a_put_stores_no_first_value_plainly_that_another_environment_encrypts(host):
    host.ctl("env", "import", "shop/staging", "-", "--secret=GATE,HOST", stdin="GATE=a\nHOST=a")
    for options in [], PROPOSE:
        assert "--plain" in refusal(host, "put", FOLDER + "GATE", '"b"', *options)
        host.ctl("put", FOLDER + "GATE", '""')
    host.ctl("put", FOLDER + "HOST", '"db2"')
    host.ctl("env", "set", ENV, "GATE=b", "--plain")
    chosen = revision(host)
    host.ctl("env", "unset", ENV, "GATE")
    for options in PROPOSE, []:
        host.ctl("rollback", FOLDER + "GATE", "--to", chosen, *options)
    assert value(host, "GATE") == "b"


def test_run_gives_a_dump_no_secrets(world, host):
    (console := world.dir / "console").write_text('echo "$URL"')
    run = "env", "run", ENV, "--", "sh", console, "--env", "prod"
    assert host.ctl(*run, "dotenv:dump") == "db1/\n"
    assert host.ctl(*run, "cache:clear") == f"db1/{PASSWORD}\n"
    run = "env", "run", ENV, "--", "sh", console.rename(world.dir / "composer.phar"), "-n"
    assert host.ctl(*run, "dump-env", "prod") == host.ctl(*run, "symfony:dump-env") == "db1/\n"
    assert host.ctl(*run, "dump-autoload") == f"db1/{PASSWORD}\n"


def test_null_is_a_placeholder_for_a_known_secret(host):
    host.ctl("env", "set", ENV, "GATE=null")
    host.ctl("env", "import", "shop/staging", "-", "--secret=GATE", stdin="GATE=a")
    assert "--plain" in refusal(host, "put", FOLDER + "GATE", '"b"')
    assert "encrypted" in host.ctl("env", "set", ENV, "GATE=b")


def test_a_proposal_hides_what_has_been_encrypted_since(host):
    host.ctl("env", "set", ENV, f"NAME={NEXT}", f"NEW={NEXT}", "--plain", *PROPOSE)
    assert "has a copy" in host.try_ctl("env", "set", ENV, f"NAME={NEXT}", f"NEW={NEXT}", "--secret").stderr
    said = host.ctl("change", "show", 1)
    assert "NEW" in said and NEXT not in said


def test_approval_and_revert(world, host):
    host.enable_auth({"ci": {"/shop/": "readwrite"}, "lead": {"/shop/": "read"}})
    host.ctl("protect", "set", "/shop/", "--approvals", 1, "--role", "lead")
    ci, lead = world.login("ci"), world.login("lead")
    assert host.try_ctl("env", "set", ENV, "HOST=db2").returncode == 9
    assert host.try_ctl("env", "delete", ENV, "--yes").returncode == 9
    host.ctl(*ci, "env", "set", ENV, f"DB_PASSWORD={NEXT}", "NEW=1", *PROPOSE)
    assert_named_but_hidden(host.ctl(*lead, "change", "show", 1))
    assert "permission to reveal" in refusal(host, *lead, "change", "show", 1, "--reveal")
    assert NEXT in host.ctl("change", "show", 1, "--reveal")
    host.ctl(*lead, "change", "approve", 1)
    host.ctl(*ci, "change", "publish", 1)
    assert value(host, "URL") == f"db1/{NEXT}"
    host.ctl(*ci, "change", "revert", 1)
    host.ctl(*lead, "change", "approve", 2)
    host.ctl(*ci, "change", "publish", 2)
    assert value(host, "URL") == f"db1/{PASSWORD}" and "NEW" not in host.ctl("env", "list", ENV)


def start_sale(host):
    start_ms = int(time.time() + 3600) * 1000
    host.call("changesets/setperiod", {"id": 1, "period": {"start_unix_ms": start_ms, "end_unix_ms": start_ms + 1}})
    host.call("changesets/publish", {"id": 1})


def test_a_new_reference_keeps_only_its_variables_from_ending(host):
    host.ctl("env", "set", ENV, "HOST=${SPARE}", "SPARE=db2", "CAMPAIGN=${SEASON}", "SEASON=ski", *PROPOSE)
    start_sale(host)
    host.ctl("env", "set", ENV, "LINK=/go/${CAMPAIGN}")
    assert f"refer to {FOLDER}CAMPAIGN, {FOLDER}SEASON," in host.try_ctl("change", "revert", 1).stderr
    assert (value(host, "HOST"), value(host, "LINK")) == ("db1", "/go/ski")
    assert "SPARE" not in host.ctl("env", "list", ENV)


def test_a_deleted_target_keeps_only_its_referrers_from_ending(host):
    host.ctl("env", "set", ENV, "TITLE=${NAME}", "HEADING=${TITLE}")
    sale = {"HOST": "db2", "HEADING": "${SEASON}", "SEASON": "ski"}
    variables = [{"name": name, "template": it} for name, it in sale.items()] + [{"name": "TITLE", "delete": True}]
    host.call("environments/write", {"environment": ENV, "variables": variables, "proposal": "why"})
    start_sale(host)
    host.ctl("env", "unset", ENV, "NAME")
    harness.eventually(lambda: host.call("changesets/amend", {"id": 1, "end_unix_ms": int(time.time() + 2) * 1000}))
    harness.eventually(lambda: value(host, "HOST") == "db1")
    assert value(host, "HEADING") == "ski"
    assert f"{FOLDER}HEADING, {FOLDER}TITLE refers to a deleted" in host.ctl("change", "show", 2)
    host.ctl("env", "set", ENV, "NAME=Back")
    host.ctl("change", "revert", 2)
    assert value(host, "HEADING") == "Back" and "SEASON" not in host.ctl("env", "list", ENV)


def test_compare_names_a_value_that_the_target_has_only_for_a_while(host):
    for side in "staging", "prod":
        host.ctl("put", f"/hotel/{side}/rates", '{"night":120}')
    host.ctl("set", "/hotel/prod/rates.night", 99, *PROPOSE)
    start_sale(host)
    for price in 120, 110, 99:
        host.ctl("set", "/hotel/staging/rates.night", price)
        said = host.try_ctl("compare", "/hotel/staging/", "/hotel/prod/").stderr
        assert ("until change set 1 ends" in said) == (price == 99)
    host.ctl("promote", "/hotel/prod/", "/hotel/next/", "--comment=why")
    assert "temporary values (change set 1)" in host.ctl("change", "show", 2)


def test_a_temporary_secret_ends(host):
    host.ctl("env", "set", ENV, f"DB_PASSWORD={NEXT}", "NEW=1", *PROPOSE)
    start_ms = int(time.time() + 3600) * 1000
    host.call("changesets/setperiod", {"id": 1, "period": {"start_unix_ms": start_ms, "end_unix_ms": start_ms + 1}})
    assert_named_but_hidden(host.ctl("change", "show", 1))
    host.ctl("change", "publish", 1)
    assert value(host, "DB_PASSWORD") == NEXT
    assert "change set 1" in refusal(host, "env", "set", ENV, "NEW=2", "--strict")
    harness.eventually(lambda: host.call("changesets/amend", {"id": 1, "end_unix_ms": int(time.time() + 2) * 1000}))
    harness.eventually(lambda: value(host, "DB_PASSWORD") == PASSWORD)
    assert "NEW" not in host.ctl("env", "list", ENV)


def test_references_hold_for_late_publications_and_in_canaries(host):
    host.ctl("env", "set", ENV, "TITLE=${NAME}", *PROPOSE)
    host.ctl("env", "unset", ENV, "NAME", *PROPOSE)
    start = "--steps", "10%", "--manual"
    host.ctl("release", "start", 1, *start)
    for arguments in ("env", "unset", ENV, "NAME"), ("change", "publish", 2), ("release", "start", 2, *start):
        assert "TITLE refers to NAME" in refusal(host, *arguments)
    assert "would not exist" in refusal(host, "env", "set", ENV, "HOST=${TITLE}")
    host.ctl("release", "advance", 1)
    assert value(host, "TITLE") == "Shop"


def test_promotion_adds_variables_and_changes_only_named_ones(host):
    def promote(*options):
        report = host.ctl("--json", "promote", "/shop/staging/", "/shop/prod/", "--comment", "why", *options)
        assert PASSWORD not in report and NEXT not in report
        host.ctl("change", "publish", json.loads(report)["change_set"])
        return [it["key"] for it in json.loads(report)["changes"]]

    host.ctl("env", "copy", ENV, "shop/staging")
    assert value(host, "DB_PASSWORD", "shop/staging") == ""
    host.ctl("env", "set", "shop/staging", "HOST=test", "NEW=${HOST}", f"API_TOKEN={NEXT}", "DB_PASSWORD=test")
    host.ctl("env", "unset", "shop/staging", "NAME")
    assert promote("--prune") == ["env/NEW"]
    assert promote("--secrets") == ["env/API_TOKEN"]
    assert [value(host, it) for it in ("NEW", "API_TOKEN", "DB_PASSWORD", "NAME")] == ["db1", NEXT, PASSWORD, "Shop"]
    assert promote("--only", "env/HOST") == ["env/HOST"]
    host.ctl("env", "set", "shop/staging", "MAPS_TOKEN=public", "--plain")
    done = host.try_ctl("promote", "/shop/staging/", "/shop/prod/", "--comment=why")
    assert "MAPS_TOKEN will be encrypted" in done.stderr
    assert "no environment" in host.try_ctl("compare", "/shop/prod/", "/shop/other/").stdout


def test_commands_for_ordinary_keys_skip_variables(world, host):
    before, files, keyring = host.ctl("get", "--prefix", FOLDER), world.dir / "files", ("--keyring", world.dir / "ring")
    host.ctl("put", "/shop/prod/a", "1")
    host.ctl("put", "/shop/prod/z", "1")
    host.ctl("export", "--output", files, "--prefix", "/shop/prod/")
    assert sorted(it.stem for it in files.rglob("*")) == ["a", "z"]
    assert "env/" not in host.ctl("apply", "--folder", files, "--prefix", "/shop/prod/", "--prune")
    host.ctl(*keyring, "keys", "new", "--pattern", "/shop/*")
    host.ctl(*keyring, "keys", "reseal")
    assert host.ctl(*keyring, "get", "--prefix", FOLDER) == before
    other = world.store()
    assert "--skip-variables" in refusal(other, "migrate", "--from", host.socket)
    other.ctl("migrate", "--from", host.socket, "--skip-variables")
    assert other.ctl("get", "--prefix", "/", "--keys-only").split() == ["/shop/prod/a", "/shop/prod/z"]
