"""Which scripts get a linked environment, and what `cfgctl env link` checks. test_journey.py has whole applications."""

import json
import shlex
import shutil
import sys
from pathlib import Path

import harness
import pytest
from features.environments import extensions
from features.environments.frameworks import FETCH, LARAVEL, LIBRARIES
from harness import eventually
from operations.join.joining import add_host, create

ENV, PASSWORD = "shop/prod", "correct-horse-4711"
URL = f"db1/{PASSWORD}"
SHOW = """<?php foreach (explode(',', $_GET['names'] ?? 'URL') as $name) {
    echo ($_SERVER[$name] ?? false) === getenv($name) ? $_SERVER[$name] ?? '-' : 'forms differ';
}"""


class Site:
    """A store with an environment, and a directory that is not linked yet."""

    def __init__(self, world, **options):
        self.world, self.dir, self.links = world, world.dir / "shop", world.dir / "links"
        self.write("../ini/cfgstore.ini", f"extension={harness.BUILD}/cfgstore.so\ncfgstore.timeout=60\n")
        variables = {"CFGSTORE_LINKS": str(self.links), "PHP_INI_SCAN_DIR": extensions.scan_path(world)}
        self.host = world.host("store", variables=variables, **options).start()
        self.host.ctl("env", "create", ENV)
        self.set("APP_ENV=prod", "HOST=db1", f"DB_PASSWORD={PASSWORD}", "URL=${HOST}/${DB_PASSWORD}")
        self.page = self.write("public/index.php")

    def write(self, name, text=SHOW):
        file = (self.dir / name).resolve()
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def set(self, *words):
        return self.host.ctl("env", "set", ENV, *words)

    def linked(self, options=""):
        self.links.write_text(f"{self.dir} = {ENV} {options}\n")
        return self

    def refusal(self, *options, environment=ENV):
        done = self.host.try_ctl("env", "link", environment, self.dir, *options)
        assert done.returncode and not self.links.exists(), done.stdout
        return done.stderr

    def sh(self, line, **options):
        return harness.run("sh", "-c", line, env=self.host.env(), cwd=self.dir, **options).stdout

    def pool(self, *settings, config="", **options):
        config = f"php_admin_value[cfgstore.data_dir] = {self.host.dir}\n{config}"
        settings = "zend_extension=opcache", "cfgstore.timeout=60", "html_errors=0", *settings
        env = harness.environment(CFGSTORE_LINKS=str(self.links))
        return harness.Fpm(self.world, *settings, workers=1, config=config, env=env, **options)

    def release(self, change):
        proposal = json.loads(self.host.ctl("--json", "env", *change, "--propose", "--comment=Try"))
        target = {"id": proposal["change_set"]}
        self.host.call("releases/start", target | {"plan": {"steps": ["50%"], "manual": True, "slow_ms": 600_000}})
        return target


@pytest.fixture
def site(world):
    return Site(world)


@pytest.fixture(scope="module")
def shop(shared_world):
    shop = Site(shared_world).linked()
    shop.write("artisan")
    return shop


def test_a_running_pool_follows_a_link_through_deployments(site):
    first, outside = site.write("releases/1/index.php"), site.write("../shop2/index.php")
    (current := site.dir / "current").symlink_to("releases/1")
    site.write("releases/1/.env", f"HOST=db1\nDB_PASSWORD={PASSWORD}\nMAIL_PASSWORD=null\n")
    site.write("releases/1/bootstrap/cache/config.php")
    pool = site.pool(f"open_basedir={site.dir}:{outside.parent}")
    assert pool.respond(first)[1] == "-"
    warnings = site.host.try_ctl("env", "link", ENV, current).stderr
    assert ".env still holds DB_PASSWORD;" in warnings and "cache/config.php" in warnings and PASSWORD not in warnings
    assert [pool.respond(it)[1] for it in (first, outside, current / "index.php")] == [URL, "-", URL]
    assert site.sh(f"php {site.write('releases/2/index.php')}") == URL
    current.unlink()
    current.symlink_to("releases/2")
    site.set("DB_PASSWORD=second")
    assert pool.respond(current / "index.php")[1] == "db1/second"
    assert [pool.respond(first, APP_ENV=it)[1] for it in ("test", "dev")] == ["-", "db1/second"]
    assert ENV in site.host.ctl("env", "links")
    site.host.ctl("env", "unlink", current, "--force")
    assert pool.respond(first)[1] == "-"


