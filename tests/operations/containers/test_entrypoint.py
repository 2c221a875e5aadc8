"""`cfgctl entrypoint` as the first process of a container."""

import json
import os
import pty
import signal

import pytest
from harness import eventually, fpm, run
from operations.join.joining import create, token

from operations.containers.containers import APP, ENTRYPOINT, PHP, WWW_DATA, Container, app_file, folder, php_fpm

pytestmark = pytest.mark.root
TOKEN, NAME, TIMEOUT = "CFGSTORE_JOIN_TOKEN", "CFGSTORE_ENVIRONMENT", "CFGSTORE_START_TIMEOUT"
IDLE = "sh", "-c", "echo started; exec sleep infinity"
SHOW = "echo cfgstore_get('/shop/n', 'none'), ' ', getenv('DB_PASSWORD');"
READ = *PHP, "-r", SHOW
HOLD = "$lock = (new Cfgstore\\Client)->lock('/shop/job', ttl: 3600); echo 'held';"


def shop(world):
    member = create(world.store())
    member.ctl("put", "/shop/n", "7")
    member.ctl("env", "create", "shop/prod")
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=swordfish", "TITLE=Shop")
    member.settings = {TOKEN: new_token(member, "--env=shop/prod"), NAME: "shop/prod"}
    return member


def new_token(member, *options):
    return token(member, "host", "--reusable", "--ttl=365d", "--prefix=/shop/", *options)


@pytest.fixture(scope="module")
def member(shared_world):
    return shop(shared_world)


def start(world, *command, env=None, **options):
    return Container(world, *ENTRYPOINT, *command, env={TIMEOUT: "100"} | (env or {}), **options)


def job(world, *command, code=0, **options):
    container = start(world, *command, **options)
    assert container.wait() == code, container.log()
    return container.log()


def agent_of(container):
    return container.exec("pidof", "cfgstored", user=0).strip()


@pytest.mark.parametrize("user", [0, 1234])
@pytest.mark.parametrize("volume", [None, (0o1777, 0), (0o777, 0), (0o700, WWW_DATA)])
def test_a_token_and_a_name_suffice(world, member, user, volume):
    output = job(world, *READ, env=member.settings, user=user, volume=volume and folder(world, *volume))
    *warnings, result = output.splitlines()
    assert result == "7 swordfish"
    assert ["no copy is kept" in line for line in warnings] == [True] * bool(user and volume and volume[1])


def test_all_processes_follow_one_store(world, member):
    member.ctl("env", "set", "shop/prod", "SALE=1", "OLD=1")
    port, command = php_fpm(world)
    with open(world.dir / f"app/{port}.conf", "a") as settings:
        settings.write("env[COPY] = ${TITLE}\n")
    page = app_file(world, "index.php", "<?php echo json_encode(getenv() + $_SERVER);")
    env = member.settings | {"CFGSTORE_DATA_DIR": "/var/lib/cfgstore"}
    web = start(world, *command, env=env, volume=folder(world))
    assert json.loads(eventually(lambda: fpm.receive(fpm.send(port, page))[1]))["SALE"] == "1"
    for user in 0, WWW_DATA, 1234:
        assert web.exec(*READ, user=user) == web.exec(*READ, user=user, env={}) == "7 swordfish"
        assert web.exec(*PHP, "-r", HOLD, user=user, env={}) == "held"
        assert web.exec("cfgctl", "get", "/shop/n", user=user) == "7\n"
    member.ctl("env", "unset", "shop/prod", "OLD")
    member.ctl("env", "set", "shop/prod", "SALE=2", "--wait", "--wait-timeout=100")
    seen = json.loads(fpm.receive(fpm.send(port, page))[1])
    assert (seen["SALE"], seen["COPY"]) == ("2", "Shop") and not {"OLD", TOKEN} & seen.keys()
    assert "cfg1_" not in web.exec("sh", "-c", "cat /proc/[0-9]*/environ /proc/[0-9]*/cmdline", env={}, check=False)
    assert f"master process ({APP}/{port}.conf)" in web.exec("sh", "-c", "cat /proc/[0-9]*/cmdline")
    assert agent_of(web).isdigit()
    assert web.stop(signal.SIGQUIT) == 0


