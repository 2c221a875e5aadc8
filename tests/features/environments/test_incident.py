"""Saved copies and overrides: who reads them, what ends them, and the steps of docs/operate/incident.md."""

import functools
import json
import os
import re
import shlex
import signal
import time

import harness
import pytest
from features.environments.keys import PASSWORD, PROD, STAGING, declare, refusal, switch_off
from features.environments.saved import change, copies
from features.environments.unix_users import BLOG, SHOP, Users
from guides.pages import steps
from harness import eventually, run
from harness.fpm import Fpm
from operations.join.joining import add_host, create, placement, shifted_clock, three_members, token

pytestmark = pytest.mark.root
WORKER = """<?php namespace Illuminate\\Queue;
class Worker { function run() { echo getenv("DB_URL"); while (true) { usleep(20_000); } } }
pcntl_async_signals(true); pcntl_signal(SIGTERM, fn () => exit);
(new Worker())->run();"""


@pytest.fixture
def users(world):
    return Users(world)


def linked(users, writer, host):
    users.link(host, PROD, "--unix-user", SHOP)
    change(writer, host, "DB_HOST=db1", "DB_URL=mysql://${DB_HOST}")
    (users.directory(PROD) / "url.php").write_text('<?php echo getenv("DB_URL");')
    return host


@pytest.fixture
def store(users):
    host = declare(users.store(), PROD, STAGING)
    return linked(users, host, host)


@pytest.fixture
def pair(users):
    member = declare(create(users.store()))
    return member, linked(users, member, add_host(member, users.store(), "--env", PROD, "--write-variables"))


def php(users, host, *settings, script="url.php"):
    return run(*users.php_command(SHOP, *settings, users.directory(PROD) / script), env=host.env(), check=False)


def serve(users, host):
    (log := users.world.dir / "php.log").touch()
    log.chmod(0o666)
    settings = f"cfgstore.data_dir={host.dir}", f"error_log={log}"
    pool = Fpm(users.world, *settings, workers=1, config=f"user={SHOP}", env=host.env())
    return lambda: pool.respond(users.directory(PROD) / "url.php")[1]


def test_the_page_for_an_incident(world, users, pair):
    def follow(heading, *options):
        (step,) = (it for it in steps("docs/operate/incident.md") if it.heading == heading)
        commands = [shlex.split(it)[1:] for it in step.commands.splitlines()]
        return [run(harness.BUILD / "cfgctl", *options, *it, env=web.env(), check=False) for it in commands]

    member, web = pair
    member.kill()
    page = serve(users, switch_off(web))
    (script := users.directory(PROD) / "artisan").write_text(WORKER)
    worker = world.spawn(*users.php_command(SHOP, script, "queue:work"), env=web.env())
    eventually(lambda: "mysql://db1" in worker.log())
    assert page() == "mysql://db1" == worker.log() and "saved copy" in (world.dir / "php.log").read_text()
    listing = follow("Is the site affected?", "--no-start", "--timeout=1")[1].stdout
    assert "db1" in listing and PASSWORD not in listing

    assert follow("Change a variable while the store is down")[0].returncode == 0
    assert page() == "mysql://db2"
    eventually(lambda: "mysql://db2" in worker.log())
    harness.Cluster([member, web]).start()
    member.ctl("env", "set", PROD, "DB_URL=pgsql://${DB_HOST}")
    eventually(lambda: page() == "pgsql://db2")
    eventually(lambda: f"stored DB_HOST of {PROD} on {web.name}" in member.try_ctl("cluster", "status").stdout)
    assert "overrides DB_HOST" in web.ctl("env", "explain", users.directory(PROD))
    assert web.ctl("env", "run", PROD, "--", "printenv", "DB_URL") == "pgsql://db2\n"

    stored, removed, _ = follow("Return to normal", "--timeout=60")
    assert f"outranks this on {web.name}" in stored.stderr and (removed.returncode, removed.stderr) == (0, "")
    eventually(lambda: "override" not in member.try_ctl("cluster", "status").stdout)
    web.ctl("env", "set", PROD, "DB_HOST=db3")
    assert page() == "pgsql://db3"