def test_the_innermost_link_decides_and_a_broken_one_fails_only_its_scripts(site):
    site.host.ctl("env", "create", "shop/empty")
    targets = {"a": "= shop/empty", "b": "= shop/missing", "c": ""}
    (alias := site.world.dir / "alias").symlink_to(site.dir)
    lines = [f"{site.dir}/{name} {target}" for name, target in targets.items()]
    site.links.write_text("\r\n".join(["# a = b", f"{alias} = {ENV} symlink", *lines]))
    pool = site.pool()
    for name, cause in zip(targets, ["has no variables", "does not exist", "not a valid name"], strict=True):
        head, body = pool.respond(site.write(f"{name}/index.php"))
        assert "500" in head and cause in body
    assert pool.respond(site.page)[1] == URL


def test_a_link_ends_at_an_application_inside_the_linked_one(site):
    pool = site.linked().pool("log_errors=1", f"error_log={site.world.dir}/php.log")
    site.write(".env", "")
    seen = {"staging": "-", "public/a/blog": "-", "releases/1": URL, "releases/1/old": "-", "vendor/a/b": URL}
    for folder, expected in seen.items():
        site.write(f"{folder}/.env", "")
        page = site.write(f"{folder}/public/index.php")
        assert [pool.respond(page)[1], pool.respond(page)[1], site.sh(f"CFGSTORE_LINK=on php {page}")] == [expected] * 3
    assert (site.world.dir / "php.log").read_text().count("staging has its own .env") == 1
    assert pool.respond(site.dir / "staging/public/index.php", "names=APP_CONFIG_CACHE")[1] == "-"
    for name in "admin/index.php", "docker/.env", "docker/job.php":
        site.write(name)
    (site.dir / "admin/.env").symlink_to("../.env")
    assert site.sh("php admin/index.php; php docker/job.php") == URL * 2
    for directory, script in (site.dir / "staging", "staging/public/index.php"), (site.world.dir, site.page):
        site.links.write_text(f"{directory} = {ENV}")
        assert site.sh(f"php {script}") == URL


@pytest.mark.parametrize("has_checkout", [True, False])
def test_a_link_covers_its_own_releases_and_document_roots(site, has_checkout):
    if not has_checkout:
        site.page.unlink()
    own, others = ["builds/2", "releases/1", "releases/1/web"], ["staging", "next/current", "next/releases/1"]
    for folder in [*own, *others, "builds/2/public"]:
        site.write(f"{folder}/.env", "")
        site.write(f"{folder}/index.php")
    site.linked().write("releases/1/composer.json", "{}")
    (site.dir / "current").symlink_to("builds/2")
    assert [site.sh(f"php {it}/index.php") for it in [*own, "current/public", *others]] == [URL] * 4 + ["-"] * 3


def test_a_web_server_that_asks_for_tests_is_logged(shop):
    log = shop.world.dir / "php.log"
    assert shop.pool(f"error_log={log}").respond(shop.page, APP_ENV="test")[1] == "-"
    assert 'APP_ENV is not "test"' in log.read_text()


def test_phpinfo_prints_no_secret_and_the_link_ends_with_its_request(site):
    pool, page = site.linked().pool(), site.write("info.php", "<?php $_SERVER; phpinfo(); phpinfo(INFO_VARIABLES);")
    body = pool.respond(page)[1]
    assert "cfgstore.timeout" in body and PASSWORD not in body
    assert pool.respond(site.write("PDepend/TextUI/Command.php"))[1] == URL
    runner = site.write("PHPUnit/TextUI/Command.php")
    assert "tests must not get" in pool.respond(runner)[1]
    site.links.unlink()
    eventually(lambda: pool.respond(runner)[1] == "-")
    assert "PHP Variables" in pool.respond(page)[1]


def test_an_unlinked_script_starts_no_store(shop):
    script, store = shop.write("../other.php"), shop.world.dir / "unused"
    assert shop.sh(f"CFGSTORE_DATA_DIR={store} php {script}") == "-" and not store.exists()