def test_other_programs_get_the_variables_and_tests_do_not(world, member):
    test = app_file(world, "phpunit", "<?php var_export(getenv('DB_PASSWORD'));")
    script = f'echo "$TITLE $DB_PASSWORD"; {" ".join(PHP)} {test}'
    output = job(world, "sh", "-c", script, env=member.settings | {"TITLE": "Own"})
    assert "own TITLE differs" in output and output.endswith("Own swordfish\nfalse")


def test_a_container_without_the_entrypoint_has_its_environment_and_leaves_a_usable_volume(world):
    member, volume = shop(world), folder(world)
    command = *PHP, "-dcfgstore.timeout=100", "-r", f"{SHOW} sleep(3600);"
    skipped = Container(world, *command, env=member.settings, volume=volume)
    skipped.until("7 swordfish")
    eventually((volume / "last.snap").exists)
    skipped.stop(signal.SIGKILL)
    member.stop()
    assert job(world, *READ, env=member.settings, volume=volume).endswith("7 swordfish")


def test_signals_orphans_and_exit_codes(world, member):
    script = 'trap "echo reloaded" USR2; trap "exit 42" WINCH; (true &); echo started; while :; do sleep 9 & wait; done'
    container = start(world, "sh", "-c", script, env=member.settings).until("started")
    os.kill(container.pid, signal.SIGUSR2)
    container.until("reloaded")
    eventually(lambda: "zombie" not in container.exec("sh", "-c", "cat /proc/[0-9]*/status"))
    assert "already has an entrypoint" in container.exec(*ENTRYPOINT, "true", check=False)
    assert container.stop(signal.SIGWINCH) == 42
    apaches = member.settings | {"APACHE_CONFDIR": "/etc/apache2"}
    worker = start(world, "sh", "-c", script.replace("WINCH", "TERM"), env=apaches).until("started")
    assert worker.stop(signal.SIGWINCH) == 42
    for handled in "WINCH", "TERM":
        watch = "cfgctl", "env", "run", "shop/prod", "--watch", "--", "sh", "-c", script.replace("WINCH", handled)
        assert start(world, *watch, env=apaches).until("started").stop(signal.SIGWINCH) == 42
    job(world, "sh", "-c", "kill -KILL $$", env=member.settings, code=137)
    assert "cannot run missing" in job(world, "missing", env=member.settings, code=127)
    assert job(world, "echo", "--json", "--env", "-h", "--", env=member.settings).endswith("--json --env -h --\n")


def test_sigwinch_stops_a_script_that_runs_apache_in_any_image(world, member):
    script = 'trap "exit 42" TERM; (exec -a /usr/sbin/apache2 sh -c "echo started; sleep 3600; true") & wait'
    container = start(world, "bash", "-c", script, env=member.settings).until("started")
    assert container.stop(signal.SIGWINCH) == 42


def test_the_application_has_the_terminal(world, member):
    outer, inner = (world.enter_context(open(end, "r+b", 0)) for end in pty.openpty())
    script = 'trap "cfgctl get /shop/n; exit 5" INT; read line; echo "got $line"; while :; do sleep 0.1; done'
    container = Container(world, "setsid", "--ctty", *ENTRYPOINT, "sh", "-c", script, env=member.settings, stdin=inner)
    outer.write(b"this\n")
    container.until("got this")
    outer.write(b"\x03")
    assert container.wait() == 5 and container.log().endswith("got this\n7\n")


def test_the_end_releases_the_locks_of_all_processes(world, member):
    holder = app_file(world, "hold.php", f"<?php {HOLD} sleep(3600);")
    for script in f"exec {' '.join(PHP)} {holder}", f"(setsid {' '.join(PHP)} {holder} &); exec sleep infinity":
        assert start(world, "sh", "-c", script, env=member.settings).until("held").stop() == 143
        member.ctl("lock", "/shop/job", "--wait=0", "--", "true")
    member.ctl("put", "/shop/other", "1", "--wait", "--wait-timeout=100")


def test_a_crashed_agent_is_restarted(world):
    member = shop(world)
    container = start(world, *IDLE, env=member.settings, user=1234).until("started")
    for value in "89":
        container.exec("sh", "-c", f"kill -KILL {agent_of(container)}")
        assert container.exec(*READ).endswith("swordfish")
        container.exec("cfgctl", "--timeout=100", "get", "/shop/n")
        member.ctl("put", "/shop/n", value)
        eventually(lambda value=value: container.exec(*READ, user=0) == f"{value} swordfish")
    assert container.stop() == 143


