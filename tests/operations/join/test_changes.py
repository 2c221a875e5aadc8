"""A machine that has joined takes another token, or leaves."""

import contextlib
import json
import shutil
from pathlib import Path

import pytest
from harness import PATIENCE_SECS, eventually, free_port, run

from operations.join.joining import add_host, add_member, create, master_key, placement, three_members, token, voters

TOKEN = "CFGSTORE_JOIN_TOKEN"
READ = 'try { echo cfgstore_get("/shop/n", "none"); } catch (Exception $e) { echo "refused"; }'


@pytest.fixture
def a(world):
    first = create(world.store())
    first.ctl("put", "/shop/n", "0")
    first.ctl("put", "/shop/n", "1")
    return first


def node(host):
    return host.call("local/role")["node"]


def roles(member, host):
    """Returns the roles that give keys. An application host also has the one that protects variables."""
    held = member.call("auth/user/get", {"name": f"host:{node(host)['name']}"})["roles"]
    assert ("cfgstore:read-only-variables" in held) == (node(host)["kind"] == "host")
    return [role for role in held if role != "cfgstore:read-only-variables"]


def copy_of(world, host, **variables):
    host.stop()
    copy = world.host(f"copy{next(world.numbers)}", variables=variables)
    run("cp", "-a", host.dir, copy.dir)
    (copy.dir / "mirror").unlink()
    host.start()
    return copy


@contextlib.contextmanager
def reading(world, host, **options):
    """Fails unless a PHP job reads the current value all the time."""
    done = world.dir / f"done{next(world.numbers)}"
    code = f"""
        for ($reads = 0; !file_exists("{done}"); usleep(200)) {{
            if (($value = cfgstore_get("/shop/n", "none")) !== 1) throw new Exception("read $value");
            if (!$reads++) echo "reading";
        }}"""
    job = world.spawn(*host.php_command(code), env=host.env(), **options)
    eventually(lambda: "reading" in job.log())
    yield
    done.touch()
    assert job.wait(PATIENCE_SECS) == 0, job.log()


def test_a_host_takes_the_rights_of_each_token(world, a):
    web, narrow = add_host(a, world.store()), token(a, "--prefix=/shop/")
    a.ctl("put", "/other", "2")
    with reading(world, web):
        assert "revoked: cfgstore:all-keys" in web.ctl("join", narrow)
        assert web.try_ctl("put", "/other", "1").returncode == 5
        assert web.php(READ.replace("/shop/n", "/other")) == "refused"
        web.ctl("join", token(a))
        assert web.php('echo cfgstore_get("/other");') == "2"
        assert "used up" in web.try_ctl("join", narrow).stderr
    assert roles(a, web) == ["cfgstore:all-keys"]


def test_a_repetition_changes_nothing_and_takes_no_use(world, a):
    web, own, shared = world.store(), token(a, "--prefix=/shop/"), token(a, "member")
    web.ctl("join", own, "--name=web")
    a.ctl("user", "grant-role", "host:web", "cfgstore:all-keys")
    a.ctl("token", "revoke", own)
    web.ctl("join", own)
    web.ctl("join", token(a, "--prefix=/shop/"))
    assert "revoked" in web.try_ctl("join", own).stderr
    assert len(roles(a, web)) == 2 and web.log().count("restarting the server") == 1
    a.ctl("join", shared)
    web.ctl("join", shared, *placement(web))
    assert "only member" in create(alone := world.store()).try_ctl("join", token(alone)).stderr


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_host_becomes_a_member_and_a_host_again(world, a, is_restored):
    if is_restored:
        a.ctl("backup", "restore", a.ctl("backup", "create").strip(), "--yes")
    a.ctl("env", "create", "shop/prod")
    a.ctl("env", "set", "shop/prod", "DB_PASSWORD=hunter22")
    add_member(a, world.store())
    web = add_host(a, world.store(), "--prefix=/shop/", "--env=shop/prod")
    with reading(world, web):
        web.ctl("join", token(a, "member"), *placement(web))
        eventually(lambda: web.name in voters(a))
        assert roles(a, web) == ["cfgstore:all-keys", "cfgstore:decrypt:shop/prod"]
        assert "tolerates no failure" in web.try_ctl("join", token(a)).stderr
        assert "rotate-ca" in web.ctl("join", token(a, "--prefix=/shop/"), "--set-aside")
    assert web.name not in a.ctl("member", "list") and roles(a, web) == ["prefix:/shop/"]
    assert not (web.dir / "cluster/keychain.json").exists() and not list(web.dir.glob("**/master-keys/*"))
    web.ctl("put", "/shop/m", "1")
    eventually(lambda: a.ctl("put", "/shop/m", "2", "--wait") and a.ctl("cluster", "status"))


