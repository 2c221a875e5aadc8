"""What `link --unix-user` gives and takes, beside the group, access rules, restarts and outages."""

import subprocess

import pytest
from features.environments.keys import PASSWORD, PROD, STAGING, declare, decrypt, envelope, refusal, switch_off
from features.environments.unix_users import BLOG, DEPLOY, SHOP, Users
from harness import eventually, run
from operations.join.joining import add_host, create

pytestmark = pytest.mark.root
# It evaluates each line, with one client and one lock for its whole life.
WORKER = """$client = new Cfgstore\\Client(); $lock = $client->lock("/shop/prod/job");
while ($line = fgets(STDIN)) {
    try { $client->refresh(); echo json_encode(eval("return $line;")), "\n"; }
    catch (Cfgstore\\Exception\\AccessDeniedException) { echo "denied\n"; }
}"""


@pytest.fixture
def users(world):
    return Users(world)


@pytest.fixture
def store(users):
    return declare(users.store(), PROD, STAGING)


@pytest.fixture(params=["single host", "application host"])
def host(request, users, store):
    if request.param == "single host":
        return store
    rights = "--prefix=/shop/", "--env", PROD, "--env", STAGING, "--write-variables"
    return add_host(create(store), users.store(), *rights)


def test_a_user_has_its_environment_and_nothing_else(users, store, host):
    users.link(host, PROD, "--unix-user", SHOP, "--unix-writer", DEPLOY)
    users.link(host, STAGING, "--unix-user", BLOG)
    assert [users.password(host, it) for it in (SHOP, DEPLOY, BLOG, "bin")] == [PASSWORD, PASSWORD, None, None]
    assert [decrypt(host, envelope(store), uid) for uid in (33, 65534)] == [PASSWORD, ""]
    declare(store, f"{PROD}/eu")
    for user, command, code in [
        (SHOP, "put /shop/prod/limit 1 --ttl 60", 0),
        (DEPLOY, "del /shop/prod/limit", 0),
        (SHOP, "put /shop/prod.state/maintenance 1", 0),
        (SHOP, "put /shop/staging.state/maintenance 1", 5),
        (SHOP, "env run shop/prod -- true", 0),
        (DEPLOY, "env set shop/prod NAME=Deployed", 0),
        (SHOP, "env set shop/prod NAME=Defaced", 5),
        (SHOP, 'put /shop/prod/env/NAME "Defaced"', 5),
        (DEPLOY, "get /shop/prod/eu/env/NAME", 5),
        (DEPLOY, "get /shop/staging/env/NAME", 5),
        (DEPLOY, "put /shop/limit 1", 5),
    ]:
        assert users.ctl(host, user, *command.split()).returncode == code, (user, command)
    assert f"--unix-writer {SHOP}" in users.ctl(host, SHOP, "env", "set", PROD, "NAME=Defaced").stderr
    assert DEPLOY in store.ctl("history", "/shop/prod/env/NAME")


def test_doctor_leaves_a_neighbours_link_to_root(users, store):
    users.link(store, PROD, "--unix-user", SHOP)
    users.link(store, STAGING, "--unix-user", BLOG)
    said = users.ctl(store, SHOP, "doctor").stdout
    assert f"{users.directory(STAGING)} is for other users" in said and f"{users.directory(STAGING)}:" not in said


def test_running_programs_follow_the_links_of_their_user(world, users, store, host):
    def ask(code):
        print(code, file=worker.stdin, flush=True)
        return worker.stdout.readline().strip()

    users.link(host, PROD, "--unix-user", SHOP)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    worker = world.spawn(*users.php_command(SHOP, "-r", WORKER), env=host.env(), **pipes)
    calls = '(bool) $client->put("/shop/staging/limit", 7)', '$client->get("/shop/staging/limit")', "$lock->isHeld()"
    assert list(map(ask, calls)) == ["denied", "denied", "true"]
    for environment in PROD, STAGING:
        users.link(host, environment, "--unix-user=33")
    assert list(map(ask, calls)) == ["true", "7", "true"]

    own, other = (world.spawn(*users.ctl_command(host, SHOP, "watch", f"/{it}/a")) for it in (PROD, STAGING))
    for watch, environment in (own, PROD), (other, STAGING):
        eventually(lambda at=watch, it=environment: store.ctl("put", f"/{it}/a", '"early"') and "early" in at.log())
    host.ctl("env", "unlink", users.directory(STAGING), "--force")
    for environment in STAGING, PROD:
        store.ctl("put", f"/{environment}/a", '"late"')
    assert list(map(ask, calls)) == ["denied", "denied", "true"]
    eventually(lambda: "late" in own.log() and other.poll() is not None)
    assert '"late"' not in other.log() and decrypt(host, envelope(store, STAGING), 33) == ""

    host.restart()
    assert ask("$lock->isHeld()") == "true"
    users.link(host, PROD, "--no-unix-user", SHOP)
    assert [ask('$client->put("/shop/prod/a", 1)'), ask('$client->get("/shop/prod/a")')] == ["denied"] * 2
    assert not list(host.dir.glob("mirror-of-*"))