def test_a_bad_token_or_name_stops_the_container(world, member):
    used = token(member, "host")
    job(world, "true", env={TOKEN: used})
    cases = [
        ({TOKEN: ""}, "is empty"),
        ({TOKEN: member.settings[TOKEN][:-3]}, "cut short"),
        ({TOKEN: used}, "cannot join"),
        ({TOKEN: token(member, "member")}, "not a token for hosts"),
        ({TOKEN: new_token(member)}, "created with --env"),
        ({NAME: "shop/prd"}, "shop/prd does not exist"),
        ({NAME: "blog/prod"}, "no permission to read /blog/prod/"),
        ({NAME: ""}, "is empty"),
        ({NAME: used}, "has a token"),
        ({NAME: "shop/prod norestart"}, "unknown option"),
        ({"APP_ENV": "staging"}, "would get no variables"),
        ({"CFGSTORE_ENDPOINTS": "http://127.0.0.1:1"}, "both set"),
    ]
    for container, cause in [(start(world, "echo", "RAN", env=member.settings | env), cause) for env, cause in cases]:
        assert container.wait() != 0 and cause in container.log()
        assert "RAN" not in container.log() and "cfg1_" not in container.log()


def test_containers_that_share_a_volume_or_a_pod_stay_apart(world, member):
    staging, shared = shop(world), {"volume": folder(world), "shm": folder(world)}
    staging.ctl("put", "/shop/n", "8")
    every = [start(world, *IDLE, env=it.settings, user=1234, **shared) for it in (member, member, staging)]
    assert [it.until("started").exec(*READ, env={})[0] for it in every] == ["7", "7", "8"]
    assert "swordfish" not in every[0].exec(*READ, user=WWW_DATA, check=False)
    assert [it.stop() for it in every[:2]] == [143, 143]
    every[2].stop(signal.SIGKILL)
    assert job(world, *READ, env=staging.settings, user=1234, **shared).endswith("8 swordfish")
    assert [len(list(it.iterdir())) for it in shared.values()] == [3, 0]
    assert f"{TOKEN} is not set" in job(world, *READ, code=2, **shared)


def test_a_group_limits_the_users(world, member):
    container = start(world, "--group=www-data", *IDLE, env=member.settings).until("started")
    assert container.exec(*READ, user=WWW_DATA) == "7 swordfish"
    assert "swordfish" not in container.exec(*READ, user=1234, check=False)
    assert container.stop() == 143


def test_a_volume_gets_no_saved_copy_and_no_override(world, member):
    volume = folder(world)
    container = start(world, *IDLE, env=member.settings, volume=volume).until("started")
    assert "container" in container.exec("cfgctl", "env", "override", "shop/prod", "DB_PASSWORD=other", check=False)
    assert container.exec(*READ) == "7 swordfish"
    # A server saves its copies at the latest when it stops.
    container.stop()
    names = {it.name for it in volume.rglob("*")}
    assert "last.snap" in names and not names & {"saved", "overrides"}


def test_a_start_during_an_outage(world):
    member, volume = shop(world), folder(world)
    job(world, "cfgctl", "mirror", "save", f"{APP}/seed", env=member.settings, volume=volume)
    used = token(member, "host")
    job(world, "true", env={TOKEN: used})
    member.ctl("put", "/shop/n", "8")
    member.stop()
    seeded = {TOKEN: member.settings[TOKEN], "CFGSTORE_SEED": f"{APP}/seed"}
    plain, refused = (start(world, *IDLE, env=env) for env in (seeded, seeded | {TOKEN: used}))
    waiting, secret = (start(world, *IDLE, env=member.settings | more) for more in ({}, seeded))
    assert job(world, *READ, env=member.settings, volume=volume).endswith("7 swordfish")
    assert "has no copy" in job(world, *READ, env=member.settings | {TIMEOUT: "0.1"}, code=3)
    assert waiting.until("cannot reach").stop(signal.SIGQUIT) == 131
    assert "started\n" not in secret.until("a seed has no keys").log()
    assert plain.until("started\n").exec(*READ) == refused.until("started\n").exec(*READ) == "7 "
    member.start()
    eventually(lambda: plain.exec(*READ) == "8 ")
    assert secret.until("started\n").exec(*READ) == "8 swordfish"
    assert "start cfgstored" not in plain.log()
    assert refused.wait() == 3 and "cannot join with" in refused.log()