def test_an_override_is_private_and_refuses_mistakes(users, store):
    store.ctl("env", "override", PROD, "DB_HOST=db2", "DB_PASSWORD", stdin="emergency\n")
    assert [users.password(store, it) for it in (SHOP, BLOG)] == ["emergency", None]
    file = store.dir / "overrides/shop+prod"
    before = file.read_text()
    assert "DB_HOST" not in before
    listed = json.loads(store.ctl("env", "override", PROD, "--json"))
    assert listed["overrides"] == {"DB_HOST": "db2", "DB_PASSWORD": None}
    for cause, *arguments in [
        ("did you mean DB_HOST", "DB_HOTS=a"), ("--literal", "DB_PASSWORD="), ("MISSING", "NAME=${MISSING}"),
        ("DB_URL", "DB_HOST=${DB_URL}"), ("nothing was removed", "DB_HOST", "NAME", "--remove", "--force"),
    ]:
        assert cause in refusal(store, "env", "override", PROD, *arguments)
    assert users.ctl(store, SHOP, "env", "override", PROD, "--remove", "--force").returncode == 5
    assert file.read_text() == before
    store.ctl("env", "rotate", PROD)
    assert "another value for DB_HOST" in refusal(store, "env", "override", PROD, "DB_HOST", "--remove")
    store.ctl("env", "override", PROD, "DB_HOST", "--remove", "--force")
    assert (php(users, store).stdout, users.password(store, SHOP)) == ("mysql://db1", "emergency")
    file.write_text("")
    assert "--remove --force" in php(users, store).stdout
    store.ctl("env", "override", PROD, "--remove", "--force")
    assert users.password(store, SHOP) == PASSWORD


def test_an_override_outranks_a_canary_and_no_candidate_is_saved(users, store):
    def sides():
        return [php(users, store, f"-dcfgstore.release={it}").stdout for it in ("off", "canary")]

    store.ctl("env", "set", PROD, "DB_HOST=candidate", "DB_URL=candidate://${DB_HOST}", "--propose", "--comment=Try")
    store.call("releases/start", {"id": 1, "plan": {"steps": ["50%"], "manual": True, "slow_ms": 600_000}})
    eventually(lambda: sides() == ["mysql://db1", "candidate://candidate"])
    store.ctl("env", "override", PROD, "DB_HOST=db2")
    assert sides() == ["mysql://db2", "candidate://db2"]
    # The copies must be written while the canary runs.
    change(store, store, "NAME=Later")
    assert not [it for it in copies(store) if "candidate" in it.read_text()]
    switch_off(store)
    assert sides() == ["mysql://db2"] * 2


def test_the_copy_serves_only_variables_and_only_their_readers(users, store):
    assert {it.name for it in store.dir.glob("saved/*/*")} == {"shop+prod"}
    store.dir.chmod(0o751)
    switch_off(store)
    assert [users.password(store, it) for it in (SHOP, BLOG)] == [PASSWORD, None]
    assert run(*users.become(BLOG), "cat", *copies(store), check=False).stdout == ""
    for setting in "on_stale=throw", "user=anna:secret":
        assert php(users, store, "-dcfgstore.timeout=0.1", f"-dcfgstore.{setting}").returncode
    (users.directory(PROD) / "client.php").write_text('<?php echo cfgstore_get("/shop/prod/env/DB_HOST");')
    assert "Unavailable" in php(users, store, script="client.php").stdout
    for command in ("get", PROD, "DB_PASSWORD"), ("list", PROD, "--reveal"), ("export", PROD):
        assert "--host-copy" in refusal(store, "env", *command, "--timeout=0.1")
        assert PASSWORD in store.ctl("env", *command, "--host-copy")

    for file in copies(store):
        file.write_text(file.read_text().replace("db1", "db9"))
    assert "it is damaged" in php(users, store).stdout
    store.start().stop()
    assert php(users, switch_off(store)).stdout == "mysql://db1"