def test_an_application_host_gives_no_more_than_it_has_and_needs_no_cluster(users, store):
    web = add_host(create(store), users.store(), "--prefix=/shop/prod/flags/")
    assert "env grant" in refusal(web, "env", "link", PROD, users.directory(PROD), "--unix-user", SHOP)
    store.ctl("env", "grant", PROD, "--host", web.name)
    eventually(lambda: users.link(web, PROD, "--unix-writer", SHOP, "--unix-user", BLOG))
    assert users.ctl(web, SHOP, "env", "set", PROD, "NAME=Other").returncode == 5
    web.stop()
    store.kill()
    switch_off(web).start()
    assert users.password(web, SHOP) == PASSWORD
    users.link(web, PROD, "--no-unix-user", BLOG)
    assert [users.password(web, it) for it in (SHOP, BLOG)] == [PASSWORD, None]
    store.start().ctl("env", "revoke", PROD, "--host", web.name)
    eventually(lambda: users.password(web, SHOP) is None)


def test_the_users_outlast_a_cluster_a_restore_and_a_repeated_link(users, store):
    backup = store.ctl("backup", "create").strip()
    users.link(store, PROD, "--unix-user", SHOP)
    assert SHOP in users.link(store, PROD)
    for step in lambda: store.ctl("backup", "restore", backup, "--yes"), lambda: create(store):
        step()
        assert [users.password(store, SHOP, it) for it in (PROD, STAGING)] == [PASSWORD, None]
        assert users.ctl(store, SHOP, "put", "/shop/prod/limit", "1").returncode == 0
    store.ctl("env", "revoke", PROD)
    assert users.password(store, SHOP) is None


def test_the_group_and_rules_lose_nothing(users, store):
    store.dir.chmod(0o750)
    users.link(store, PROD, "--unix-user", SHOP)
    for user in SHOP, BLOG:
        assert users.password(store, user, STAGING, groups="root") == PASSWORD
        assert users.ctl(store, user, "put", "/other", "1", groups="root").returncode == 0
    assert users.password(store, SHOP, STAGING) is None
    store.enable_auth({"common": {"/other": "readwrite"}})
    eventually(lambda: [users.password(store, it, groups="root") for it in (SHOP, BLOG)] == [PASSWORD, None])
    assert users.ctl(store, SHOP, "put", "/shop/prod/limit", "1", groups="root").returncode == 0

    (store.dir / "local-access").write_text(f"user:{BLOG}=common")
    users.link(store.restart(), STAGING, "--unix-user", BLOG)
    assert users.password(store, SHOP) == users.password(store, BLOG, STAGING) == PASSWORD
    users.link(store, STAGING, "--no-unix-user", BLOG)
    assert users.password(store, BLOG, STAGING) is None
    assert users.ctl(store, BLOG, "put", "/other", "2").returncode == 0


def test_a_worker_in_an_unknown_directory_does_not_count_for_the_current_one(world, users, store):
    store.dir.chmod(0o750)
    users.link(store, PROD)
    for environment in PROD, STAGING:
        (users.directory(environment) / "artisan").write_text("<?php echo 'ready'; sleep(3600);")
    worker = world.spawn("php", "-n", "artisan", "queue:work", cwd=users.directory(STAGING))
    eventually(lambda: "ready" in worker.log())

    status = users.ctl_command(store, SHOP, "env", "status", PROD, groups="root")
    done = run(*status, env=store.env(), cwd=users.directory(PROD), check=False)
    assert done.stdout and "artisan" not in done.stdout