def test_php_and_cfgctl_both_follow_the_endpoints(world):
    cluster = world.cluster(1)
    cluster[0].ctl("put", "/shop/n", "3")
    login = {"CFGSTORE_ENDPOINTS": cluster.endpoints, "CFGSTORE_USER": "shop", "CFGSTORE_PASSWORD": "unchecked"}
    container = start(world, *IDLE, env=login).until("started")
    for env in None, {}:
        assert container.exec(*READ, env=env) + container.exec("cfgctl", "get", "/shop/n", env=env) == "3 3\n"


@pytest.mark.parametrize(("mode", "user", "reader"), [(0o1777, 0, 1234), (0o755, 0, WWW_DATA), (0o1777, 1234, 0)])
def test_containers_share_a_standalone_store(world, mode, user, reader):
    options = {"volume": folder(world, mode), "user": user}
    first = start(world, *IDLE, **options).until("started")
    assert "private" in first.log()
    first.exec("sh", "-ec", "cfgctl env create shop/dev; cfgctl env set shop/dev DB_PASSWORD=local")
    second = start(world, *IDLE, env={NAME: "shop/dev"}, **options).until("started")
    second.exec("cfgctl", "put", "/shop/n", "1")
    assert (first.exec(*READ, user=reader), second.exec(*READ, user=reader)) == ("1 ", "1 local")
    first.stop()
    second.exec("cfgctl", "--timeout=100", "put", "/shop/n", "2")
    second.stop()
    assert start(world, *IDLE, env={NAME: "shop/dev"}, **options).until("started").exec(*READ, user=reader) == "2 local"


@pytest.mark.parametrize("is_standalone", [False, True])
def test_a_long_job_keeps_its_lock_through_a_crash_of_the_agent(world, is_standalone):
    options = {"env": {} if is_standalone else shop(world).settings, "volume": folder(world), "user": WWW_DATA}
    work = f"""{HOLD} while (!file_exists('go')) usleep(10_000);
        (new Cfgstore\\Client)->put('/shop/n', 1); echo $lock->isHeld() ? 'kept' : 'lost', '!'; sleep(3600);"""
    holder = start(world, *PHP, "-dcfgstore.timeout=100", "-r", work, **options).until("held")

    def crash():
        eventually(lambda: "token" in next(options["volume"].rglob("held-locks")).read_text())
        holder.exec("sh", "-c", f"kill -KILL {agent_of(holder)}")
        eventually(lambda: "locks_held 1" in holder.exec("cfgctl", "metrics"))

    crash()
    app_file(world, "go", "")
    assert "kept" in holder.until("!").log()
    crash()
    holder.stop()
    job(world, "cfgctl", "lock", "/shop/job", "--wait=0", "--", "true", **options)


def test_a_removed_container_does_not_spoil_its_volume(world):
    member, volume = shop(world), folder(world)
    job(world, "true", env=member.settings, volume=volume)
    member.ctl("cluster", "remove", json.loads(next(volume.glob("*/cluster/node.json")).read_text())["name"])
    member.ctl("put", "/shop/n", "8")
    eventually(lambda: job(world, *READ, env=member.settings, volume=volume).endswith("8 swordfish"))
    node = json.loads(next(volume.glob("*/cluster/node.json")).read_text())
    assert "keep their access" in member.try_ctl("token", "revoke", node["environment_token"]).stderr
    member.ctl("cluster", "remove", node["name"])
    assert "not know the token" in start(world, *IDLE, env=member.settings, volume=volume).until("token create").log()


def test_a_full_volume_stops_no_container(world, member):
    script = 'mount -t tmpfs -o size=4k full /var/lib/cfgstore && exec "$@"'
    container = Container(world, "sh", "-c", script, "-", *ENTRYPOINT, *READ, env=member.settings)
    assert "No space" in container.until("7 swordfish").log()