def test_settings_outrank_and_limit_a_link(shop):
    shop.host.ctl("put", "/document", '{"URL": "document"}')
    assert shop.sh("php -d cfgstore.env=/document artisan") == "document"
    assert shop.pool(f"cfgstore.environment={ENV}").respond(shop.write("../other.php"))[1] == URL
    output = shop.sh("php -d 'cfgstore.env_allow=APP_*,DB_*,URL' artisan 2>&1")
    assert "HOST is not allowed" in output and output.endswith(URL)
    shop.host.ctl("--keyring", ring := shop.world.dir / "ring", "keys", "new", "--pattern", "/shop/*")
    ring.write_text(json.dumps(json.loads(ring.read_text()) | {"require_sealed": True}))
    assert shop.sh(f"php -d cfgstore.keyring={ring} -d cfgstore.prefix=/blog/ artisan") == URL


def test_another_site_cannot_choose_the_store(shop):
    pool = shop.pool()
    pool.respond(shop.write("../other.php"), PHP_ADMIN_VALUE=f"cfgstore.data_dir={shop.world.dir}/other")
    assert "cannot choose its store" in pool.respond(shop.page)[1]


COMMANDS = {
    URL: """php artisan migrate; php artisan optimize -e views; php bin/console mailer:test -e prod; php latest.php;
        CFGSTORE_LINK=on php artisan test:mail; CFGSTORE_LINK=on php bin/import-lab-tests.php; php composer_fees.php;
        APP_ENV=prod php artisan; CFGSTORE_LINK=on php vendor/bin/phinx; php vendor/laravel/octane/bin/swoole-server""",
    "-": """php vendor/bin/unknown; php bin/phpunit; php tools/pest; php a.phar; php tests/run.php; php artisan -v test;
        php artisan dusk:fails; php artisan --env=testing; php artisan --env staging; php bin/console -e test;
        php bin/console -edev; APP_ENV=test php bin/console; APP_ENV=dev php artisan; CFGSTORE_LINK=off php artisan;
        CFGSTORE_LINK=on php vendor/bin/paratest; php composer.phar install; php composer2 install;
        CFGSTORE_LINK=on php phpunit-9.6.phar; CFGSTORE_LINK=on php simple-phpunit;
        php test.php; php run-test.php; php UserTest.php; php yii_test; php releases/1/test/run.php;
        CFGSTORE_LINK=on php artisan test; CFGSTORE_LINK=on php artisan --env=testing""",
    f"mine/{PASSWORD}": "HOST=mine php artisan",
    "db1/": "php bin/console dotenv:dump prod",
    "mine": "URL=mine php artisan",
}


@pytest.mark.parametrize(("line", "seen"), [(it.strip(), k) for k, v in COMMANDS.items() for it in v.split(";")])
def test_commands_get_the_variables_and_tests_do_not(shop, line, seen):
    shop.write(line.partition("php ")[2].split()[0])
    assert shop.sh(line) == seen


@pytest.mark.parametrize("line", ["invite-tester.php", "infection.php", "artisan pest:remind", "artisan tester:invite"])
def test_a_word_in_a_name_is_a_guess_that_is_logged_and_can_be_overruled(shop, line):
    shop.write(line.split()[0])
    assert shop.sh(f"php {line} 2>&1; CFGSTORE_LINK=on php {line}").endswith(f"CFGSTORE_LINK=on\n-{URL}")


def test_the_stored_app_env_may_be_testing_or_missing(site):
    site.linked().write("artisan")
    site.set("APP_ENV=testing")
    assert site.sh("php artisan queue:work --env=testing") == URL
    assert site.sh("php artisan migrate:fresh --env=testing 2>&1").endswith("CFGSTORE_LINK=on\n-")
    site.host.ctl("env", "unset", ENV, "APP_ENV")
    assert site.sh("php artisan --env=ci; APP_ENV=dev php artisan; APP_ENV=production php artisan") == f"--{URL}"


def test_a_new_app_key_in_the_file_is_reported_as_unused(site):
    site.linked().write("artisan")
    assert site.sh("php artisan key:generate 2>&1") == URL
    site.set("APP_KEY=stored")
    assert f"env set {ENV} APP_KEY" in site.sh("php artisan key:generate --force 2>&1")
    assert site.sh("php artisan key:generate --show 2>&1") == URL


