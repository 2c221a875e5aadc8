"""cfgstore.env under php-fpm and Apache, and with frameworks. php-ext/tests/env*.phpt have the rules."""

import json
import shutil
import signal
from pathlib import Path

import harness
import pytest
from harness import eventually, fpm

PAGE = Path(__file__).with_name("page.php")
SHOP = "php_admin_value[cfgstore.env] = /shop/env\n"
OPCACHE = "zend_extension=opcache", "opcache.file_update_protection=0"


@pytest.fixture
def host(world):
    host = world.store()
    apply(host, "A=shop")
    apply(host, "A=blog", prefix="/blog/")
    return host


def apply(host, text, *options, prefix="/shop/"):
    file = host.dir.parent / ".env"
    file.write_text(text)
    return host.ctl("apply", "-f", file, "--prefix", prefix, "--overwrite", *options)


def start(world, host, *settings, config=SHOP):
    usual = f"cfgstore.data_dir={host.dir}", "cfgstore.timeout=60", "html_errors=0", "register_argc_argv=0", *OPCACHE
    return harness.Fpm(world, *usual, *settings, workers=1, config=config)


def new_keyring(world, host):
    host.ctl("--keyring", world.dir / "ring", "keys", "new", "--pattern", "/secret/*")
    return world.dir / "ring"


@pytest.mark.parametrize("setting", ["variables_order=GPCS", "variables_order=EGPCS", "auto_globals_jit=0"])
def test_a_pool_follows_a_change_and_a_rollback_and_outlasts_the_store(world, host, setting):
    pool = start(world, host, setting, config=SHOP + "env[A] = pool")
    assert pool.respond(PAGE, A="parameter")[1] == "shop"
    revision = host.php("echo (new Cfgstore\\Client())->revision();")
    apply(host, "A=changed")
    assert pool.respond(PAGE)[1] == "changed"
    apply(host, "B=other")
    assert pool.respond(PAGE)[1].removeprefix("- BUT ") == "pool"
    host.ctl("rollback", "--prefix", "/shop/", "--to", revision)
    assert pool.respond(PAGE)[1] == "shop"
    host.kill()
    assert pool.respond(PAGE)[1] == start(world, host).respond(PAGE)[1] == "shop"


def test_later_reads_see_the_revision_of_the_variables(world, host):
    script = world.dir / "change.php"
    change = f"{harness.BUILD}/cfgctl --timeout=60 --endpoints={host.socket} set /shop/env.A 2"
    script.write_text(f"<?php exec('{change}'); require '{PAGE}';")
    pool = start(world, host)
    assert [pool.respond(script, "read")[1] for _ in range(2)] == ["shop", "2"]


def test_only_the_administrator_chooses_the_variables_of_each_pool(world, host):
    config = SHOP
    for name, line in ("blog", "php_value[cfgstore.env] = /blog/env"), ("plain", ""):
        config += f"[{name}]\nlisten = {world.dir}/{name}\npm = static\npm.max_children = 1\n{line}\n"
    addresses = start(world, host, config=config).address, world.dir / "blog", world.dir / "plain"
    page = shutil.copy(PAGE, world.dir)
    (world.dir / ".user.ini").write_text("cfgstore.env=/shop/env\ncfgstore.env_allow=B\nauto_append_file=end.txt\n")
    (world.dir / "end.txt").write_text("!")
    for address, expected in zip(addresses, ["shop!", "blog!", "-!"], strict=True):
        for parameter in "PHP_VALUE", "PHP_ADMIN_VALUE":
            head, body = fpm.receive(fpm.send(address, page, **{parameter: "cfgstore.env=/blog/env"}))
            assert "Status: 500" in head and "use php_admin_value in a pool" in body
            assert fpm.receive(fpm.send(address, page, DOCUMENT_ROOT=world.dir))[1] == expected


def test_a_request_cannot_choose_the_store_of_the_variables(world, host):
    pool, page = start(world, host), shutil.copy(PAGE, world.dir)
    (world.dir / ".user.ini").write_text(f"cfgstore.mirror_dir={world.dir}/other\n")
    attempts = [(PAGE, {"PHP_VALUE": f"cfgstore.{name}={world.dir}/other"}) for name in ("data_dir", "password_file")]
    for script, fields in *attempts, (page, {"DOCUMENT_ROOT": world.dir}):
        assert "cannot choose its store" in pool.respond(script, **fields)[1]
        assert pool.respond(PAGE)[1] == "shop"


