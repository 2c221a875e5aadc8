"""Who gets an environment's keys, and who may reveal its secrets."""

import base64
import gzip
import json
import os
import re

import pytest
from harness import BUILD, eventually, run
from operations.join.joining import add_host, create, token

from features.environments.keys import (
    PASSWORD,
    PROD,
    STAGING,
    declare,
    decrypt,
    envelope,
    master_keys,
    refusal,
    reveal,
    switch_off,
)


@pytest.fixture
def member(world):
    return declare(create(world.store("--bcrypt-cost=4")), PROD, STAGING)


def test_a_host_has_only_the_keys_that_it_was_granted(world, member):
    secret, web = envelope(member), add_host(member, world.store(), "--env", PROD)
    assert decrypt(web, secret) == PASSWORD
    assert "--reveal" in refusal(web, "env", "get", PROD, "DB_PASSWORD")
    web.ctl("put", "/shop/prod/limit", "1")
    refusal(web, "get", "/shop/staging/env/NAME")
    assert f"data keys of {PROD}" in member.log()
    staging = add_host(member, world.store(), "--env", STAGING, "--prefix=/", "--role=cfgstore:all-keys", "--role=root")
    assert decrypt(staging, envelope(member, STAGING)) == PASSWORD
    assert decrypt(staging, secret) == decrypt(member, secret) == ""
    assert not master_keys(web)
    call = "curl -si --http2 --cacert ca.crt --cert node.crt --key node.key -Hcontent-type:application/grpc"
    url = f"https://127.0.0.1:{member.ports[0]}/cfgstore.v1.Enrollment/MasterKeys"
    answer = run(*call.split(), "--data-binary", "@-", url, stdin="\0" * 5, cwd=web.dir / "cluster")
    assert "only%20members" in answer.stdout

    member.ctl("env", "grant", PROD)
    assert decrypt(member, secret) == PASSWORD
    assert "typo" in refusal(member, "env", "grant", PROD, "--host", staging.name, "--host=typo")
    assert json.loads(member.ctl("env", "access", PROD, "--json"))["hosts"] == [member.name, web.name]
    member.ctl("env", "grant", PROD, "--host", staging.name)
    eventually(lambda: decrypt(staging, secret) == PASSWORD)
    member.ctl("env", "revoke", PROD, "--host", staging.name, "--host", member.name)
    eventually(lambda: decrypt(staging, secret) == decrypt(member, secret) == "")
    assert PROD.encode() not in (staging.dir / "last.keys").read_bytes()
    assert f"Rotated the encryption key of {PROD}" in member.ctl("cluster", "remove", web.name)
    eventually(lambda: not (web.dir / "mirror/keys").exists() and not (web.dir / "last.keys").read_bytes())


def test_a_container_follows_rotations_and_reboots_in_an_outage(world, member):
    options = "--env", PROD, "--write-variables", "--reusable", "--ttl=1h"
    variables = {"CFGSTORE_JOIN_TOKEN": token(member, "host", *options)}
    web, first = world.host("web", variables=variables).start(), envelope(member)
    revision = member.call("maintenance/status")["header"]["revision"]
    # A keyring file holds only 64 keys.
    for _ in range(65):
        member.call("secrets/rotate", {"environment": PROD})
    assert envelope(member) == first
    web.ctl("env", "set", PROD, "DB_PASSWORD=second")
    second = envelope(member)
    assert second[1].split(".")[1] != first[1].split(".")[1]
    eventually(lambda: decrypt(web, second) == "second")
    member.ctl("rollback", first[0], f"--to={revision}")
    assert reveal(member) == PASSWORD
    member.kill()
    switch_off(web).start()
    assert (decrypt(web, first), decrypt(web, second)) == (PASSWORD, "second")
    (web.dir / "mirror/keys").unlink()
    eventually(lambda: decrypt(web, first) == PASSWORD)
    (web.dir / "last.keys").unlink()
    eventually(lambda: PROD.encode() in (web.dir / "last.keys").read_bytes())


def test_no_copy_of_the_data_has_a_password_or_a_key(world, member):
    web = add_host(member, world.store(), "--env", PROD)
    assert reveal(member) == PASSWORD
    member.ctl("backup", "create")
    member.ctl("snapshot", "save", world.dir / "snapshot.db")
    web.ctl("mirror", "save", world.dir / "seed")
    keys = [*master_keys(member), *re.findall(r":(\S+)", (web.dir / "mirror/keys").read_text())]
    assert len(keys) == 2 and web.stop() == member.stop() == 0 and (web.dir / "last.snap").exists()
    needles, holders = [PASSWORD.encode(), *map(str.encode, keys), *map(base64.b64decode, keys)], {}
    for file in {*world.dir.rglob("*"), *world.dir.glob("*/mirror/*")}:
        content = file.read_bytes() if file.is_file() else b""
        content = gzip.decompress(content) if file.suffix == ".gz" else content
        assert needles[0] not in content, file
        if any(needle in content for needle in needles):
            holders[file] = file.stat().st_mode & 0o777
    (master,) = member.dir.glob("master-keys/*")
    assert holders == {master: 0o600, web.dir / "last.keys": 0o600, web.dir / "mirror/keys": 0o640}