@pytest.mark.parametrize("end", ["revoke", "remove", "delete", "leave", "unlink", "no user"])
def test_no_copy_or_override_outlives(users, pair, end):
    member, web = pair
    web.ctl("env", "override", PROD, "DB_PASSWORD=emergency")
    eventually(lambda: "override" in member.try_ctl("cluster", "status").stdout)
    host, *command = {
        "revoke": (member, "env", "revoke", PROD, "--host", web.name),
        "remove": (member, "cluster", "remove", web.name),
        "delete": (member, "env", "delete", PROD, "--yes"),
        "leave": (web, "leave"),
        "unlink": (web, "env", "unlink", users.directory(PROD), "--force"),
        "no user": (web, "env", "link", PROD, users.directory(PROD), "--force", "--no-unix-user", SHOP),
    }[end]
    if "--force" in command:
        web.stop()
    said = host.try_ctl(*command).stderr
    assert end not in ("revoke", "remove") or re.search(f"{PROD} .*on {web.name}.* fail", said), said
    if "--force" not in command:
        eventually(lambda: users.password(web, SHOP) is None)
        web.stop()
    assert users.password(switch_off(web), SHOP) is None
    assert len([it for it in copies(web) if '"keys":""' not in it.read_text()]) == (end == "no user")


def test_other_keys_cause_no_write(users, store):
    users.link(store, STAGING)
    before = [it.stat().st_ctime_ns for it in copies(store)]
    store.ctl("put", "/shop/prod/limit", "1")
    store.ctl("env", "set", STAGING, "NAME=Other")
    store.stop()
    assert "Other" in (store.dir / "saved/mirror/shop+staging").read_text()
    assert [it.stat().st_ctime_ns for it in copies(store)] == before


@pytest.mark.parametrize("kind", ["host", "member"])
def test_a_first_join_keeps_the_site_and_its_steps_move_the_environment(world, users, store, kind):
    member, page = create(users.store()), serve(users, store)
    assert page() == "mysql://db1"
    join = "join", token(member, kind), "--name=web", *(placement(store) if kind == "member" else [])
    assert STAGING in refusal(store, *join)
    printed = re.findall(r"^    sudo cfgctl (.*)", store.try_ctl(*join, "--set-aside").stderr, re.MULTILINE)
    assert page() == "mysql://db1" and users.password(switch_off(store).start(), SHOP) == PASSWORD
    for host, command in zip([store, member, member], printed, strict=True):
        host.ctl(*command.split(), cwd=world.dir)
        assert (page(), users.password(store, SHOP)) == ("mysql://db1", PASSWORD)
    member.ctl("env", "set", PROD, "DB_HOST=db2")
    eventually(lambda: page() == php(users, store).stdout == "mysql://db2")


def join_first(users, store):
    """Returns a call for each step that the join prints: export, import and grant."""
    member = create(users.store())
    said = store.try_ctl("join", token(member, "host"), "--name=web", "--set-aside").stderr
    printed = zip([store, member, member], re.findall(r"^    sudo cfgctl (.*)", said, re.MULTILINE), strict=True)
    return [functools.partial(host.ctl, *command.split(), cwd=users.world.dir) for host, command in printed]


def await_ordinary_copies(store):
    eventually(lambda: all('"stands_in":null' in it.read_text() for it in copies(store)))


def test_a_program_may_start_while_its_copy_stops_standing_in(world, users, store):
    def stop_before_copy(*command):
        # A program looks for this folder just before it reads its copy.
        options = f"--trace-path={store.dir}/saved/mirror/.", "--trace=%%stat", "--inject=%%stat:signal=STOP:when=1"
        tracer = world.spawn("strace", "--follow-forks", *options, *command, env=store.env())
        eventually(lambda: "stopped by SIGSTOP" in tracer.log())
        return tracer

    move = join_first(users, store)
    programs = [
        stop_before_copy(*users.php_command(SHOP, users.directory(PROD) / "url.php")),
        stop_before_copy(harness.BUILD / "cfgctl", "env", "get", PROD, "DB_URL", "--host-copy"),
    ]
    for step in move:
        step()
    await_ordinary_copies(store)
    for program in programs:
        os.killpg(program.pid, signal.SIGCONT)
        assert program.wait(harness.PATIENCE_SECS) == 0 and "mysql://db1" in program.log(), program.log()


def test_a_worker_leaves_a_deleted_mirror_once_its_copy_stops_standing_in(users, store):
    export, import_, grant = join_first(users, store)
    export()
    page = serve(users, store)
    assert page() == "mysql://db1"
    switch_off(store)
    import_()
    grant()
    store.start()
    await_ordinary_copies(store)
    # A worker looks at its copy once a second, and by itself it would leave the silent mirror after three.
    end = time.monotonic() + 1.5
    while time.monotonic() < end:
        assert page() == "mysql://db1"