def test_a_refused_link_changes_nothing_and_no_list_prevents_a_start(users, store):
    users.link(store, PROD, "--unix-user", SHOP)
    files = store.dir / "site-users", store.dir.with_suffix(".links")
    before = [it.read_text() for it in files]
    for cause, *options in [
        ("does not exist", "--unix-user=no-such-user"),
        ("at most 100", *(f"--unix-user={7000 + it}" for it in range(100))),
        ("no running php-fpm", "--unix-user", BLOG, "--pool=no-such-pool"),
    ]:
        assert cause in refusal(store, "env", "link", STAGING, users.directory(STAGING), *options)
        assert [it.read_text() for it in files] == before
    assert users.password(store, BLOG, STAGING) is None

    store.stop()
    files[0].write_bytes(f"{before[0]}65534 deleted {PROD} read\r\n7 gone no/such read\n".encode() + b"\xff\0 damage")
    assert users.password(store.start(), SHOP) == PASSWORD
    eventually(lambda: f"unix user {BLOG}" in store.ctl("env", "access", PROD))
    assert "no longer belongs to the user deleted" in store.try_ctl("doctor").stdout
    users.link(store, STAGING, "--unix-user", BLOG)
    assert [users.password(store, BLOG, it) for it in (PROD, STAGING)] == [None, PASSWORD]


@pytest.mark.parametrize("is_member", [True, False])
def test_a_writer_imports_secrets_in_a_cluster_while_its_host_has_the_keys(users, store, is_member):
    rights = "--env", PROD, "--env", STAGING, "--write-variables"
    host = create(store) if is_member else add_host(create(store), users.store(), *rights)
    users.link(host, PROD, "--unix-writer", DEPLOY)
    for token in "first", "second":
        (users.directory(PROD) / ".env").write_text(f"API_TOKEN={token}")
        users.ctl(host, DEPLOY, "env", "import", PROD, users.directory(PROD))
        assert users.ctl(host, DEPLOY, "env", "get", PROD, "API_TOKEN").stdout == f"{token}\n"
    assert users.ctl(host, DEPLOY, "env", "get", STAGING, "DB_PASSWORD").returncode
    store.ctl("env", "revoke", PROD, *([] if is_member else ["--host", host.name]))
    assert users.ctl(host, DEPLOY, "env", "get", PROD, "API_TOKEN").returncode == 5


@pytest.mark.parametrize("command", [["unlink", "--force"], ["link", PROD, "--no-unix-user", SHOP]])
def test_a_user_that_only_the_list_names_can_be_removed(users, store, command):
    users.link(store, PROD, "--unix-user", SHOP)
    store.dir.with_suffix(".links").write_text(f"{users.directory(PROD)} = {PROD}")
    store.ctl("env", *command, users.directory(PROD))
    assert users.password(store, SHOP) is None


def test_a_repeated_link_waits_for_the_list_that_the_first_one_wrote(users, store):
    users.link(store, PROD, "--unix-user", SHOP)
    listed = store.dir / "site-users"
    listed.write_text(f"{listed.read_text()}65534 {BLOG} {STAGING} read\n")
    users.link(store, STAGING, "--unix-user", BLOG)
    assert users.password(store, BLOG, STAGING) == PASSWORD


def test_a_forced_link_waits_for_its_users_and_names_those_that_it_removes(users, store):
    def link(environment, site, *options):
        return store.try_ctl("env", "link", environment, users.directory(site), "--force", *options).stderr

    assert link(PROD, PROD, "--unix-user", SHOP) == link(PROD, "copy", "--unix-user", SHOP) == ""
    assert users.password(store, SHOP) == PASSWORD
    assert "had no unix user wwwdata" in link(PROD, PROD, "--no-unix-user=wwwdata")
    assert "keeps its access through" in link(PROD, "copy", "--no-unix-user", SHOP)
    said = link(STAGING, PROD, "--unix-user", BLOG)
    assert f"{SHOP} has lost its access to {PROD}" in said and "key was rotated" in said
    store.stop()
    assert "once cfgstored starts" in link(STAGING, PROD, "--no-unix-user", BLOG)
