"""Creating or joining a cluster gives nobody more rights, and drops nothing unasked."""

import contextlib
import http.client
import json

import harness
import pytest
from harness import PATIENCE_SECS, eventually, free_port, run

from operations.join.joining import add_host, add_member, create, placement, token

WWW_DATA = 33


def as_group(host, route):
    """Makes a call as PHP does beside the packaged service, and returns the HTTP status."""
    options = "-so/dev/null", "-w%{http_code}", "-d{}", "--unix-socket", host.dir / "cfgstore.sock"
    return run("curl", *options, f"http://localhost/v3/{route}", user=WWW_DATA, cwd="/").stdout


def write_while_stopping(world, host, route, body, *command):
    """Completes a call once the command has passed its checks. Returns whether it was acknowledged, and cfgctl."""
    body = json.dumps(body).encode()
    with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = harness.connect(host.dir / "cfgstore.sock")
        connection.request("POST", f"/v3/{route}", headers={"Content-Length": len(body)})
        typed = world.spawn(harness.BUILD / "cfgctl", f"--endpoints={host.socket}", "--timeout=60", *command)
        eventually(lambda: any(host.dir.glob("**/cluster/node.json")))
        try:
            connection.send(body)
            is_acknowledged = connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            is_acknowledged = False
    typed.wait(PATIENCE_SECS)
    return is_acknowledged, typed


@pytest.mark.isolated
def test_the_group_administers_nothing_while_authentication_is_off(world):
    world.dir.chmod(0o755)
    a = world.host("a")
    a.dir.mkdir(0o750)
    create(a.start()).ctl("auth", "disable")
    for route in "tokens/list", "maintenance/snapshot", "auth/enable", "local/backup":
        assert as_group(a, route) == "403"
    assert as_group(a, "maintenance/status") == "200"
    eventually(lambda: any("refusal" in line and "/v3/local/backup" in line for line in a.log().splitlines()))


def test_changes_of_the_role_are_audited(world):
    a = create(world.store())
    web, text = add_host(a, world.store()), token(create(world.store()))
    assert web.try_ctl("join", text).returncode
    eventually(lambda: 'call="/v3/local/create" result="ok"' in a.log())
    eventually(lambda: web.log().count('call="/v3/local/join"') == 2)
    assert "/v3/local/role" not in web.log()


@pytest.mark.parametrize(("name", "no_password"), [("root", False), ("host:a", True)])
def test_existing_users_must_be_confirmed(world, name, no_password):
    a = world.store("--bcrypt-cost=4")
    a.call("auth/user/add", {"name": name, "password": "secret", "options": {"no_password": no_password}})
    file = a.ctl("backup", "create").strip()
    refused = a.try_ctl("cluster", "create", *placement(a))
    assert f'"{name}"' in refused.stderr and "--keep-users" in refused.stderr
    assert not a.call("local/role")["node"]
    create(create(a, "--keep-users"))
    assert "--keep-users" in a.try_ctl("backup", "restore", file, "--yes").stderr
    a.ctl("backup", "restore", file, "--yes", "--keep-users")


def test_a_user_that_is_added_during_create_must_be_confirmed(world):
    a, user = world.store("--bcrypt-cost=4"), {"name": "root", "password": "secret"}
    is_added, typed = write_while_stopping(world, a, "auth/user/add", user, "cluster", "create", *placement(a))
    assert not is_added or "--keep-users" in typed.log()


def test_a_write_during_a_join_is_not_dropped(world):
    a, host = create(world.store()), world.store()
    command = "join", token(a), "--name=web"
    is_written, typed = write_while_stopping(world, host, "kv/put", {"key": "L2E=", "value": "MQ=="}, *command)
    if is_written:
        assert "keys of its own" in typed.log()
        assert host.ctl("get", "/a") == "1\n"
    host.ctl(*command, "--set-aside")


def test_a_host_with_rules_but_no_keys_is_asked(world):
    a, host = create(world.store()), world.store()
    host.ctl("schema", "bind", "/s", "-", stdin='{"type": "integer"}')
    host.ctl("protect", "set", "/p/", "--approvals=0")
    host.ctl("user", "add", "u", "--no-password")
    assert "has schemas, protection, users of its own" in host.try_ctl("join", token(a)).stderr


def test_a_host_token_closes_no_listener(world):
    a = create(world.store())
    for flag in "--listen-zookeeper-urls", "--listen-console-urls":
        host = world.store(f"{flag}=http://127.0.0.1:0", "--bcrypt-cost=4")
        assert f"cannot serve {flag}" in host.try_ctl("join", token(a)).stderr


@pytest.mark.parametrize("flag", ["--client-crl-file", "--peer-crl-file"])
def test_a_list_of_revoked_certificates_is_refused(world, flag):
    a = create(world.store())
    a.stop()
    done = run(a.build / "cfgstored", "--data-dir", a.dir, f"{flag}={world.dir}/list", check=False)
    assert f"{flag}: is for a cluster that is set up by hand" in done.stderr


def test_a_token_does_not_have_other_roles_than_it_names(world):
    a = create(world.store())
    a.ctl("token", "revoke", token(a, "user", "bob", "--role=root"))
    assert "revoke-role" in a.try_ctl("token", "create", "user", "bob", "--prefix=/shop/").stderr
    assert "prefix:" not in a.ctl("user", "get", "bob")
    token(a, "user", "bob", "--role=root")
    token(a, "user", "bob")


def test_no_token_that_a_rotation_ends_is_created_during_it(world):
    a = create(world.store("--bcrypt-cost=4"))
    b = add_member(a, world.store())
    a.ctl("user", "add", "carol:secret")
    b.stop()
    a.call("nodes/rotateca")
    assert "rotation" in a.try_ctl("token", "create", "member").stderr
    session = a.call("auth/authenticate", {"name": "carol", "password": "secret"})["token"]
    assert b"rotation" in a.request("POST", "/v3/enrollment/owntoken", {}, {"Authorization": session}).body
    token(a, "host")
    a.ctl("cluster", "remove", b.name)
    eventually(lambda: token(a, "member"))


def test_members_change_only_by_joining(world):
    a, url = create(world.store()), f"--peer-urls=https://127.0.0.1:{free_port()}"
    own = f"{int(a.call('maintenance/status')['header']['member_id']):x}"
    for command in ("update", own), ("add", "b", "--learner"):
        assert "cfgctl join" in a.try_ctl("member", *command, url).stderr


def test_the_empty_file_that_0_6_0_left_in_place_of_the_log_is_removed(world):
    web = add_host(create(world.store()), world.store())
    assert not (web.dir / "wal").exists()
    (web.dir / "wal").touch()
    web.restart().stop()
    assert not (web.dir / "wal").exists()
    (web.dir / "wal").touch()
    (web.dir / "cluster").rename(world.dir / "left")
    web.start().ctl("put", "/own", "1")


@pytest.mark.isolated
@pytest.mark.parametrize("ip", ["::1", "127.0.0.1"])
def test_a_name_of_either_family(world, ip):
    (world.dir / "hosts").write_text(f"127.0.0.1 localhost\n{ip} first.test\n")
    run("mount", "--bind", world.dir / "hosts", "/etc/hosts")
    world.callback(run, "umount", "/etc/hosts")
    a = world.store()
    a.ctl("cluster", "create", "--address=first.test")
    add_host(a, world.store()).ctl("put", "/a", "1")
