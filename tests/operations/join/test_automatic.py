"""Containers and autoscaled hosts join with the token in their environment."""

import json
import os
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import CompletedProcess

import harness
import pytest
from harness import BUILD, ROOT, Host, World, eventually

from operations.join.joining import create, restore_after_loss, token

TOKEN, FILE = "CFGSTORE_JOIN_TOKEN", "CFGSTORE_JOIN_TOKEN_FILE"
READ = "try { echo cfgstore_get('/shop/n', 'none'); } catch (Exception $e) { echo $e->getMessage(); }"
PYTHON = sys.executable, "-c", "import cfgstore; print(cfgstore.open().get('/shop/n'))"
PRIVATE = "private to this host"
WWW_DATA = 33


@pytest.fixture
def member(world: World) -> Host:
    first = create(world.store())
    first.ctl("put", "/shop/n", "7")
    return first


def reusable(member: Host, *options: str) -> str:
    return token(member, "host", "--reusable", "--ttl=1h", *options)


def container(world: World, value: str | Path, variable: str = TOKEN) -> Host:
    variables = {variable: str(value), "KUBERNETES_SERVICE_HOST": "127.0.0.1"}
    return world.host(f"web{next(world.numbers)}", variables=variables)


def read(host: Host) -> str:
    """On a busy machine, a join can outlast the time for which one call waits for a start."""

    def attempt() -> str:
        text = host.php(READ, "cfgstore.autostart=1")
        assert " yet on " not in text
        return text

    return eventually(attempt)


def ctl(host: Host, *arguments: str, timeout: int = 60) -> CompletedProcess:
    return harness.run(BUILD / "cfgctl", f"--timeout={timeout}", *arguments, env=host.env(), check=False)


def power_off(host: Host) -> None:
    assert ctl(host, "stop").returncode == 0
    harness.remove_stores(host.dir)


def name_of(host: Host) -> str:
    return json.loads((host.dir / "cluster/node.json").read_text())["name"]


def page(world: World, code: str = READ) -> Path:
    file = world.dir / f"page{next(world.numbers)}.php"
    file.write_text(f"<?php {code}")
    return file


def settings_of(host: Host) -> list[str]:
    return ["cfgstore.autostart=1", "cfgstore.timeout=60", f"cfgstore.data_dir={host.dir}"]


def container_of_www_data(world: World, member: Host) -> Host:
    """Only root can read its token, and www-data may be unable to reach the build."""
    world.dir.chmod(0o755)
    file = world.dir / "token"
    file.write_text(reusable(member) + "\n")
    file.chmod(0o600)
    web = container(world, file, FILE)
    web.variables["CFGSTORE_CFGSTORED"] = shutil.copy(BUILD / "cfgstored", world.dir)
    web.dir.mkdir(0o700)
    os.chown(web.dir, WWW_DATA, WWW_DATA)
    return web


def assert_refused(host: Host, cause: str) -> None:
    python = harness.run(*PYTHON, env=host.env(), check=False)
    for text in read(host), python.stderr, ctl(host, "put", "/shop/n", "1").stderr:
        assert cause in text
        assert (host.variables.get(TOKEN) or host.variables[FILE]) not in text


def test_php_fpm_joins_with_the_token_of_its_master_once_the_cluster_is_up(world: World, member: Host) -> None:
    web = container(world, reusable(member))
    member.stop()
    fpm = harness.Fpm(world, *settings_of(web), "cfgstore.require_endpoints=On", workers=2, env=web.env())
    assert fpm.respond(page(world, f"var_export(getenv('{TOKEN}'));"))[1] == "false"
    script = page(world)
    assert "cannot reach" in fpm.respond(script)[1]
    member.start()
    eventually(lambda: fpm.respond(script)[1] == "7")
    assert web.variables[TOKEN] not in member.log() + (web.dir / "cfgstored.log").read_text()