@pytest.mark.isolated
def test_sites_with_access_rules_and_links_keep_what_they_need(world, a):
    world.dir.chmod(0o755)
    a.ctl("env", "create", "shop/prod")
    a.ctl("role", "add", "shop")
    a.ctl("role", "grant-permission", "shop", "read", "--prefix", "/shop/")
    (links := world.dir / "links").write_text("/srv/shop = shop/prod\n")
    web = world.host("web", "--local-access=user:33=shop", variables={"CFGSTORE_LINKS": str(links)}).start()
    add_host(a, web, "--role=shop", "--env=shop/prod")
    shutil.copy(web.build / "cfgstore.so", world.dir)
    (world.dir / "cfgctl").symlink_to(web.build / "cfgctl")
    web.build = world.dir
    with reading(world, web, user=33, cwd="/"):
        for kind, options in (["member"], placement(web)), (["--role=shop", "--env=shop/prod"], ()):
            assert "--env shop/prod --role shop" in web.try_ctl("join", token(a)).stderr
            web.ctl("join", token(a, *kind), *options)
        assert "--env shop/prod" in web.try_ctl("join", token(a), "--name=copy").stderr


def test_the_only_voter_takes_other_ports_and_then_another_role(world, a):
    early, b = token(a, "member"), add_member(a, world.store())
    a.ports = free_port(), free_port()
    with reading(world, a):
        a.ctl("join", early, *placement(a))
        assert f":{a.ports[1]}" in b.ctl("member", "list")
        b.ctl("join", token(b))
    assert voters(a) == [a.name]
    b.ctl("put", "/shop/m", "1")


def test_a_member_without_its_log_joins_again(world, a):
    b = add_member(a, world.store())
    b.kill()
    run("rm", "-rf", "identity", "wal", "snapshot", "checkpoint", "progress", cwd=b.dir)
    assert node(add_member(a, b.start()))["kind"] == "member"
    eventually(lambda: a.ctl("cluster", "status"))


def test_a_member_whose_removal_is_half_done_joins_as_a_new_one(world, a):
    b = add_member(a, world.store())
    key, member_id = (b.dir / "cluster/node.key").read_text(), b.call("maintenance/status")["header"]["member_id"]
    a.ctl("user", "delete", f"host:{b.name}")
    a.ctl("member", "remove", f"{int(member_id):x}")
    eventually(lambda: node(b)["kind"] == "host")
    add_member(a, b).ctl("put", "/shop/n", "2")
    assert (b.dir / "cluster/node.key").read_text() != key


def test_hosts_follow_a_restore_to_another_address(world, a):
    web = add_host(a, world.store(), "--prefix=/shop/")
    scaled = world.host("scaled", variables={TOKEN: token(a)}).start()
    # A restore also reads the newer backups beside its file, and those may know the late host.
    file, new = shutil.copy(a.ctl("backup", "create").strip(), world.dir), world.store()
    late = add_host(a, world.store(), "--prefix=/shop/")
    a.kill()
    new.ctl("backup", "restore", file, master_key(a), "--name=new", *placement(new))
    assert "no rights to keep" in late.try_ctl("join", token(new), "--keep-rights").stderr
    assert late.name in late.ctl("join", token(new, "--prefix=/shop/"))
    with reading(world, web):
        web.ctl("join", token(new), "--keep-rights")
    scaled.variables[TOKEN] = token(new, "--prefix=/shop/")
    scaled.restart()
    new.ctl("put", "/shop/n", "2")
    eventually(lambda: web.php(READ) == scaled.php(READ) == "2")
    scaled.ctl("put", "/shop/n", "3")
    assert roles(new, web) == roles(new, scaled) == ["prefix:/shop/"]