def test_no_process_silently_gets_another_store_or_environment(world, member):
    dropped = "setpriv --reuid=33 --regid=33 --clear-groups"
    container = Container(world, "sh", "-c", f'{dropped} "$@"; exit', "-", *ENTRYPOINT, *IDLE, env=member.settings)
    assert "runs as user 33" in container.until("started").exec(*READ, env={}, check=False)
    for env, cause in ({NAME: "shop/staging"}, "does not exist"), ({"CFGSTORE_CONFIG": "/other"}, "file /other"):
        assert cause in container.exec(*READ, user=WWW_DATA, env=env, check=False)


def test_every_container_gets_the_newest_copy_of_its_volume(world):
    member = shop(world)
    options = {"env": member.settings, "volume": folder(world)}
    old, new = (start(world, *IDLE, **options).until("started") for _ in range(2))
    old.stop()
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=rotated", "--wait", "--wait-timeout=100")
    new.stop()
    member.stop()
    every = [start(world, *IDLE, **options) for _ in range(3)]
    assert {it.until("started\n").exec(*READ) for it in every} == {"7 rotated"}
    member.start().ctl("put", "/shop/n", "8")
    eventually(lambda: {it.exec(*READ) for it in every} == {"8 rotated"})


def test_env_run_replaces_the_variables_of_the_container(world, member):
    member.ctl("env", "create", "shop/other")
    member.ctl("env", "set", "shop/other", "TITLE=Shop")
    assert job(world, "cfgctl", "env", "run", "shop/prod", "--", *READ, env=member.settings) == "7 swordfish"
    show = "sh", "-c", 'echo "$TITLE,$DB_PASSWORD,$OWN"'
    output = job(world, "cfgctl", "env", "run", "shop/other", "--", *show, env=member.settings | {"OWN": "1"})
    assert output == "Shop,,1\n"


def test_a_data_directory_in_php_ini_starts_no_private_store(world, member):
    own = "/var/lib/cfgstore/php"
    read, env = (*PHP, f"-dcfgstore.data_dir={own}", "-r", SHOW), {TOKEN: member.settings[TOKEN]}
    output = job(world, *read, env=env, volume=folder(world), code=255)
    assert f"its own data directory {own}" in output and f"{NAME} is not set" in output
    assert job(world, *read, env=env | {"CFGSTORE_DATA_DIR": own}, volume=folder(world)).endswith("7 ")


def test_a_stored_app_env_that_hides_the_dotenv_file_gets_a_warning(world, member):
    member.ctl("env", "create", "shop/live")
    member.ctl("env", "set", "shop/live", "APP_ENV=production")
    for name, text in {"artisan": "", ".env": "CACHE_PREFIX=shop\n", ".env.production": "VITE_URL=/\n"}.items():
        app_file(world, name, text)
    env = member.settings | {NAME: "shop/live"}
    assert "which changes CACHE_PREFIX" in job(world, "true", env=env)
    assert job(world, "true", env=env | {"CACHE_PREFIX": "shop"}) == ""


def test_a_dotenv_file_that_overwrites_the_variables_gets_a_warning(world, member):
    app_file(world, "composer.json", '{"extra": {"runtime": {"dotenv_overload": true}}}')
    app_file(world, ".env", "NOT_STORED=1\n")
    assert job(world, "true", env=member.settings) == ""
    app_file(world, ".env", "TITLE=Default\n")
    assert "composer.json lets the dotenv files overwrite" in job(world, "true", env=member.settings)


def test_the_command_of_a_start_script_gets_the_signals(world, member):
    traps = 'trap "echo draining" QUIT; trap "echo drained; exit" USR1'
    worker = app_file(world, "worker", f"{traps}; echo started; while :; do sleep 3600 & wait; done")
    container = start(world, "sh", "-c", f"sleep 3600 & sh -c 'sh {worker}; exit'; exit", env=member.settings)
    os.kill(container.until("started").pid, signal.SIGQUIT)
    assert container.until("draining").stop(signal.SIGUSR1) == 131 and "drained" in container.log()


@pytest.mark.parametrize("setting", [{"APP_ENV": "testing"}, {"CFGSTORE_LINK": "off"}])
def test_a_container_for_tests_gives_no_process_the_environment(world, member, setting):
    (port, command), page = php_fpm(world), app_file(world, "index.php", "<?php echo json_encode(getenv());")
    web = start(world, *command, env=member.settings | setting | {"TITLE": "Own"}).until("does not get the variables")
    seen = json.loads(eventually(lambda: fpm.receive(fpm.send(port, page))[1]))
    assert seen["TITLE"] == "Own" and "DB_PASSWORD" not in seen
    assert web.exec(*READ) == web.exec(*READ, env={}) == "7 "