def test_an_unreadable_file_keeps_known_links_and_fails_new_scripts(site):
    pool = site.linked().pool()
    site.links.unlink()
    site.links.mkdir()
    assert pool.respond(site.page)[1] == URL
    assert "cannot read the links" in site.sh(f"php {site.page} 2>&1", check=False)
    assert site.sh("php -r 'echo 1;'") == "1"


def test_an_unknown_script_cannot_start_phpunit(shop):
    shop.write("check.php", f"<?php require '{shutil.which('phpunit')}';")
    assert "tests must not get" in shop.sh("php check.php --version 2>&1", check=False)
    assert shop.sh("CFGSTORE_LINK=off php check.php --version").startswith("PHPUnit")


def test_composer_gives_them_to_deployment_scripts_only(shop):
    scripts = {"post-autoload-dump": "@php artisan package:discover", "test:unit": "@php artisan migrate:fresh"}
    shop.write("composer.json", json.dumps({"scripts": scripts}))
    composer = f"COMPOSER_ALLOW_SUPERUSER=1 COMPOSER_DISABLE_NETWORK=1 COMPOSER_HOME={shop.world.dir} composer -n"
    assert URL in shop.sh(f"{composer} dump-autoload")
    assert shop.sh(f"{composer} run test:unit") == "-"
    assert shop.sh(f"CFGSTORE_LINK=on {composer} run test:unit") == URL


def test_children_refresh_or_drop_what_they_inherit(site):
    def child(parent, line, variables="$_ENV + getenv()"):
        site.write(parent, f"<?php proc_close(proc_open(getenv('LINE'), [], $pipes, null, {variables}));")
        return site.sh(f"LINE={shlex.quote(line)} php {parent}")

    for name in "artisan", "vendor/bin/phpunit", "../other.php":
        site.linked().write(name)
    assert child("parent.php", "printenv URL", "null") == f"{URL}\n"
    assert child("parent.php", "php vendor/bin/phpunit; php ../other.php; php artisan --env=testing") == "---"
    assert child("parent.php", "php artisan", "['URL' => 'chosen'] + getenv()") == "chosen"
    assert child("tests/run.php", "php artisan", "null") == "-"
    assert child("../phpunit", "php artisan", "array_diff_key(getenv(), ['CFGSTORE_LINK' => 0])") == "-"
    ctl = f"{harness.BUILD}/cfgctl >/dev/null env"
    assert child("parent.php", f"{ctl} set {ENV} HOST=db2; php artisan") == f"db2/{PASSWORD}"
    assert child("parent.php", f"{ctl} unset {ENV} URL; php artisan") == "-"


def test_the_children_of_a_linked_pool_stop_unless_their_link_agrees(site):
    site.host.ctl("env", "create", "blog/prod")
    site.host.ctl("env", "set", "blog/prod", "URL=blog")
    site.links.write_text(f"{site.write('../blog/job.php').parent} = blog/prod")
    pool = site.pool(config=f"php_admin_value[cfgstore.environment] = {ENV}")
    php = f"CFGSTORE_LINKS={site.links} {shutil.which('php')} -n -d extension={harness.BUILD}/cfgstore.so"
    php += f" -d cfgstore.data_dir={site.host.dir}"
    site.write("job.php")
    site.write("phpunit")
    site.write("composer", f"<?php passthru('{php} job.php');")
    page = site.write("page.php", "<?php passthru($_SERVER['LINE']);")

    def run(line):
        return pool.respond(page, LINE=line)[1]

    for script, own in ("job.php", "no link"), ("composer", "no link"), ("../blog/job.php", "a link to blog/prod"):
        assert f"has {own}, but its parent has cfgstore.environment={ENV}" in run(f"{php} {script}")
    assert run(f"{php} phpunit; CFGSTORE_LINK=off {php} job.php; {php} -r 'echo 1;'") == "--1"
    assert run(f"CFGSTORE_LINK=on {php} ../blog/job.php") == "blog"
    assert run(f"{php} -d cfgstore.environment={ENV} ../blog/job.php") == URL
    site.linked()
    assert run(f"{php} job.php") == URL


LOADERS = {
    "Dotenv": "Dotenv\\Dotenv::createUnsafeImmutable('.')->load();",
    "Symfony/Component/Dotenv": "(new Symfony\\Component\\Dotenv\\Dotenv())->load('.env');",
}