def test_a_pool_that_loads_the_extension_itself_is_refused(world):
    config = f"{SHOP}php_admin_value[extension] = {harness.BUILD}/cfgstore.so"
    assert "loaded the extension too late" in harness.Fpm(world, config=config, build=world.dir).respond(PAGE)[1]


def test_a_missing_document_fails_requests_but_not_the_worker(world, host):
    pool = start(world, host, config=SHOP + "ping.path = /ping")
    assert pool.respond(PAGE)[1] == "shop"
    host.ctl("del", "/shop/env")
    head, body = pool.respond(PAGE)
    assert "Status: 500" in head and 'cfgstore.env: key "/shop/env" does not exist' in body
    assert pool.respond("/ping")[1] == "pong"
    apply(host, "A=back")
    assert pool.respond(PAGE)[1] == "back"
    assert "exited" not in pool.log_file.read_text()


def test_unusable_variables_are_left_out_and_logged_once_for_all_workers(world, host):
    unusable = {"CFGSTORE_PREFIX": "/shop/", "HTTP_X": "x", "7": "x", "": "x", "DB.HOST": "x"}
    host.ctl("put", "/shop/env", json.dumps(unusable | {"DB_HOST": "db"}), "--yes")
    (script := world.dir / "all.php").write_text("<?php echo json_encode($_ENV);")
    log = world.dir / "errors"
    pool = start(world, host, f"error_log={log}", "variables_order=GPCS", config=SHOP + "pm.max_requests = 1")
    assert [pool.respond(script)[1] for _ in range(3)] == ['{"DB_HOST":"db"}'] * 3
    assert log.read_text().count("leaves out a variable") == len(unusable)


def test_a_number_that_no_float_holds_arrives_as_written(world, host):
    pool = start(world, host)
    for number in "12e4567", "-1E+999", "9" * 400, "1e-999":
        host.php(f"""(new Cfgstore\\Client())->putBytes('/shop/env', '{{"A": {number}}}');""")
        assert pool.respond(PAGE)[1] == number
        for source in "--env=/shop/env", "--prefix=/shop/":
            assert host.ctl("exec", source, "--", "printenv", "A").strip() == number


def release(host, change, **plan):
    code = f"echo (new Cfgstore\\Client())->transaction()->{change}->propose('A test');"
    target = {"id": host.php(code)}
    host.call("releases/start", target | {"plan": {"steps": ["50%"], "manual": True, "slow_ms": 600_000} | plan})
    return target


def test_a_canary_has_its_variables_in_all_forms_and_reads(world, host):
    pool, seen = start(world, host), set()
    target = release(host, "put('/shop/env', ['A' => 'canary'])")
    eventually(lambda: seen.update(pool.respond(PAGE, "read")[1] for _ in range(40)) or len(seen) > 1)
    assert seen == {"shop", "canary"}
    host.call("releases/withdraw", target)
    assert {pool.respond(PAGE)[1] for _ in range(20)} == {"shop"}


@pytest.mark.parametrize("change", ["delete('/shop/env')", "put('/shop/env', ['LD_PRELOAD' => 'x'])"])
def test_an_unusable_canary_is_withdrawn(world, host, change):
    pool = start(world, host, "cfgstore.env_allow=A")
    target = release(host, change, max_errors=1)

    def withdrawn():
        for _ in range(20):
            pool.respond(PAGE)
        found = host.call("releases/status", target)["change_set"]
        return found["state"] == "WITHDRAWN" and found["release"]["reason"]

    assert "requests with the change failed" in eventually(withdrawn)