def test_a_first_join_keeps_the_copy_of_a_pool_with_a_setting(users):
    store, member = declare(users.store()), create(users.store())
    settings = f"cfgstore.data_dir={store.dir}", f"cfgstore.environment={PROD}"
    pool, page = Fpm(users.world, *settings, workers=1, env=store.env()), users.directory(PROD) / "index.php"
    eventually(lambda: pool.respond(page)[1] == PASSWORD and copies(store))
    store.ctl("join", token(member, "host"), "--name=web", "--set-aside")
    assert store.restart().ctl("env", "get", PROD, "DB_PASSWORD", "--host-copy").strip() == PASSWORD
    assert pool.respond(page)[1] == PASSWORD


def test_damaged_certificates_are_replaced(world, pair):
    member, web = pair
    (web.dir / "cluster/node.crt").write_text("")
    web.restart().ctl("put", "/shop/prod/limit", "1")
    web.stop()
    (web.dir / "cluster/ca.crt").write_text("")
    run(harness.BUILD / "cfgctl", "--timeout=60", "join", token(member, "host"), "--keep-rights", env=web.env())
    web.ctl("put", "/shop/prod/limit", "2")


def test_a_restore_names_what_it_reverts_and_a_lost_key_is_no_missing_grant(users, store):
    backup = store.ctl("backup", "create").strip()
    change(store, store, "DB_PASSWORD=later")
    said = store.try_ctl("backup", "restore", backup, "--yes").stderr
    assert f"DB_PASSWORD of {PROD}" in said and "DB_HOST" not in said
    store.stop()
    run("rm", "-r", store.dir / "master-keys")
    assert "env unlock" in refusal(store.start(), "env", "link", STAGING, users.directory(STAGING))


def test_a_restore_without_the_server_names_what_it_reverts(store):
    backup = store.ctl("backup", "create").strip()
    change(store, store, "DB_PASSWORD=later")
    store.stop()
    done = run(harness.BUILD / "cfgctl", "--no-start", "backup", "restore", backup, env=store.env(), check=False)
    assert f"DB_PASSWORD of {PROD}" in done.stderr and "DB_HOST" not in done.stderr


def test_reads_and_explanations_name_an_override(users, store):
    store.ctl("env", "override", PROD, "DB_HOST=db2")
    read = store.try_ctl("env", "get", PROD, "DB_HOST")
    assert read.stdout == "db1\n" and "overrides the stored DB_HOST" in read.stderr
    explained = store.ctl("env", "explain", users.directory(PROD), "DB_HOST")
    assert f"override of {PROD}: db2" in explained and "env set" not in explained
    assert "site's .env" in refusal(store, "env", "override", PROD, "DB_PORT=3307")


def test_a_wrong_clock_is_no_dead_member(world):
    first, _, third = three_members(world)
    third.variables |= shifted_clock("-30d")
    third.stop()
    third.start(wait=False)
    for member in first, third:
        eventually(lambda at=member: "its clock differs" in at.try_ctl("cluster", "status").stdout)


@pytest.mark.parametrize("variables, code", [({}, 1), ({"RUNTIME_DIRECTORY": "/run/cfgstored"}, 78)])
def test_only_the_service_learns_of_a_rejection(world, variables, code):
    member = create(world.store())
    member.ctl("token", "revoke", revoked := token(member, "host"))
    host = world.host("web", variables=variables | {"CFGSTORE_JOIN_TOKEN": revoked}).start(wait=False)
    assert host.process.wait(harness.PATIENCE_SECS) == code


def test_a_mistyped_token_leaves_the_copy(users, pair):
    member, web = pair
    switch_off(web)
    variables = web.env(CFGSTORE_JOIN_TOKEN=token(member, "host")[:-5])
    assert run(harness.BUILD / "cfgstored", "--data-dir", web.dir, env=variables, check=False).returncode
    assert users.password(web, SHOP) == PASSWORD


@pytest.mark.parametrize("lost", [["master-keys"], ["wal", "snapshot", "checkpoint", "identity", "progress"]])
def test_the_copy_stands_in_for_what_a_running_store_has_lost(users, store, lost):
    switch_off(store)
    run("rm", "-rf", *lost, cwd=store.dir)
    store.start().ctl("put", "/early", "1")
    eventually(lambda: users.password(store, SHOP) == PASSWORD)
    assert "note" in store.restart().ctl("env", "explain", users.directory(PROD))
    assert users.password(store, SHOP) == PASSWORD