@pytest.mark.fetches(*FETCH)
@pytest.mark.parametrize("library", LOADERS)
def test_a_child_gets_a_variable_that_its_parent_had_from_a_file(site, library):
    site.linked("no-children").write(".env", "LATE=file")
    load = f"<?php require '{LIBRARIES}/autoload.php'; require '{library}/autoload.php'; {LOADERS[library]}"
    site.write("child.php", f"{load} echo $_SERVER['LATE'], exec('printenv URL');")
    line = f"php child.php; {harness.BUILD}/cfgctl env set {ENV} LATE=stored >/dev/null; php child.php"
    site.write("parent.php", f"{load} proc_close(proc_open('{line}', [], $pipes, null, $_ENV + getenv()));")
    assert site.sh("php parent.php") == "filestored"


def test_canaries_change_add_and_delete_variables(site):
    site.linked().set("OLD=old")
    pool, seen = site.pool(), set()
    releases = site.release(["set", ENV, "DB_PASSWORD=next", "NEW=new"]), site.release(["unset", ENV, "OLD"])

    def responses():
        return {pool.respond(site.page, "names=URL,NEW,OLD")[1] for _ in range(30)}

    eventually(lambda: seen.update(responses()) or len(seen) >= 4)
    assert seen == {first + second for first in (f"{URL}-", "db1/nextnew") for second in ("old", "-")}
    assert site.sh(f"php {site.page}") == URL
    assert site.host.php("echo count((new Cfgstore\\Client())->all('/shop/'));", "cfgstore.release=canary") == "0"
    for release in releases:
        site.host.call("releases/withdraw", release)
    assert responses() == {f"{URL}-old"}


@pytest.mark.parametrize("other_bytes", [1, 100_000])
def test_a_change_is_found_among_other_writes(site, other_bytes):
    site.linked().host.ctl("put", "/large", "x" * other_bytes)
    pool = site.pool()
    for verb, word, seen in ("set", "A=1", "1"), ("set", "A=2", "2"), ("set", "B=1", "2"), ("unset", "A", "-"):
        site.host.ctl("env", verb, ENV, word)
        site.host.php("$c = new Cfgstore\\Client(); $c->put('/other', 1); $c->delete('/other');")
        assert pool.respond(site.page, "names=A")[1] == seen
    site.host.stop()
    assert site.pool().respond(site.page)[1] == URL


def test_listings_leave_variables_out(shop):
    shop.host.ctl("put", "/shop/prod/size", "1")
    for scope in "prefix: '/shop/prod/'", "layers: ['/shop/eu/', '/shop/prod/']":
        code = f"$c = new Cfgstore\\Client({scope}); echo json_encode([$c->all(), $c->tree(), $c->all('env/')]);"
        assert json.loads(shop.host.php(code)) == [{"size": 1}, {"size": 1}, []]
    assert shop.host.php("echo gettype(cfgstore_get('/shop/prod/env/DB_PASSWORD'));") == "string"
    for option in "", "linearizable=True":
        code = f"import cfgstore; c = cfgstore.open(prefix='/shop/prod/', {option}); print(*c.all(), *c.tree())"
        assert harness.run(sys.executable, "-c", code, env=shop.host.env()).stdout == "size size\n"


LIMITED = """from ctypes import *; import sys
c, store, result = CDLL(sys.argv[1]), c_void_p(), c_void_p()
assert c.cfgstore_open(None, byref(store), None) == 0
assert c.cfgstore_range(store, b'/shop/', c_size_t(6), 2, c_int64(int(sys.argv[2])), byref(result), None) == 0
print(c.cfgstore_result_count(result), c.cfgstore_result_more(result) & 1)"""


def test_variables_do_not_use_up_the_limit_of_a_range(site):
    for name, seen in ("x", "1 0\n"), ("y", "2 0\n"), ("z", "2 1\n"):
        for revision in 0, json.loads(site.host.ctl("--json", "put", f"/shop/{name}", "1"))["revision"]:
            command = sys.executable, "-c", LIMITED, harness.BUILD / "libcfgstore.so", revision
            assert harness.run(*command, env=site.host.env()).stdout == seen