def test_every_client_joins(world: World, member: Host) -> None:
    secret = reusable(member)
    php, python, c, shell = (container(world, secret) for _ in range(4))
    assert read(php) == "7"
    assert PRIVATE not in (php.dir / "cfgstored.log").read_text()
    assert eventually(lambda: harness.run(*PYTHON, env=python.env(CFGSTORE_REQUIRE_ENDPOINTS="1"))).stdout == "7\n"
    program = world.dir / "quickstart"
    harness.run("cc", ROOT / "examples/c/quickstart.c", f"-I{BUILD}", f"-L{BUILD}", "-lcfgstore", "-o", program)
    eventually(lambda: harness.run(program, env=c.env(LD_LIBRARY_PATH=str(BUILD))))
    assert "db2" in member.ctl("history", "/quickstart/database")
    shell.variables["CFGSTORE_REQUIRE_ENDPOINTS"] = "1"
    assert ctl(shell, "get", "/shop/n").stdout == "7\n"


@pytest.mark.isolated
def test_root_passes_its_token_to_the_owner_of_the_directory(world: World, member: Host) -> None:
    web = container_of_www_data(world, member)
    assert ctl(web, "get", "/shop/n").stdout == "7\n"
    assert (web.dir / "cluster/node.key").stat().st_uid == WWW_DATA
    assert "cfg1_" not in Path(f"/proc/{(web.dir / 'lock').read_text().strip()}/environ").read_text()


@pytest.mark.isolated
def test_a_pool_joins_with_a_file_of_root_and_doctor_accepts_that(world: World, member: Host) -> None:
    web = container_of_www_data(world, member)
    config = f"user = www-data\nphp_admin_value[cfgstore.data_dir] = {web.dir}\n"
    config += f"php_admin_value[cfgstore.cfgstored] = {world.dir}/cfgstored\n"
    config += "php_admin_value[cfgstore.require_endpoints] = On"
    fpm = harness.Fpm(world, *settings_of(web), workers=1, config=config, env=web.env())
    report = ctl(web, "doctor", "--json").stdout
    assert "www-data" in report and PRIVATE not in report and "needs the shared store" not in report
    assert fpm.respond(page(world))[1] == "7"


@pytest.mark.isolated
def test_apache_joins_with_a_file_of_root(world: World, member: Host) -> None:
    web, port, modules = container_of_www_data(world, member), harness.free_port(), "/usr/lib/apache2/modules"
    version = web.php("echo PHP_MAJOR_VERSION, '.', PHP_MINOR_VERSION;")
    (world.dir / "php.ini").write_text("\n".join([f"extension={BUILD}/cfgstore.so", *settings_of(web)]))
    (world.dir / "apache.conf").write_text(f"""
        ServerName localhost\nPidFile pid\nErrorLog error.log\nDefaultRuntimeDir .\nListen 127.0.0.1:{port}
        LoadModule mpm_prefork_module {modules}/mod_mpm_prefork.so
        LoadModule authz_core_module {modules}/mod_authz_core.so
        LoadModule php_module {modules}/libphp{version}.so
        User www-data\nGroup www-data\nPHPIniDir {world.dir}\nDocumentRoot .\nSetHandler application/x-httpd-php
    """)
    world.spawn("/usr/sbin/apache2", "-DFOREGROUND", "-d", world.dir, "-f", "apache.conf", env=web.env())
    url = f"http://127.0.0.1:{port}/{page(world).name}"
    assert eventually(lambda: harness.request("GET", url)).body == b"7"


def test_an_unusable_token_starts_no_store(world: World, member: Host) -> None:
    expired, revoked = token(member, "host", "--ttl=1s"), reusable(member)
    member.ctl("token", "revoke", revoked)
    (world.dir / "empty").touch()
    created = (world.dir / "empty").stat().st_mtime
    eventually(lambda: time.time() > created + 2)
    for web, cause in [
        (container(world, expired), "the token has expired"),
        (container(world, revoked), "revoked"),
        (container(world, revoked[:-9]), "cut short"),
        (container(world, revoked, FILE), "No such file"),
        (container(world, world.dir / "empty", FILE), "has no token"),
    ]:
        assert_refused(web, cause)
        assert not (web.dir / "identity").exists()


