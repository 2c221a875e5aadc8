"""Links under FrankenPHP. No registry has it, so the real server runs only if two variables name it:

CFGSTORE_TEST_FRANKENPHP is the program, and CFGSTORE_TEST_ZTS_EXTENSION this checkout's extension for its PHP.
"""

import json
import os
import shutil
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import harness
import pytest
from operations.containers.containers import APP, app_file
from operations.containers.test_entrypoint import shop, start
from features.environments.status import until_current, until_found
from features.environments.test_links import ENV, URL, Site
from harness import eventually

SERVER, EXTENSION = (os.environ.get(f"CFGSTORE_TEST_{it}") for it in ("FRANKENPHP", "ZTS_EXTENSION"))
needs_server = pytest.mark.skipif(not (SERVER and EXTENSION), reason="CFGSTORE_TEST_FRANKENPHP names no server")
THREADS = 4
STAND_IN = """#include "php.h"
#include "SAPI.h"
static int activate(void) { SG(request_info).path_translated = getenv("PATH_INFO"); return SUCCESS; }
static zend_module_entry entry = {STANDARD_MODULE_HEADER, "server", 0, 0, 0, 0, 0, 0, "0", STANDARD_MODULE_PROPERTIES};
ZEND_DLEXPORT zend_module_entry *get_module(void) {
    sapi_module.name = "frankenphp";
    sapi_module.activate = activate;
    return &entry;
}"""
CADDYFILE = """{
admin off
auto_https off
persist_config off
frankenphp {
num_threads %d
}
}
http://127.0.0.1:%d {
bind 127.0.0.1
root * %s
php_server
}"""
PAGE = """<?php $name = $_GET['name'];
$forms = [getenv($name), getenv($name, true)];
foreach ([getenv(), $_ENV, $_SERVER] as $all) { $forms[] = array_key_exists($name, $all) ? "$all[$name]" : false; }
// The server uses a further thread only while the others are busy.
usleep(20_000);
echo json_encode([readlink('/proc/thread-self'), $forms]);"""


def wait_for_start(server):
    """The port opens before PHP is ready, and FrankenPHP never answers a request from that moment."""
    eventually(lambda: "serving initial configuration" in server.log())


def seen(port, name, path="index.php"):
    """Returns the values that a variable has in all of its forms, once every thread has answered."""
    threads, values = set(), set()

    def ask(_):
        url = f"http://127.0.0.1:{port}/{path}?name={name}"
        with urllib.request.urlopen(url, timeout=harness.PATIENCE_SECS) as response:
            thread, forms = json.load(response)
        threads.add(thread)
        values.update(forms)

    with ThreadPoolExecutor(2 * THREADS) as pool:
        eventually(lambda: list(pool.map(ask, range(40))) and len(threads) == THREADS)
    return values


def test_the_script_decides_and_not_the_path_that_a_client_appends(world):
    site, library = Site(world).linked(), world.dir / "server.so"
    includes = harness.run(os.environ.get("PHP_CONFIG", "php-config"), "--includes").stdout.split()
    harness.run("cc", "-shared", "-fPIC", "-D_GNU_SOURCE", *includes, site.write("server.c", STAND_IN), "-o", library)
    serve = f"php -n -d extension={library} -d extension={harness.BUILD}/cfgstore.so"
    assert site.sh(f"{serve} {site.page}") == URL
    assert site.sh(f"PATH_INFO={site.page} {serve} {site.write('../other.php')}") == "-"


@pytest.mark.long
@needs_server
def test_all_threads_follow_a_link_and_its_changes(world):
    site, port = Site(world), harness.free_port()
    for name in "index.php", "../other.php":
        site.write(name, PAGE)
    ini = site.write("../zts/cfgstore.ini", f"extension={EXTENSION}\ncfgstore.timeout=60\n")
    config = site.write("../Caddyfile", CADDYFILE % (THREADS, port, world.dir))
    env = site.host.env(PHP_INI_SCAN_DIR=ini.parent, XDG_DATA_HOME=world.dir)
    wait_for_start(world.spawn(SERVER, "run", "--config", config, env=env))
    assert seen(port, "URL", "shop/index.php") == {False}
    assert "frankenphp" not in site.host.try_ctl("env", "link", ENV, site.dir).stderr
    assert seen(port, "URL", "shop/index.php") == {URL}
    for password in "second", "third":
        site.set(f"DB_PASSWORD={password}")
        assert seen(port, "URL", "shop/index.php/a/b") == {f"db1/{password}"}
        assert seen(port, "URL", "other.php/shop/a") == {False}

    config.write_text(CADDYFILE % (THREADS, (port := harness.free_port()), world.dir))
    wait_for_start(world.spawn(SERVER, "run", "--config", config, env=env | {"PHP_INI_SCAN_DIR": ""}))
    assert seen(port, "URL", "shop/index.php") == {False}
    assert site.host.try_ctl("doctor").stdout.count("has not loaded a thread-safe build") == 1


@pytest.mark.long
@pytest.mark.root
@needs_server
def test_a_container_keeps_no_value_of_its_start(world):
    member, port = shop(world), harness.free_port()
    app_file(world, "index.php", PAGE)
    app_file(world, "zts.ini", f"extension={APP}/cfgstore.so\ncfgstore.timeout=60\n")
    shutil.copy(EXTENSION, world.dir / "app/cfgstore.so")
    config = app_file(world, "Caddyfile", CADDYFILE % (THREADS, port, APP))
    wait_for_start(start(world, SERVER, "run", "--config", config, env=member.settings | {"PHP_INI_SCAN_DIR": APP}))
    assert seen(port, "DB_PASSWORD") == {"swordfish"}
    member.ctl("env", "set", ENV, "DB_PASSWORD=second", "--wait")
    assert seen(port, "DB_PASSWORD") == {"second"}
    member.ctl("env", "unset", ENV, "TITLE", "--wait")
    assert seen(port, "TITLE") == {False}


@needs_server
def test_a_worker_is_outdated_until_the_printed_command_has_run(world):
    site, port, admin = Site(world).linked(), harness.free_port(), harness.free_port()
    site.page.write_text("<?php $url = getenv('URL'); while (frankenphp_handle_request(fn () => print $url));")
    config = (CADDYFILE % (THREADS, port, site.page.parent)).replace("admin off", f"admin localhost:{admin}")
    config = site.write("../Caddyfile", config.replace("num_threads", f"worker {site.page} 2\nnum_threads"))
    ini = site.write("../zts/cfgstore.ini", f"extension={EXTENSION}\n")
    env = site.host.env() | {"PHP_INI_SCAN_DIR": str(ini.parent), "HOME": str(world.dir)}
    wait_for_start(world.spawn(SERVER, "run", "--config", config, env=env))
    site.set("DB_PASSWORD=second")
    command = until_found(site.host, "old_values").split("`")[1]
    assert site.sh(f"curl -s 127.0.0.1:{port}") == URL
    site.sh(command.replace("2019", str(admin)))
    until_current(site.host)
    assert site.sh(f"curl -s 127.0.0.1:{port}") == "db1/second"