def test_the_advice_after_a_lost_store_keeps_the_saved_secrets(world, users, store):
    run("rm", "-rf", "identity", "wal", "snapshot", "checkpoint", "progress", cwd=switch_off(store).dir)
    store.start()
    advice = r"`(?:sudo )?cfgctl (env \S+ [^`]*last.env)`"
    commands = eventually(lambda: re.findall(advice, store.try_ctl("cluster", "status").stdout))
    (world.dir / ".env").write_text("DB_HOST=db1\n")
    eventually(lambda: "lacks its DB_PASSWORD" in store.try_ctl("env", "import", PROD, world.dir, "--dry-run").stderr)
    for command in commands:
        store.ctl(*command.split(), cwd=world.dir)
    assert store.ctl("env", "get", PROD, "DB_PASSWORD").strip() == users.password(store, SHOP) == PASSWORD


def test_an_override_outlasts_the_restore_of_older_keys(users, store):
    backup = store.ctl("backup", "create").strip()
    store.ctl("env", "rotate", PROD)
    store.ctl("env", "override", PROD, "DB_PASSWORD=emergency")
    store.ctl("backup", "restore", backup, "--yes")
    eventually(lambda: users.password(store, SHOP) == "emergency")


def test_the_copy_outranks_a_mirror_that_is_older_or_lacks_its_keys(users, pair):
    member, web = pair
    page = serve(users, web)
    assert page() == "mysql://db1"
    change(member, switch_off(web).start(), "DB_HOST=db2")
    web.stop()
    member.kill()
    switch_off(web)
    eventually(lambda: page() == "mysql://db2")
    (web.dir / "last.keys").write_text("")
    assert users.password(web.start(), SHOP) == PASSWORD


def test_an_override_stays_until_its_host_has_the_stored_values(users, pair):
    member, web = pair
    web.ctl("env", "override", PROD, "DB_HOST=db2")
    web.stop()
    member.ctl("env", "set", PROD, "DB_HOST=db2")
    member.pause()
    removal = "env", "override", PROD, "--remove"
    kept = run(harness.BUILD / "cfgctl", "--timeout=1", *removal, env=web.start().env(), check=False)
    assert kept.returncode and "is not current" in kept.stderr and php(users, web).stdout == "mysql://db2"
    web.ctl(*removal, "--force")
    assert php(users, web).stdout == "mysql://db1"
    # Without an override, there is nothing to compare.
    web.ctl(*removal)

    member.resume()
    web.ctl("env", "override", PROD, "DB_HOST=db3")
    assert "the store has another value for DB_HOST" in refusal(web, *removal)
    web.ctl("env", "override", PROD, "DB_HOST=db2")
    web.ctl(*removal, "--when-current")
    assert php(users, web).stdout == "mysql://db2" and not (web.dir / "overrides/shop+prod").exists()


def test_the_copy_serves_while_the_mirror_is_being_wiped(users, store):
    store.stop()
    for link in store.dir.glob("mirror*"):
        (link / "keys").unlink()
    assert users.password(store, SHOP) == PASSWORD


def test_no_worker_returns_to_the_copy_once_another_has_had_newer_values(users, pair):
    member, web = pair
    pages = [serve(users, switch_off(web)) for _ in range(3)]
    member.ctl("env", "set", PROD, "DB_HOST=db2")
    assert [page() for page in pages] == ["mysql://db1"] * 3

    web.start(wait=False)
    eventually(lambda: any(page() == "mysql://db2" for page in pages), pause=0)
    assert [page() for page in pages] == ["mysql://db2"] * 3


def test_a_start_opens_the_folders_that_a_crash_has_left_closed(users, store):
    switch_off(store)
    for folder in store.dir / "saved", *store.dir.glob("saved/*"):
        folder.chmod(0o700)
    change(store.start(), store, "NAME=Later")
    switch_off(store)
    assert users.password(store, SHOP) == PASSWORD


def test_a_host_names_the_lost_quorum(world, users):
    members = three_members(world)
    web = add_host(members[0], users.store())
    for member in members[1:]:
        member.kill()
    command = harness.BUILD / "cfgctl", "--timeout=2", "cluster", "status"
    eventually(lambda: "has lost its quorum" in run(*command, env=web.env(), check=False).stdout)
