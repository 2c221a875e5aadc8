"""Invitations, their roles, and people's own passwords. tests/features/situations has elections and restores."""

import json

import harness
import pytest
from operations.join.joining import create

from operations.secure.inviting import URL, accept, invite, login


@pytest.fixture
def host(world):
    host = world.store("--bcrypt-cost=4")
    for key in "/shop/prod/fee", "/shop/staging/fee", "/shopping/fee":
        host.ctl("put", key, 1)
    host.enable_auth({"leads": {}})
    return host


def join(host, user, role, scope):
    assert accept(host, invite(host, user, role, scope), user) == "accepted"
    return login(user)


def test_a_link_works_once_at_the_console_and_its_secret_is_kept_nowhere(host):
    assert "--url" in host.try_ctl("invite", "create", "dev", "shop").stderr
    url = f"http://127.0.0.1:{harness.free_port()}"
    host.ctl("console", "enable", url)
    link = host.ctl("invite", "create", "dev", "shop").strip()
    secret = link.removeprefix(f"{url}/#invite=")

    def post(call, **body):
        return harness.request("POST", f"{url}/v3/invitations/{call}", body, {"Content-Type": "application/json"})

    assert [post(call).status for call in ("create", "list", "revoke")] == [401] * 3
    assert "unknown" in post("accept", secret=secret[:-1]).text
    assert "2048" in post("accept", secret="a" * 3000).text
    for password in "", "1234567", "ä" * 37:
        assert "at least 8" in post("accept", secret=secret, password=password).text
    assert post("accept", secret=secret, dry_run=True).json()["role"] == "viewer"
    assert post("accept", secret=secret, password="dev-password").json()["user"] == "dev"
    assert host.ctl(*login("dev"), "get", "/shop/prod/fee") == "1\n"
    host.ctl("user", "delete", "dev")
    assert "already been used" in accept(host, secret)
    assert secret not in host.try_ctl("invite", "revoke", link).stderr + host.ctl("invite", "list")
    assert "only the server" in host.try_ctl("put", "/_cfgstore/invite/a", 1).stderr
    host.stop()
    assert "user dev, viewer of shop" in host.log()
    for file in filter(lambda it: it.is_file(), [host.log_file, *host.dir.rglob("*")]):
        assert secret.encode() not in file.read_bytes() and b"dev-password" not in file.read_bytes(), file


def test_each_refusal_names_its_cause(host):
    expired = invite(host, "late", "viewer", "shop", "--ttl=1")
    replaced, revoked = invite(host, "dev"), invite(host, "dev")
    assert "revoked" in accept(host, replaced)
    host.ctl("invite", "revoke", "dev")
    assert "revoked" in accept(host, revoked)
    for *arguments, cause in (
        ("root", "shop", "exists"), ("oidc:1", "shop", "user name"), ("host:a", "shop", "user name"),
        ("", "shop", "user name"), ("a\u202e", "shop", "user name"), ("dev", "sho", "no application"),
        ("dev", "/", "no application"), ("dev", "_cfgstore", "no application"),
        ("dev", "shop", "--role=root", "viewer, editor"), ("dev", "shop", "--ttl=31d", "30 days"),
        ("dev", "shop", f"--url={URL}/?a", "without a path"),
    ):
        assert cause in host.try_ctl("invite", "create", *arguments).stderr, arguments
    harness.eventually(lambda: "expired" in accept(host, expired, dry_run=True))
    assert "expired" in accept(host, expired)
    listed = json.loads(host.ctl("--json", "invite", "list"))["invitations"]
    assert [it["state"] for it in listed] == ["revoked", "revoked", "expired"]


def test_the_roles_suffice_for_their_jobs_and_no_more(host):
    host.call("environments/declare", {"environment": "shop/prod"})
    viewer, editor, approver = (join(host, role, role, "shop/prod") for role in ("viewer", "editor", "approver"))
    host.ctl(*editor, "env", "set", "shop/prod", "DB_PASSWORD", stdin="first")
    host.ctl(*editor, "flag", "init", "/shop/prod/flags/cart")
    assert "permission" in host.try_ctl(*viewer, "put", "/shop/prod/fee", 2).stderr
    host.ctl("protect", "set", "/shop/prod/", "--approvals=1", "--role=cfgstore:approver:shop/prod")
    host.ctl(*editor, "env", "set", "shop/prod", "DB_PASSWORD", "--propose", "--comment=why", stdin="second")
    for other in viewer, join(host, "other", "editor", "shop"):
        assert "needs the role" in host.try_ctl(*other, "change", "approve", 1).stderr
    host.ctl(*approver, "change", "approve", 1)
    host.ctl(*editor, "change", "publish", 1)
    reveal = "env", "export", "shop/prod"
    for user in viewer, editor, approver:
        assert "DB_PASSWORD" in host.ctl(*user, "env", "list", "shop")
        assert "editor" in host.ctl(*user, "history", "/shop/prod/env/DB_PASSWORD")
        assert "permission" in host.try_ctl(*user, "get", "/shop/staging/fee").stderr
        assert "permission to reveal" in host.try_ctl(*user, *reveal).stderr
    assert "permission" in host.try_ctl(*login("other"), "get", "/shopping/fee").stderr
    host.ctl("env", "grant", "shop/prod", "--reveal-role=cfgstore:editor:shop/prod")
    assert "second" in host.ctl(*approver, *reveal)
    again = "invite", "create", "next", "shop/prod", "--role=approver"
    warned = host.try_ctl(*again).stderr
    assert "reveal the secrets of shop/prod" in warned and "were changed" not in warned
    host.ctl("role", "grant-permission", "cfgstore:editor:shop/prod", "read", "/shopping/", "--prefix")
    assert "were changed" in host.try_ctl(*again).stderr