@pytest.mark.isolated
def test_a_private_store_is_refused_until_the_host_joins(world: World, member: Host) -> None:
    web = container(world, "", FILE)
    assert ctl(web, "put", "/shop/n", "1").returncode == 0
    assert read(web) == "1"
    web.variables[TOKEN] = reusable(member)
    assert_refused(web, "has a private store")
    ctl(web, "stop")
    assert_refused(web, "keys of its own")
    assert "keys of its own" in ctl(web, "exec", "--prefix=/shop/", "--", "env").stderr
    assert ctl(web, "join", "--set-aside", "--name=chosen").returncode == 0
    assert (read(web), name_of(web)) == ("7", "chosen")
    del web.variables[TOKEN]
    assert PRIVATE not in ctl(web, "doctor", "--json").stdout


def test_the_empty_store_of_an_image_is_never_read(world: World, member: Host) -> None:
    web = container(world, "", FILE)
    assert read(web) == "none"
    ctl(web, "stop")
    web.variables[TOKEN] = reusable(member)
    member.stop()
    assert_refused(web, "cannot reach")
    member.start()
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(read, [web] * 4)) == ["7"] * 4


@pytest.mark.parametrize("has_mirror_dir", [False, True])
def test_a_service_waits_for_the_cluster(world: World, member: Host, has_mirror_dir: bool) -> None:
    mirror = str(world.dir / "shared") if has_mirror_dir else ""
    web, setting = world.store(*[f"--mirror-dir={mirror}"] * has_mirror_dir), f"cfgstore.mirror_dir={mirror}"
    assert web.php(READ, setting) == "none"
    web.stop()
    web.variables[TOKEN] = reusable(member)
    member.stop()
    web.start(wait=False)
    del web.variables[TOKEN]
    eventually(lambda: "cannot join the cluster yet" in web.log())
    assert web.php(READ, setting) != "none"
    member.start()
    web.ready()
    eventually(lambda: web.php(READ, setting, "cfgstore.require_endpoints=On") == "7")


def test_hooks_do_not_inherit_the_token(world: World, member: Host) -> None:
    web = container(world, reusable(member))
    web.variables[FILE] = str(world.dir / "unused")
    web.flags.append(f"--on-change=/shop/=cp /proc/self/environ {world.dir}/seen")
    web.start()
    seen = eventually(lambda: member.ctl("put", "/shop/n", "8") and (world.dir / "seen").read_text())
    assert TOKEN not in seen


def test_a_joined_container_restarts_without_its_token_and_without_the_cluster(world: World, member: Host) -> None:
    file, secret = world.dir / "token", reusable(member)
    file.write_text(secret + "\r\n", encoding="utf-16")
    web = container(world, file, FILE)
    assert read(web) == "7"
    member.ctl("token", "revoke", secret)
    power_off(web)
    assert ctl(web, "put", "/shop/n", "8").returncode == 0
    power_off(web)
    member.stop()
    file.unlink()
    assert read(web) == "8"


@pytest.mark.isolated
def test_another_user_reads_on_a_joined_host_whose_server_is_down(world: World, member: Host) -> None:
    web = container(world, reusable(member))
    world.dir.chmod(0o755)
    web.dir.mkdir(0o750)
    web.start()
    eventually(lambda: web.php(READ) == "7")
    web.kill()
    web.build, web.variables = world.dir, {"CFGSTORE_REQUIRE_ENDPOINTS": "1"}
    for file in "cfgstore.so", "cfgctl":
        shutil.copy(BUILD / file, world.dir)
    user = {"env": web.env(), "user": WWW_DATA, "cwd": "/"}
    assert harness.run("ls", web.dir / "cluster", check=False, **user).returncode != 0
    assert harness.run(*web.php_command(READ), **user).stdout == "7"
    command = world.dir / "cfgctl", "--no-start", "--timeout=1", "exec", "--prefix=/shop/", "--", "printenv", "N"
    assert harness.run(*command, **user).stdout == "7\n"


