"""A variable that becomes a secret leaves no plaintext for a reader, and loses nothing else."""

import base64
import datetime
import json

import harness
import pytest
from features.environments.keys import PROD, STAGING, refusal

KEY, LOGIN = f"/{PROD}/env/LOGIN", "opensesame-17"
PROPOSE = "--propose", "--comment=why"
ENCRYPT = "env", "set", PROD, f"LOGIN={LOGIN}", "--secret"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def revision(host):
    return int(host.call("maintenance/status")["header"]["revision"])


def is_readable(host):
    """Returns whether the history, or any key of the environment or of a proposal at any revision, has the value."""
    texts = [host.ctl("history", KEY, "--json").encode()]
    for prefix in f"/{PROD}/", "/_cfgstore/":
        keys = {"key": encoded(prefix), "range_end": encoded(prefix[:-1] + "0")}
        for past in range(1, revision(host) + 1):
            found = host.call("kv/range", keys | {"revision": past}).get("kvs", [])
            texts += [base64.b64decode(entry.get("value", "")) for entry in found]
    return any(LOGIN.encode() in text for text in texts)


def value(host, name="LOGIN"):
    return host.ctl("env", "get", PROD, name).strip()


def in_days(days):
    return (datetime.datetime.now(datetime.UTC) + datetime.timedelta(days)).isoformat()


@pytest.fixture
def host(world):
    host = world.store("--bcrypt-cost=4")
    host.ctl("env", "import", PROD, "-", stdin=f"HOST=db1\nLOGIN={LOGIN}")
    assert is_readable(host)
    return host


ROUTES = {
    "set": [ENCRYPT],
    "other value": [("env", "set", PROD, "LOGIN=other", "--secret")],
    "after a deletion": [("env", "unset", PROD, "LOGIN"), ENCRYPT],
    "proposal": [(*ENCRYPT, *PROPOSE), ("change", "publish", 1)],
    "promotion": [
        ("env", "create", STAGING),
        ("env", "set", STAGING, "LOGIN=other", "--secret"),
        ("promote", f"/{STAGING}/", f"/{PROD}/", "--secrets", "--only=env/LOGIN", "--comment=why"),
        ("change", "publish", 1),
    ],
}


@pytest.mark.parametrize("route", ROUTES)
def test_each_route_redacts_before_it_returns(host, route):
    for command in ROUTES[route]:
        host.ctl(*command)
    assert not is_readable(host)
    assert value(host) in (LOGIN, "other") and "db1" in host.ctl("history", f"/{PROD}/env/HOST")


def test_a_writer_needs_no_further_right_and_the_next_import_no_option(world, host):
    plain = revision(host)
    host.enable_auth({"ci": {"/shop/": "readwrite"}})
    ci, file = world.login("ci"), f"HOST=db1\nLOGIN={LOGIN}"
    assert "redact" not in host.try_ctl(*ci, "env", "import", PROD, "-", "--secret=LOGIN", stdin=file).stderr
    assert "$redacted" in host.ctl(*ci, "get", KEY, "--rev", plain)
    host.ctl("env", "set", PROD, "LOGIN=edited")
    assert "edited in the store" in host.ctl("env", "import", PROD, "-", stdin=file)


def test_a_put_of_an_old_ciphertext_is_followed_by_a_redaction(host):
    host.ctl(*ENCRYPT)
    (sealed,) = host.call("kv/range", {"key": encoded(KEY)})["kvs"]
    host.ctl("env", "set", PROD, f"LOGIN={LOGIN}", "--plain")
    host.call("kv/put", {"key": encoded(KEY), "value": sealed["value"]})
    harness.eventually(lambda: not is_readable(host), "the redaction")


def test_a_rollback_names_the_variable_and_other_keys_still_go_back(host):
    plain = revision(host)
    host.ctl(*ENCRYPT)
    host.ctl("env", "set", PROD, "HOST=db2")
    said = refusal(host, "rollback", "--prefix", f"/{PROD}/", "--to", plain)
    assert "LOGIN" in said and "was redacted" in said and value(host, "HOST") == "db2"
    host.ctl("rollback", f"/{PROD}/env/HOST", "--to", plain)
    assert (value(host, "HOST"), value(host)) == ("db1", LOGIN)