@pytest.mark.fetches(*FETCH)
def test_laravel_writes_no_configuration_cache_unless_the_link_keeps_it(site):
    shutil.rmtree(site.dir)
    LARAVEL.install(site.dir)
    site.write(".env", "DB_PASSWORD=earlier\n")
    cache = site.dir / LARAVEL.cache
    boot = "(require 'bootstrap/app.php')->make(Illuminate\\Contracts\\Console\\Kernel::class)->bootstrap();"
    show = "echo config('database.connections.mysql.password');"
    for name in "show.php", "../phpunit":
        site.write(name, f"<?php require 'vendor/autoload.php'; {boot} {show}")
    site.linked("keep-config-cache").sh("php artisan config:cache")
    assert PASSWORD in cache.read_text() and site.sh("php ../phpunit") == "earlier"
    site.linked().set(f"DB_PASSWORD={PASSWORD}2")
    assert site.sh("php show.php") == f"{PASSWORD}2"
    assert "FAIL" not in site.sh("php artisan optimize") and not cache.exists()
    assert site.sh(f"grep -rl {PASSWORD} .", check=False) == ""


WORKER = """<?php require '%s/autoload.php'; require 'Symfony/Component/Messenger/autoload.php';
use Symfony\\Component\\Messenger\\{MessageBus, Worker};
$worker = new Worker([], new MessageBus());
pcntl_async_signals(true);
$argv[1] === 'unprepared' || pcntl_signal(SIGTERM, fn () => $worker->stop());
echo 'ready';
while ($argv[1] === 'daemon') { usleep(20_000); }
$worker->run(['sleep' => 20_000]);"""


@pytest.mark.fetches(*FETCH)
def test_only_a_known_worker_restarts(site):
    script = site.linked().write("bin/console", WORKER % LIBRARIES)
    lines = [[script, it] for it in ("messenger:consume", "daemon", "unprepared")]
    lines.append([f"-dcfgstore.environment={ENV} no-restart", *lines[0]])
    worker, *others = (site.world.spawn("php", *it, env=site.host.env()) for it in lines)
    eventually(lambda: all("ready" in it.log() for it in (worker, *others)))
    listing = site.host.ctl("env", "links")
    assert f"daemon (process {others[0].pid})" in listing and "messenger" not in listing
    site.set("HOST=db2")
    eventually(lambda: worker.log().count("ready") == 2)
    eventually(lambda: all("keeps the old ones" in it.log() for it in others))
    assert [it.poll() for it in others] == [None] * 3


@pytest.mark.fetches(*FETCH)
def test_a_worker_with_a_withdrawn_candidate_restarts(site):
    script, release = site.linked().write("bin/console", WORKER % LIBRARIES), site.release(["set", ENV, "HOST=db2"])
    worker = site.world.spawn("php", "-dcfgstore.release=canary", script, "messenger:consume", env=site.host.env())
    eventually(lambda: "ready" in worker.log())
    site.host.call("releases/withdraw", release)
    eventually(lambda: worker.log().count("ready") == 2)


def test_link_refuses_what_would_break_the_application(site):
    site.host.ctl("env", "create", "shop/empty")
    assert "does not exist" in site.refusal(environment="shop/missing")
    assert "has no variables" in site.refusal(environment="shop/empty")
    for name, text in {"artisan": "", ".env": "", ".env.prod": "DEBUG=1", ".user.ini": "cfgstore.data_dir=/a"}.items():
        site.write(name, text)
    site.write("../ini/allow.ini", "cfgstore.env_allow=URL")
    message = site.refusal()
    assert all(it in message for it in ("changes DEBUG", ".user.ini", "APP_ENV is not allowed"))


def test_a_link_survives_a_new_cluster_and_needs_a_grant_there(site):
    pool = site.linked().pool()
    assert pool.respond(site.page)[1] == URL
    member = create(site.host)
    site.set("HOST=db2")
    eventually(lambda: pool.respond(site.page)[1] == f"db2/{PASSWORD}")
    member.ctl("env", "revoke", ENV)
    eventually(lambda: "cfgctl env grant" in pool.respond(site.page)[1])
    eventually(lambda: pool.respond(site.page) and "failed to decrypt" in member.try_ctl("cluster", "status").stdout)
    assert "granted" in member.try_ctl("env", "link", ENV, site.dir).stderr
    assert pool.respond(site.page)[1] == f"db2/{PASSWORD}"
    web = add_host(member, site.world.host("web", variables=member.variables).start())
    assert f"env grant {ENV} --host {web.name}" in web.try_ctl("env", "link", ENV, site.dir).stderr