@pytest.mark.parametrize(("option", "admitted"), [("--reusable", 20), ("--uses=5", 5)])
def test_twenty_hosts_join_at_once(world: World, member: Host, option: str, admitted: int) -> None:
    secret = token(member, "host", "--ttl=1h", option)
    with ThreadPoolExecutor(20) as pool:
        answers = list(pool.map(read, [container(world, secret) for _ in range(20)]))
    assert answers.count("7") == admitted, answers
    assert all(text == "7" or "used up" in text or "too many failed" in text for text in answers), answers
    assert member.ctl("user", "list").count("host:") == admitted + 1


def test_a_removed_host_stays_out(world: World, member: Host) -> None:
    web = container(world, reusable(member)).start()
    web.stop()
    member.ctl("cluster", "remove", name_of(web))
    web.start()
    eventually(lambda: "this host was removed" in web.log())
    assert ctl(web, "put", "/shop/n", "8", timeout=1).returncode != 0
    assert member.ctl("user", "list").count("host:") == 1


def test_a_removed_host_without_its_token_serves_no_old_values(world: World, member: Host) -> None:
    web = container(world, token(member)).start()
    web.stop()
    member.ctl("cluster", "remove", name_of(web))
    web.variables = {}
    web.start()
    eventually(lambda: web.php(READ, "cfgstore.timeout=1") != "7")


def test_a_host_that_joined_after_the_restored_backup_keeps_its_values(world: World, member: Host) -> None:
    file = member.ctl("backup", "create").strip()
    web = container(world, reusable(member)).start()
    eventually(lambda: web.php(READ) == "7")
    restore_after_loss(member, file)
    web.restart()
    eventually(lambda: "does not know the token" in web.log())
    eventually(lambda: "restored without this host" in web.try_ctl("cluster", "status").stdout)
    assert web.php(READ) == "7"


@pytest.mark.long
def test_a_host_that_is_gone_is_forgotten_and_joins_again(world: World, member: Host) -> None:
    secret = reusable(member, "--forget-after=1m")
    staying, gone = container(world, secret), container(world, secret)
    assert read(staying) == read(gone) == "7"
    kept, forgotten = name_of(staying), name_of(gone)
    power_off(gone)
    eventually(lambda: forgotten not in member.ctl("user", "list"), secs=300, pause=2)
    assert kept in member.ctl("user", "list")
    assert read(gone) == "7"
    eventually(lambda: ctl(gone, "put", "/shop/n", "8").returncode == 0)
    eventually(lambda: read(gone) == read(staying) == "8")
    assert name_of(gone) != forgotten


@pytest.mark.long
def test_a_paused_leader_forgets_no_running_host(world: World, member: Host) -> None:
    secret = reusable(member, "--forget-after=1m")
    staying, gone = container(world, secret), container(world, secret)
    assert read(staying) == read(gone) == "7"
    kept, forgotten = name_of(staying), name_of(gone)
    power_off(gone)

    # Both hosts become overdue while the leader cannot hear them.
    member.pause()
    time.sleep(100)
    member.resume()

    # The end of the stopped host shows that the leader has judged both.
    eventually(lambda: forgotten not in member.ctl("user", "list"), secs=300, pause=2)
    assert kept in member.ctl("user", "list")
    eventually(lambda: ctl(staying, "put", "/shop/n", "8").returncode == 0)
    assert name_of(staying) == kept


def test_an_empty_token_starts_no_private_store(world: World) -> None:
    web = container(world, "")
    assert "is empty" in read(web)
    assert not (web.dir / "identity").exists()


def test_a_seed_is_served_until_the_host_has_joined(world: World, member: Host) -> None:
    web, seed = container(world, reusable(member)), world.dir / "seed"
    member.ctl("mirror", "save", seed)
    member.ctl("put", "/shop/n", "8")
    member.stop()
    web.variables["CFGSTORE_SEED"] = str(seed)
    assert read(web) == "7"
    assert "has not joined" in web.try_ctl("put", "/shop/n", "9", "--timeout=1").stderr
    member.start()
    eventually(lambda: read(web) == "8")