def test_proposals_keep_their_values_encrypted(host):
    host.ctl("env", "set", PROD, f"LOGIN={LOGIN}-2", "HOST=db2", *PROPOSE)
    host.ctl("change", "publish", 1)
    host.ctl("env", "set", PROD, f"LOGIN={LOGIN}-open", *PROPOSE)
    host.ctl("env", "set", PROD, "LOGIN=temporary", "--secret", *PROPOSE)
    host.ctl("change", "schedule", 3, "--at", in_days(1), "--until", in_days(2))
    host.ctl("change", "publish", 3)
    assert not is_readable(host)

    host.ctl("change", "revert", 3)
    assert value(host) == f"{LOGIN}-2"
    host.ctl("change", "revert", 1)
    assert value(host, "HOST") == "db1" and not is_readable(host)


def test_a_placeholder_and_a_proposal_of_plaintext_stay(host):
    host.ctl("env", "set", PROD, "DB_PASSWORD=", "--plain")
    host.ctl("env", "set", PROD, "DB_PASSWORD=first")
    newest = host.ctl("history", f"/{PROD}/env/DB_PASSWORD", "--json").splitlines()[0]
    assert json.loads(newest)["revision"] == revision(host)
    host.ctl("env", "set", PROD, "DB_PASSWORD=public", "--plain", *PROPOSE)
    host.restart().ctl("change", "publish", 1)
    assert "public" in host.ctl("get", f"/{PROD}/env/DB_PASSWORD")


def test_doctor_names_the_plaintext_that_a_crash_has_left(host):
    def findings():
        report = json.loads(host.try_ctl("doctor", "--json").stdout)["findings"]
        return [it for it in report if "unencrypted in its history" in it["message"]]

    host.ctl(*ENCRYPT)
    (sealed,) = host.call("kv/range", {"key": encoded(KEY)})["kvs"]
    assert findings() == []
    # The member redacts a second after such a put. On a busy machine, the kill may come later than that.
    while not is_readable(host):
        host.ctl("env", "set", PROD, f"LOGIN={LOGIN}", "--plain")
        host.call("kv/put", {"key": encoded(KEY), "value": sealed["value"]})
        host.kill()
        host.start()

    (finding,) = findings()
    assert finding["level"] == "problem" and finding["message"].endswith(": LOGIN")
    harness.run("sh", "-c", *finding["commands"])
    assert not is_readable(host) and findings() == [] and value(host) == LOGIN


def test_resealing_redacts_the_plaintext_of_an_ordinary_key(world, host):
    keyring = f"--keyring={world.dir}/keyring.json"
    host.ctl("put", "/vault/login", json.dumps(LOGIN))
    plain = revision(host)
    host.ctl(keyring, "keys", "new", "--pattern=/vault/*")
    host.ctl(keyring, "keys", "reseal")
    assert "$redacted" in host.ctl("get", "/vault/login", "--rev", plain)
    assert LOGIN in host.ctl(keyring, "get", "/vault/login")


def test_resealing_fails_until_somebody_who_may_has_redacted(world, host):
    keyring = f"--keyring={world.dir}/keyring.json"
    host.ctl("put", "/vault/login", json.dumps(LOGIN))
    read_old_value = "--user=root:root-password", "get", "/vault/login", "--rev", revision(host)
    host.ctl(keyring, "keys", "new", "--pattern=/vault/*")
    host.enable_auth({"clerk": {"/vault/": "readwrite"}})
    for _ in range(2):
        refused = host.try_ctl("--user=clerk:clerk-password", keyring, "keys", "reseal", "--prefix=/vault/")
        assert refused.returncode != 0 and "the history of /vault/login still has" in refused.stderr
    assert LOGIN in host.ctl(*read_old_value)

    host.ctl("--user=root:root-password", keyring, "keys", "reseal")
    assert LOGIN not in host.ctl(*read_old_value)
    host.ctl("--user=clerk:clerk-password", keyring, "keys", "reseal", "--prefix=/vault/")