@pytest.mark.parametrize("staging_is", ["up", "down", "restored"])
def test_a_copy_with_the_token_of_another_cluster_serves_nothing(world, a, staging_is):
    web, staging = world.host("web", variables={TOKEN: token(a)}).start(), world.store()
    if staging_is == "restored":
        file = a.ctl("backup", "create").strip()
        a.stop()
        staging.ctl("backup", "restore", file, master_key(a), "--name=staging", *placement(staging))
        a.start()
    else:
        create(staging)
    staging.ctl("put", "/shop/n", "2")
    copy = copy_of(world, web, **{TOKEN: token(staging)})
    assert "another cluster" in web.try_ctl("join", copy.variables[TOKEN]).stderr
    if staging_is == "down":
        staging.stop()
    assert copy.start(wait=False).process.wait(PATIENCE_SECS) == 1
    assert all(f":{it.ports[0]}" in copy.log() for it in (a, staging))
    assert copy.php(READ, "cfgstore.timeout=0.2") == "refused"
    if staging_is == "down":
        staging.start()
    run(copy.build / "cfgctl", "--timeout=0.2", "leave", "--force", env=copy.env())
    copy.start()
    eventually(lambda: copy.php(READ) == "2")
    web.ctl("put", "/shop/n", "3")


@pytest.mark.isolated
def test_a_server_without_a_token_refuses_programs_with_that_of_another_cluster(world, a):
    old, other = token(a), create(world.store())
    a.ctl("cluster", "rotate-ca")
    web, own, foreign = add_host(a, world.store()), token(a), token(other)
    eventually((web.dir / "known-clusters").exists)

    def read(value):
        return run(*web.php_command(READ), env=web.env() | {TOKEN: value}).stdout

    assert [read(it) for it in (old, own, "", foreign)] == ["1", "1", "1", "refused"]
    write = web.build / "cfgctl", "--no-start", "--timeout=60", "put", "/shop/n", "2"
    assert "belongs to another cluster" in run(*write, env=web.env() | {TOKEN: foreign}, check=False).stderr
    doctor = web.build / "cfgctl", "doctor"
    assert "correct that setting" in run(*doctor, env=web.env() | {TOKEN: foreign}, check=False).stdout
    a.stop()
    web.restart()
    assert [read(it) for it in (old, own, foreign)] == ["1", "1", "refused"]
    web.ctl("leave", "--force")
    web.ctl("join", foreign)
    assert read(foreign) == read(own) == "none"


def test_the_first_format_of_known_clusters_is_read(world, a):
    saved = json.loads(Path(__file__).with_name("known-clusters-1.json").read_text())
    web = add_host(a, world.store())
    web.stop()
    (web.dir / "known-clusters").write_text(saved["file"])
    web.start()
    for reason, value in saved["tokens"].items():
        seen = run(*web.php_command(READ), env=web.env() | {TOKEN: value}).stdout
        assert seen == ("refused" if reason == "unknown" else "1"), reason


def test_a_command_overrules_the_token_of_the_environment(world, a):
    web, other = world.host("web", variables={TOKEN: token(a)}).start(), create(world.store())
    assert "would join again" in web.try_ctl("leave").stderr
    web.ctl("join", token(other), "--set-aside")
    assert web.restart().php(READ) == "none"
    web.stop()
    web.variables[TOKEN] = token(a)[:-9]
    assert web.start(wait=False).process.wait(PATIENCE_SECS) == 1 and "cut short" in web.log()