def test_revealing_is_granted_and_audited(world, member):
    login = token(member, "user", "ci", "--env", PROD, "--reusable", "--ttl=1h")

    def ci(*arguments):
        env = world.host("laptop").env(CFGSTORE_TOKEN=login, TMPDIR=str(world.dir))
        del env["CFGSTORE_DATA_DIR"]
        return run(BUILD / "cfgctl", "--timeout=60", "env", *arguments, env=env, check=False)

    assert ci("set", PROD, "DB_PASSWORD=from-ci").returncode == 0
    for grant in "--reveal=ci", "--reveal-role=prefix:/shop/prod/":
        member.ctl("env", "grant", PROD, grant)
        assert ci("get", PROD, "DB_PASSWORD").stdout == "from-ci\n"
        member.ctl("env", "revoke", PROD, grant)
        assert "--reveal" in ci("get", PROD, "DB_PASSWORD").stderr
    lines = [it for it in member.log().splitlines() if "/Reveal" in it and "DB_PASSWORD" in it and '"ci"' in it]
    assert ["refusal" in it for it in lines] == [False, True] * 2


def test_without_authentication_only_the_socket_gives_keys(world):
    store = declare(world.store(*world.certificate_port()))
    agent = world.agent(store.url, *world.certificate())
    assert reveal(store) == decrypt(store, envelope(store)) == PASSWORD
    assert decrypt(agent, envelope(agent)) == ""
    assert "socket" in refusal(agent, "env", "get", PROD, "DB_PASSWORD")
    assert "socket" in refusal(agent, "env", "recovery-key", world.dir / "key")
    for route, body in ("environments/reveal", {"environment": PROD}), ("secrets/getrecoverykey", {}):
        assert b"socket" in agent.request("POST", f"/v3/{route}", body).body


@pytest.mark.root
@pytest.mark.parametrize("close", [create, lambda host: host.enable_auth()], ids=["cluster", "auth"])
def test_each_access_rule_keeps_its_own_keys(world, close):
    world.dir.chmod(0o755)
    rules = "--local-access=user:7001=prod", "--local-access=user:7002=staging"
    store = declare(world.store("--bcrypt-cost=4", *rules), PROD, STAGING)
    secrets = envelope(store), envelope(store, STAGING)
    for role in "prod", "staging":
        store.ctl("role", "add", role)
        store.ctl("role", "grant-permission", role, "read", "--prefix", f"/shop/{role}/")

    def seen(host):
        return [decrypt(host, secret, uid) == PASSWORD for uid in (7001, 7002) for secret in secrets]

    eventually(lambda: seen(store) == [True, False, False, True])
    assert "can still read" in store.try_ctl("env", "revoke", PROD, "--role=prod").stderr
    close(store)
    store.ctl("role", "grant-permission", "staging", "read", "--prefix", "/")
    store.ctl("put", "/published", "1")
    assert seen(store) == [True, False, False, True] and decrypt(store, secrets[0]) == PASSWORD
    last = store
    if close is create:
        last = add_host(store, world.store(*rules), "--role=prod", "--role=staging", "--env", PROD)
        assert seen(last) == [True, False, False, False]
    store.ctl("env", "revoke", PROD, "--role=prod")
    eventually(lambda: not seen(last)[0])


def test_a_secret_waits_for_its_key(world):
    file = world.dir / "master.key"
    file.write_bytes(base64.b64encode(os.urandom(32)))
    first, _, lacking = world.cluster(3, "--bcrypt-cost=4", f"--master-key-file={file}")
    first.ctl("env", "create", PROD)
    first.enable_auth({"web": {"/": "readwrite"}})
    first.ctl("env", "grant", PROD, "--agent=web")
    lacking.flags.remove(f"--master-key-file={file}")
    agent = world.agent(lacking.restart().url, *world.login("web"))
    eventually(lambda: agent.php("echo cfgstore_get('/later', 'no');") == "no")
    declare(first)
    agent.ctl("put", "/later", '"yes"')
    assert agent.php("echo cfgstore_get('/later', 'no');") == "no"
    assert "locked" in first.try_ctl("cluster", "status").stdout
    lacking.ctl("env", "unlock", file)
    eventually(lambda: agent.php("echo cfgstore_get('/later', 'no');") == "yes")
    assert decrypt(agent, envelope(first)) == PASSWORD


def test_a_cluster_without_tokens_names_a_file(world):
    members, file = world.cluster(2, "--bcrypt-cost=4"), world.dir / "master.key"
    assert "--master-key-file" in refusal(members[0], "env", "create", PROD)
    file.write_bytes(base64.b64encode(os.urandom(32)))
    members[0].flags.append(f"--master-key-file={file}")
    assert "no majority" in refusal(members[0].restart(), "env", "create", PROD)
    members[1].flags.append(f"--master-key-file={file}")
    first = declare(members[1].restart())
    assert reveal(members[0]) == PASSWORD and "recovery" not in first.ctl("status", "--json")
    first.enable_auth({"web": {"/": "read"}})
    first.ctl("env", "grant", PROD, "--agent=web")
    agent = world.agent(members, *world.login("web"))
    eventually(lambda: decrypt(agent, envelope(first)) == PASSWORD)
    members.kill()
    first.flags.append("--force-new-cluster")
    assert reveal(first.start()) == PASSWORD