def test_a_refused_call_adds_no_role(host):
    for *arguments, cause in (
        ("user", "grant-role", "nobody", "cfgstore:viewer:shop", "user"),
        ("user", "grant-role", "leads", "cfgstore:viewer:shpo", "no application"),
        ("protect", "set", "/shop/", "--approvals=6", "--role=cfgstore:approver:shop", "at most"),
        ("protect", "set", "/shop/prod/", "--approvals=1", "cfgstore:approver:shop/prod"),
    ):
        assert cause in host.try_ctl(*arguments).stderr
    assert "cfgstore:" not in host.ctl("role", "list")


def test_an_approver_counts_unless_the_invitation_warns(host):
    for number, (scope, prefix, role, counts) in enumerate((
        ("shop", "/shop/prod/", "cfgstore:approver:shop/prod", True),
        ("shop", "/shop/", "leads", False),
        ("shop", "/shop/prod/", "leads", False),
        ("shop", "/shop/prod/", "cfgstore:approver:shopping", False),
        ("shop", "/shop/prod/", "cfgstore:editor:shop/prod", False),
        ("shop", "/shop/prod/fee", "cfgstore:approver:shop/prod", True),
        ("shop", "/shop/prod/", "root", False),
        ("shop/prod", "/shop/", "cfgstore:approver:shop", False),
    ), 1):
        user = f"user{number}"
        host.ctl("protect", "set", prefix, "--approvals=1", "--role", role)
        created = host.call("invitations/create", dict(user=user, role="approver", scope=scope, console_url=URL))
        assert ("warnings" not in created) == counts
        assert accept(host, created["link"].split("=")[1], user) == "accepted"
        host.ctl("put", "/shop/prod/fee", number + 1, "--propose", "--comment=why")
        for step in "approve", "publish":
            assert (host.try_ctl(*login(user), "change", step, number).returncode == 0) == counts, (number, step)
        host.ctl("protect", "remove", prefix)


def test_a_new_user_does_not_inherit_a_deleted_users_tokens(world):
    member = create(world.store("--bcrypt-cost=4"))
    member.ctl("put", "/shop/fee", 1)
    member.ctl("token", "create", "user", "dev", "--prefix=/blog/")
    member.ctl("user", "delete", "dev")
    assert "dev" not in member.ctl("token", "list")
    join(member, "dev", "editor", "shop")
    assert "dev" not in member.ctl("token", "list")


def test_people_change_their_own_password(host):
    def session(password):
        return {"Authorization": host.call("auth/authenticate", {"name": "leads", "password": password})["token"]}

    def change(token, old):
        body = {"old_password": old, "new_password": "third-password"}
        return host.request("POST", "/v3/access/changepassword", body, token).text

    host.ctl("user", "grant-role", "leads", "cfgstore:viewer:shop")
    old = session("leads-password")
    assert "<USER>" in host.try_ctl(*login("leads"), "user", "passwd", stdin="for-somebody-else\n").stderr
    host.ctl(*login("leads"), "user", "change-password", stdin="second-password\n")
    assert host.ctl("--user=leads:second-password", "get", "/shop/prod/fee") == "1\n"
    assert "invalid auth token" in change(old, "second-password")
    new = session("second-password")
    for guess in range(10):
        assert "current password is wrong" in change(new, str(guess))
    assert "too many requests" in change(new, "second-password")


def test_the_oldest_ended_invitation_makes_room(host):
    for number in range(200):
        host.call("invitations/create", {"user": str(number), "role": "viewer", "scope": "shop", "console_url": URL})
    assert "200 invitations are open" in host.try_ctl("invite", "create", "dev", "shop").stderr
    host.ctl("invite", "revoke", 7)
    invite(host, "dev")
    assert [it["state"] for it in host.call("invitations/list")["invitations"]] == ["open"] * 200
