"""`env access` names exactly those who get a secret. Each kind of reader has one that does, and one that does not."""

import json

import pytest
from features.environments.keys import PASSWORD, PROD, STAGING, declare, decrypt, envelope, reveal
from features.environments.unix_users import BLOG, DEPLOY, SHOP, Users
from harness import BUILD, eventually, run
from operations.join.joining import add_host, add_member, create, token
from operations.secure.inviting import accept, invite, login


def access(host):
    return json.loads(host.ctl("env", "access", PROD, "--json"))


def reveals(host, *options):
    return host.try_ctl(*options, "env", "get", PROD, "DB_PASSWORD").stdout.strip() == PASSWORD


@pytest.fixture
def member(world):
    return declare(create(world.store("--bcrypt-cost=4")), PROD, STAGING)


def test_people_and_invitations(member):
    for name in "admin", "granted", "editor":
        member.ctl("user", "add", name, stdin=f"{name}-password\n")
        member.ctl("user", "grant-role", name, "root" if name == "admin" else "cfgstore:editor:shop")
    secrets = {"approver": invite(member, "approver", "approver"), "viewer": invite(member, "viewer", "viewer")}
    member.ctl("env", "grant", PROD, "--reveal=granted", "--reveal-role=cfgstore:approver:shop")
    listed = access(member)
    assert listed["administrators"] == ["admin", "root"]
    for name, secret in secrets.items():
        accept(member, secret, name)
    readers = {it for it in ("admin", "granted", "editor", *secrets) if reveals(member, *login(it))}
    assert readers == {"admin", *listed["reveal_users"], *(it["user"] for it in listed["invitations"])}
    assert readers == {"admin", "granted", "approver"}


def test_tokens_hosts_and_members(world, member):
    def gets_the_value(created):
        if created["kind"] == "user":
            env = world.host("laptop").env(CFGSTORE_TOKEN=created["token"], TMPDIR=str(world.dir))
            del env["CFGSTORE_DATA_DIR"]
            command = BUILD / "cfgctl", "--timeout=60", "env", "get", PROD, "DB_PASSWORD"
            return PASSWORD in run(*command, env=env, check=False).stdout
        hosts.append(host := world.store())
        host.ctl("join", created["token"], f"--name={host.name}")
        return decrypt(host, envelope(member)) == PASSWORD or reveals(host)

    for usual in json.loads(member.ctl("token", "list", "--json"))["tokens"]:
        assert (usual["id"] in json.dumps(access(member))) == (usual["kind"] == "member")
        member.ctl("token", "revoke", usual["id"])
    kinds = f"host --env {PROD}", "host --role root", "user olga --role root", "host", f"user ci --env {PROD}"
    tokens, hosts = [json.loads(token(member, *it.split(), "--json")) for it in kinds], []
    listed = {it["id"]: it["creator"] for it in access(member)["tokens"]}
    assert listed == {it["id"]: "unix:root" for it in tokens if gets_the_value(it)} and len(listed) == 3

    second = add_member(member, world.store())
    listed = access(member)
    assert listed["tokens"] == [] and listed["hosts"] == [hosts[0].name]
    assert listed["administrators"] == [f"host:{hosts[1].name}", "olga", "root"]
    assert listed["members"] == [member.name, second.name] and reveal(second) == PASSWORD
    eventually(lambda: access(member)["unreported_hosts"] == [])
    hosts[0].stop()
    eventually(lambda: access(member)["unreported_hosts"] == [hosts[0].name])


@pytest.mark.root
def test_unix_users_groups_and_rules(world):
    def compare(host, expected):
        def gets_the_value(user, groups=None):
            revealed = users.ctl(host, user, "env", "get", PROD, "DB_PASSWORD", groups=groups).stdout.strip()
            return PASSWORD in (users.password(host, user, groups=groups), revealed)

        def check():
            readers = {it for it in (SHOP, BLOG, DEPLOY, "bin", "sys") if gets_the_value(it)}
            readers |= {"root"} if gets_the_value("mail", groups="root") else set()
            own = [it for it in access(member)["unix_users"] if it["host"] == host.name or not is_cluster]
            assert {it["name"] for it in own if it["kind"] != "owner"} == readers == expected

        eventually(check)

    def link(host):
        host.dir.chmod(0o750)
        users.link(host, PROD, "--unix-user", SHOP)
        users.link(host, STAGING, "--unix-user", BLOG)

    users, is_cluster = Users(world), False
    link(member := declare(users.store(), PROD, STAGING))
    compare(member, {SHOP, "root"})
    is_cluster = create(member)
    for role in "offered", "revealing", "plain":
        member.ctl("role", "add", role)
        member.ctl("role", "grant-permission", role, "read", "--prefix", "/shop/")
    link(web := add_host(member, users.store(), "--env", PROD, "--env", STAGING, "--role=offered", "--role=plain"))
    member.ctl("env", "grant", PROD, "--role=offered", "--reveal-role=revealing")
    for host in member, web:
        compare(host, {SHOP, "root"})
        member.ctl("env", "revoke", PROD, "--host", host.name)
        compare(host, set())
        member.ctl("env", "grant", PROD, "--host", host.name)
        (host.dir / "local-access").write_text(f"user:{DEPLOY}=offered\nuser:bin=revealing\nuser:sys=plain")
        # The application host lacks the second role.
        compare(host.restart(), {SHOP, DEPLOY, "bin"} if host is member else {SHOP, DEPLOY})