@pytest.mark.root
def test_one_apache_worker_keeps_virtual_hosts_and_their_secrets_apart(world):
    port, site, store = harness.free_port(), world.dir / "site", world.dir / "store"
    world.dir.chmod(0o755)
    for folder in site, store:
        folder.mkdir(0o750)
        shutil.chown(folder, "www-data", "www-data")
    for name in "cfgstored", "cfgstore.so":
        shutil.copy(harness.BUILD / name, world.dir)
    as_web = "setpriv", "--reuid=www-data", "--regid=www-data", "--clear-groups"
    world.spawn(*as_web, world.dir / "cfgstored", "--data-dir", store)
    host = world.host("store")
    eventually(lambda: apply(host, "A=shop"))
    ring = new_keyring(world, host)
    apply(host, "A=hunter2", "--keyring", ring, prefix="/secret/")
    shutil.chown(ring, "www-data")
    shutil.copy(PAGE, site)
    (site / ".htaccess").write_text("php_value cfgstore.env /blog/env\nphp_value auto_append_file end.txt\n")
    (site / "end.txt").write_text("!")
    ini = f"extension={world.dir}/cfgstore.so", f"cfgstore.data_dir={store}", "cfgstore.timeout=60", *OPCACHE
    (world.dir / "php.ini").write_text("\n".join(ini))
    sites = {
        "shop": "php_admin_value cfgstore.env /shop/env\nSetEnv A server",
        "plain": "",
        "secret": f"php_admin_value cfgstore.env /secret/env,/shop/env\nphp_admin_value cfgstore.keyring {ring}",
        "keyless": "php_admin_value cfgstore.env /secret/env,/shop/env",
        "narrow": "php_admin_value cfgstore.env /shop/env\nphp_admin_value cfgstore.env_allow B",
    }
    modules, version = "/usr/lib/apache2/modules", host.php("echo PHP_MAJOR_VERSION, '.', PHP_MINOR_VERSION;")
    lines = [f"LoadModule {name}_module {modules}/mod_{name}.so" for name in ("mpm_prefork", "authz_core", "env")]
    lines += [
        f"LoadModule php_module {modules}/libphp{version}.so\nPHPIniDir {world.dir}\nDefaultRuntimeDir {world.dir}",
        f"ServerName localhost\nPidFile pid\nErrorLog error.log\nListen 127.0.0.1:{port}",
        f"User www-data\nGroup www-data\nServerLimit 1\nMaxRequestWorkers 1\nDocumentRoot {site}",
        f"<Directory {site}>\nAllowOverride All\nSetHandler application/x-httpd-php\n</Directory>",
        *(f"<VirtualHost *>\nServerName {name}\n{text}\n</VirtualHost>" for name, text in sites.items()),
    ]
    (world.dir / "apache.conf").write_text("\n".join(lines))
    command = "/usr/sbin/apache2", "-DFOREGROUND", "-d", world.dir, "-f", "apache.conf"
    apache = world.spawn(*command, env=harness.environment(PHP_INI_SCAN_DIR=""))

    def page(name, path="page.php"):
        response = harness.request("GET", f"http://127.0.0.1:{port}/{path}", headers={"Host": name})
        return response.text if response.status == 200 else response.status

    eventually(lambda: page("plain"))
    for value in "first", "second":
        apply(host, f"A={value}")
        assert [page(name) for name in sites] == [f"{value}!", "-!", "hunter2!", 500, 500]
    (own := site / "own").mkdir()
    shutil.copy(PAGE, own)
    (own / "style.css").write_text("p {}")
    (own / ".htaccess").write_text(f"php_value cfgstore.data_dir {store}\n<Files *.css>\nSetHandler None\n</Files>\n")
    for name in "plain", "shop":
        for path, expected in ("own/style.css", "p {}"), ("own/missing.php", 404):
            assert [page(name, path), page("shop")] == [expected, "second!"]
    assert page("shop", "own/page.php") == 500
    apache.send_signal(signal.SIGHUP)
    eventually(lambda: (world.dir / "error.log").read_text().count("resuming normal operations") == 2)
    assert page("shop") == "second!"
    apache.terminate()
    apache.wait(harness.PATIENCE_SECS)


FRAMEWORKS = {
    "laravel": """
        require 'Illuminate/Support/autoload.php';
        require 'Dotenv/autoload.php';
        Dotenv\\Dotenv::create(Illuminate\\Support\\Env::getRepository(), __DIR__, 'local.env')->load();
        echo json_encode([env('A'), env('URL')]);""",
    "symfony": """
        require 'Symfony/Component/Dotenv/autoload.php';
        (new Symfony\\Component\\Dotenv\\Dotenv())->usePutenv()->bootEnv(__DIR__ . '/local.env');
        echo json_encode([getenv('A'), $_ENV['URL']]);""",
}


@pytest.mark.parametrize("name", FRAMEWORKS)
def test_the_store_wins_over_the_dotenv_file_of_a_framework(world, host, name):
    root = harness.fetch("scripts/fetch/get-framework.sh", name, "trixie").stdout.strip() if name == "laravel" else ""
    (world.dir / "local.env").write_text('A=file\nURL="db://${A}"\n')
    (script := world.dir / "index.php").write_text(f"<?php {FRAMEWORKS[name]}")
    settings = f"include_path={root}/usr/share/php", "extension=ctype", "extension=mbstring", "variables_order=GPCS"
    pool = start(world, host, *settings)
    for value in "first", "second":
        apply(host, f"A={value}")
        body = pool.respond(script)[1]
        assert body.startswith("[") and json.loads(body) == [value, f"db://{value}"], body