@pytest.mark.isolated
def test_link_and_doctor_examine_running_pools(site):
    site.world.dir.chmod(0o755)
    site.pool(pool="stranger", config="user = nobody\nenv[HOST] = db2\nenv[APP_ENV] = prod")
    site.pool(pool="jail", config=f"chroot = {site.dir}")
    site.pool(pool="documents", config="php_admin_value[cfgstore.env] = /document")
    extension = Path(shutil.copy(harness.BUILD / "cfgstore.so", site.world.dir))
    site.pool(pool="old", build=site.world.dir)
    said = site.refusal("--pool=stranger", "--pool=jail")
    assert all(it in said for it in ("(user nobody) cannot get", "sets for HOST;", "runs in a chroot"))
    extension.unlink()
    assert "was replaced" in site.refusal("--pool=old")
    assert "pool named typo" in site.refusal("--pool=typo")
    ctl = f"setpriv --reuid=nobody {shutil.copy(harness.BUILD / 'cfgctl', site.world.dir)}"
    assert "sudo" in site.sh(f"{ctl} env link {ENV} . --force 2>&1", check=False)
    done = site.host.try_ctl("env", "link", ENV, site.dir, "--pool=documents")
    assert done.returncode == 0 and "php_admin_value[cfgstore.env]" in done.stderr
    site.links.write_text(f"{site.links.read_text()}{site.dir}/public = shop/missing\n")
    for name in "blog/.env.local", "blog/index.php":
        site.write(name)
    findings = json.loads(site.host.try_ctl("--json", "doctor").stdout)["findings"]
    assert [it["level"] for it in findings if it["message"].startswith("link of")] == ["ok", "warning", "problem"]


@pytest.mark.parametrize("settings", ["variables_order=GPCS", "variables_order=GPCS -d auto_globals_jit=0"])
def test_env_run_adds_only_its_own_names_to_the_env_array(site, settings):
    site.set("database.default.username=crm")
    line = f"{harness.BUILD}/cfgctl env run {ENV} -- env -u APP_ENV HOST=mine php -d {settings}"
    seen = json.loads(site.sh(f"{line} -r 'echo json_encode($_ENV);'"))
    assert seen == {"DB_PASSWORD": PASSWORD, "HOST": "mine", "URL": URL, "database.default.username": "crm"}


def test_a_new_name_or_key_of_a_laravel_application_is_warned_of(site):
    def said(*words, verb="set"):
        done = site.host.try_ctl("env", verb, ENV, *words)
        assert done.returncode == 0, done.stderr
        return done.stderr

    assert said("APP_NAME=Shop") == said("APP_NAME=Store") == said("APP_KEY=first") == said("APP_NAME=Store") == ""
    assert "REDIS_PREFIX, CACHE_PREFIX, SESSION_COOKIE" in said("APP_NAME=Sale")
    assert "queued jobs" in said("APP_NAME", verb="unset")
    assert "for SESSION_COOKIE," in said("APP_NAME=A", "REDIS_PREFIX=a", "CACHE_PREFIX=b", "SESSION_COOKIE=${APP_NAME}")
    assert said("APP_NAME=B", "SESSION_COOKIE=c") == ""
    assert "APP_PREVIOUS_KEYS" in said("APP_KEY=second", "--yes")


@pytest.mark.fetches(*FETCH)
@pytest.mark.parametrize("library", LOADERS)
def test_a_script_that_loads_the_file_of_the_tests_stops(site, library):
    site.linked().write(".env.testing", "APP_ENV=testing\nHOST=scratch")
    load = LOADERS[library].replace("'.env'", "'.env.testing'").replace("'.'", "'.', '.env.testing'")
    site.write("reset.php", f"<?php require '{LIBRARIES}/autoload.php'; require '{library}/autoload.php'; {load}")
    site.write("lint.php", "<?php file('.env.testing');")
    assert site.sh("for it in reset lint; do php $it.php >/dev/null; echo $?; done").split() == ["255", "0"]