def test_php_logs_what_a_start_script_exports_in_vain(world, member):
    (port, command), page = php_fpm(world), app_file(world, "index.php", "<?php echo getenv('TITLE');")
    script = 'export TITLE=Own; exec "$@" -d error_log=/dev/shm/php.log'
    web = start(world, "sh", "-c", script, "-", *command, env=member.settings)
    assert eventually(lambda: fpm.receive(fpm.send(port, page))[1]) != "Own"
    log = web.exec("cat", "/dev/shm/php.log")
    assert "the web server's own TITLE differs" in log and "DB_PASSWORD" not in log


def test_the_images_directory_may_be_given_to_the_pools_user(world, member):
    job(world, "cfgctl", "put", "/n", "1", volume=folder(world, owner=33))
    assert job(world, "true", env=member.settings, volume=(volume := folder(world, owner=33))) == ""
    assert list(volume.glob("*/last.snap"))


@pytest.mark.parametrize("setting", ["APP_ENV=testing", "CFGSTORE_LINK=off"])
def test_a_start_script_keeps_the_environment_from_its_web_server(world, member, setting):
    (port, command), page = php_fpm(world, pool=""), app_file(world, "index.php", "<?php echo json_encode(getenv());")
    start(world, "env", setting, *command, env=member.settings)
    assert "DB_PASSWORD" not in json.loads(eventually(lambda: fpm.receive(fpm.send(port, page))[1]))


def test_env_run_leaves_a_web_server_the_link_to_the_same_environment(world, member):
    (port, command), page = php_fpm(world, pool=""), app_file(world, "index.php", "<?php echo getenv('DB_PASSWORD');")
    start(world, "cfgctl", "env", "run", "shop/prod", "--", *command, env=member.settings)
    assert eventually(lambda: fpm.receive(fpm.send(port, page))[1]) == "swordfish"


def test_a_deleted_variable_leaves_a_pool_that_passes_it_on(world):
    member, page = shop(world), app_file(world, "index.php", "<?php echo json_encode(getenv('TITLE'));")
    port, command = php_fpm(world, pool="env[TITLE] = $TITLE")
    start(world, *command, env=member.settings)
    assert eventually(lambda: fpm.receive(fpm.send(port, page))[1]) == '"Shop"'
    member.ctl("env", "unset", "shop/prod", "TITLE")
    eventually(lambda: fpm.receive(fpm.send(port, page))[1] == "false")


def test_env_run_keeps_or_names_what_the_container_sets(world):
    member = shop(world)
    member.ctl("env", "set", "shop/prod", "URL=db/${TITLE}")
    member.ctl("env", "create", "shop/other")
    member.ctl("env", "set", "shop/other", "TITLE=Other")
    options = {"env": member.settings | {"TITLE": "Own", "CFGSTORE_OWN_VARIABLES": "TITLE"}, "volume": folder(world)}
    show = "--", "sh", "-c", 'echo "$TITLE,$URL"'
    assert job(world, "cfgctl", "env", "run", "shop/prod", *show, **options).endswith("Own,db/Own\n")
    assert job(world, "cfgctl", "env", "run", "shop/other", *show, **options).endswith("container's TITLE\nOther,\n")
    member.stop()
    assert "Own,db/Own\n" in job(world, "cfgctl", "--timeout=1", "env", "run", "shop/prod", *show, **options)


@pytest.mark.long
@pytest.mark.isolated
@pytest.mark.parametrize("owner", [0, WWW_DATA])
def test_a_full_volume_lends_its_copy_during_an_outage(world, owner):
    member, volume = shop(world), folder(world)
    run("mount", "-t", "tmpfs", "-o", f"size=1m,mode=755,uid={owner}", "tmpfs", volume)
    world.callback(run, "umount", "-l", volume)
    job(world, "true", env=member.settings, volume=volume)
    start(world, *IDLE, env=member.settings, volume=volume).until("started")
    member.stop()
    with pytest.raises(OSError, match="No space"):
        (volume / "filler").write_bytes(bytes(2 << 20))
    # The agent reports the outage in the same log, at any time.
    assert "7 swordfish" in job(world, *READ, env=member.settings, volume=volume)