def test_a_host_that_changed_clusters_under_0_3_0_ignores_its_old_token(world, a):
    web, old = add_host(a, world.store()), {TOKEN: token(a)}
    web.ctl("join", token(create(world.store())), "--set-aside")
    for variables in {}, old:
        web.stop()
        (web.dir / "known-clusters").unlink(missing_ok=True)
        for file in web.dir.rglob("node.json"):
            role = json.loads(file.read_text())
            role.pop("environment_token", None)
            file.write_text(json.dumps(role))
        web.variables = variables
        eventually((web.start().dir / "known-clusters").exists)
        assert run(*web.php_command(READ), env=web.env() | old).stdout == "none"
    assert web.restart().php(READ) == "none"


def test_an_old_token_in_the_environment_outlasts_a_rotation_and_an_outage(world, a):
    web = world.host("web", variables={TOKEN: token(a)}).start()
    a.ctl("cluster", "rotate-ca")
    web.restart()
    eventually(lambda: (web.dir / "cluster/ca.crt").read_text() == (a.dir / "cluster/ca.crt").read_text())
    web.stop()
    a.stop()
    # Version 0.3.0 did not record the token.
    file = web.dir / "cluster/node.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"environment_token": ""}))
    assert web.start().php(READ) == "1"


def test_a_copy_cannot_change_or_remove_the_original(world, a):
    web = add_host(a, world.store())
    copy, narrow = copy_of(world, web).start(), token(a, "--prefix=/shop/")
    eventually(lambda: "--name" in a.try_ctl("cluster", "status").stdout)
    for command in ["leave"], ["join", narrow]:
        assert "copy of the other" in copy.try_ctl(*command).stderr
    with reading(world, copy):
        copy.ctl("join", narrow, "--name=copy")
    assert (roles(a, web), roles(a, copy)) == (["cfgstore:all-keys"], ["prefix:/shop/"])


def test_a_copy_with_another_token_in_its_environment_becomes_another_host(world, a):
    web = world.host("web", variables={TOKEN: token(a, "--prefix=/shop/")}).start()
    copy = copy_of(world, web, **{TOKEN: token(a, "--prefix=/blog/")})
    web.stop()
    copy.start()
    eventually(lambda: copy.try_ctl("put", "/blog/n", "1").returncode == 0)
    assert roles(a, web.start()) == ["prefix:/shop/"]


def test_a_member_does_not_restore_a_prefix_of_its_previous_cluster(world, a):
    a.ctl("backup", "create")
    a.ctl("join", token(create(world.store()), "member"), "--set-aside", *placement(a))
    assert "found no backup" in a.try_ctl("backup", "restore", "--prefix=/shop/", "--yes").stderr


def test_machines_leave_and_return(world):
    a, b, c = three_members(world)
    a.ctl("put", "/shop/n", "1")
    a.ctl("backup", "create")
    web = add_host(a, world.store())
    for machine in web, a, b:
        assert "has left" in machine.ctl("leave")
        assert "no cluster" in machine.ctl("leave")
        assert machine.php(READ) == "none"
        # A member that has removed itself can no longer write, so the leader deletes its user a moment later.
        eventually(lambda name=machine.name: f"host:{name}" not in c.ctl("user", "list"))
    assert not list(web.dir.glob("set-aside/*/last.snap"))
    assert "LOST" not in a.restart().ctl("status")
    assert "only member" in c.try_ctl("leave").stderr
    c.ctl("put", "/shop/n", "2", "--wait", "--wait-timeout=60")
    assert add_host(c, a).php(READ) == "2"
    c.stop()
    assert "--force" in a.try_ctl("leave").stderr and a.php(READ) == "2"
    a.stop()
    assert f"cluster remove {a.name}" in run(a.build / "cfgctl", "--timeout=1", "leave", "--force", env=a.env()).stdout
    assert a.php(READ, "cfgstore.timeout=0.2") == "refused"
    a.start().ctl("put", "/own", "1")
