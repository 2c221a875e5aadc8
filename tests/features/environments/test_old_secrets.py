"""What copies, deletions and proposals do to secrets, and what they say about it."""

import json
import re

import pytest
from features.environments.keys import PASSWORD, PROD, STAGING, declare, refusal, reveal
from harness import BUILD, eventually, run

KEY = f"/{STAGING}/env/DB_PASSWORD"


@pytest.fixture
def store(world):
    return declare(world.host("store", variables={"CFGSTORE_LINKS": str(world.dir / "links")}).start())


def said(host, *arguments, **options):
    done = host.try_ctl(*arguments, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def ciphertexts(host):
    files = (it for it in host.dir.rglob("*") if it.is_file())
    return {found for it in files for found in re.findall(rb"v1\._env_[\w.-]{60}", it.read_bytes())}


def test_redacting_with_secrets_destroys_every_old_ciphertext(world):
    store = world.store()
    imported = store.ctl("env", "import", STAGING, "-", "--json", stdin=f"A=1\nDB_PASSWORD={PASSWORD}")
    old = "env", "get", STAGING, "DB_PASSWORD", f"--revision={json.loads(imported)['revision']}"
    store.ctl("env", "set", STAGING, "DB_PASSWORD=proposed", "--propose", "--comment=why")
    store.ctl("change", "discard", "1")
    # The variable, the record of its import, and the proposal.
    assert len(before := ciphertexts(store)) == 3
    store.ctl("env", "set", STAGING, "DB_PASSWORD=own")
    assert "--secrets" in store.ctl("redact", KEY) and PASSWORD in store.ctl(*old)
    store.ctl("redact", KEY, "--secrets")
    assert "redacted" in refusal(store, *old) and reveal(store, STAGING) == "own"
    eventually(lambda: not before & ciphertexts(store))
    assert "both changed" in store.try_ctl("env", "import", STAGING, "-", stdin=f"DB_PASSWORD={PASSWORD}").stderr
    assert "changed" in store.ctl("env", "import", STAGING, "-", stdin="A=2")


def test_a_deleted_environment_names_what_its_successor_inherits(store):
    revision = json.loads(store.ctl("env", "copy", PROD, STAGING, "--with-secrets", "--json"))["revision"]
    store.ctl("user", "add", "dev", "--no-password")
    store.ctl("env", "grant", STAGING, "--reveal=dev")
    command = f"redact /{STAGING}/env/ --secrets"
    for creation in ("create", STAGING), ("copy", PROD, STAGING):
        assert command in said(store, "env", "delete", STAGING, "--yes")
        warnings = said(store, "env", *creation)
        assert command in warnings and "user dev may reveal" in warnings
    assert "warning" not in said(store, "env", "create", STAGING) + said(store, "env", "create", "blog")
    store.ctl(*command.split())
    assert "redacted" in refusal(store, "env", "get", STAGING, "DB_PASSWORD", f"--revision={revision}")
    assert store.ctl("env", "get", STAGING, "NAME", f"--revision={revision}") == "Shop\n"


def test_a_repeated_copy_and_a_new_link_name_the_empty_secrets(world, store):
    (site := world.dir / "site").mkdir()
    store.ctl("env", "link", PROD, site)
    store.ctl("env", "copy", PROD, STAGING)
    store.ctl("env", "set", STAGING, "NAME=Other")
    warnings = said(store, "env", "link", STAGING, site)
    assert f"empty or missing in {STAGING}: DB_PASSWORD" in warnings and f"than {PROD} for NAME" in warnings
    advice = re.search("for name in DB_PASSWORD.*", said(store, "env", "copy", PROD, STAGING, "--with-secrets"))[0]
    run("sh", "-c", f"PATH={BUILD}; {advice}", env=store.env())
    assert reveal(store, STAGING) == PASSWORD


def test_a_review_warns_of_an_encrypted_host(store):
    assert "reviewer" not in said(store, "env", "set", PROD, "DB_HOST=db1", "OTHER=1", "--secret")
    for number, name in enumerate(["NAME", "DB_HOST", "REDIS_HOST", "DB_PASSWORD"], 1):
        store.ctl("env", "set", PROD, f"{name}=elsewhere", "--secret", "--propose", "--comment=why")
        assert ("a reviewer cannot see" in said(store, "change", "show", number)) == (name != "DB_PASSWORD")
