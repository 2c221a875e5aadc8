"""`link --cache-config` with a real Laravel."""

import fcntl
import json
import os
import shutil
import signal
from pathlib import Path

import harness
import pytest
from operations.containers.containers import APP, php_fpm
from operations.containers.test_entrypoint import NAME, new_token, start
from features.environments import test_frankenphp as frankenphp
from features.environments.cached_site import (
    ENV, EXTENSIONS, PASSWORD, USER, USER_ID, CachedSite, install, processes, records,
)
from features.environments.frameworks import FETCH
from features.environments.keys import switch_off
from features.environments.saved import change
from features.environments.status import until_found, until_warned
from harness import eventually, run
from operations.join.joining import create

pytestmark = [pytest.mark.root, pytest.mark.isolated, pytest.mark.fetches(*FETCH)]
STAMP = "bootstrap/cache/config.cfgstore"
IN_BUILDER = "PHP_SAPI === 'cli'"
# This makes an older Laravel write its cache as 13.39 does, in an application that has turned notices off.
REPLACING = """$app->booted(fn () => error_reporting(E_ALL & ~E_NOTICE & ~E_DEPRECATED));
$app->extend('files', fn () => new class extends Illuminate\\Filesystem\\Filesystem {
    public function put($path, $contents, $lock = false) { $this->replace($path, $contents); }
});
return $app;"""


@pytest.fixture(scope="module")
def installed(shared_world):
    return install(shared_world)


@pytest.fixture
def site(world, installed):
    return CachedSite(world, installed)


def findings(site):
    return "\n".join(it for it in site.host.try_ctl("doctor").stdout.splitlines() if "Laravel's configuration" in it)


def test_each_change_arrives_at_once_and_is_then_cached(site):
    site.serve(f"open_basedir={site.top}:{site.installed}:/usr/share/php", "register_argc_argv=0")
    assert "no build is recorded" in site.explained()
    assert site.cached_page()["digest"] == site.real_digest()
    assert f"cached in memory for user {USER}" in findings(site)
    old = records()
    site.set("TITLE=Big Sale", "HOSTS=c")
    page = site.page()
    assert (page["is_cached"], page["slug"], page["hosts"]) == (False, "big-sale", ["c"])
    assert not old[0].exists()
    assert site.cached_page()["digest"] == site.real_digest(TITLE="Big Sale", HOSTS="c")
    (site.root / ".env").write_text("FROM_FILE=second\n")
    assert site.page()["from_file"] == site.cached_page()["from_file"] == "second"
    assert len(records()) == 1 and site.logged() == ""


def test_a_request_cannot_change_the_configuration_of_the_next(site):
    site.serve()
    before = site.cached_page(BEFORE="putenv('FROM_FILE=script');")
    site.page(AFTER="config(['shop.hosts.0' => 'tenant']); config('shop.objects.1.b')->a[] = 2;")
    assert site.page() == before and before["from_file"] == "first"


def test_other_writes_new_workers_and_an_outage_need_no_build(site):
    site.serve(config="pm.max_requests = 2")
    page, built = site.cached_page(), records()
    site.host.ctl("put", "/other", "1")
    for event in site.host.stop, site.host.start:
        event()
        assert [site.page() for _ in range(3)] == [page] * 3
    assert records() == built


def test_the_saved_copy_is_cached_and_an_override_replaces_that_cache(site):
    change(site.host, site.host, "HOSTS=saved", readers=1)
    switch_off(site.host)
    site.serve()
    assert site.cached_page()["digest"] == site.real_digest(HOSTS="saved") and "saved copy" in site.logged()
    site.host.ctl("env", "override", ENV, "DB_PASSWORD=emergency")
    assert site.page()["password"] == site.cached_page()["password"] == "emergency"
    site.host.start()
    site.set("HOSTS=later")
    eventually(lambda: site.page()["hosts"] == ["later"])
    assert site.cached_page()["password"] == "emergency"
    site.host.ctl("env", "override", ENV, "--remove", "--force")
    assert site.page()["password"] == site.cached_page()["password"] == PASSWORD
    assert len(records()) == 1


def test_no_secret_reaches_a_file_or_opcache_and_users_share_nothing(site):
    run("install", "-d", "-m777", compiled := site.top / "opcache")
    other = site.top / "other.sock"
    second = f"[other]\nlisten = {other}\nuser = nobody\ngroup = {USER}\npm = static\npm.max_children = 1"
    site.serve(f"opcache.file_cache={compiled}", config=second)
    scripts = site.cached_page(AFTER="return array_keys(opcache_get_status()['scripts']);")["result"]
    assert scripts and not [it for it in scripts if "bootstrap/cache/config" in it]
    assert not site.page(address=other)["is_cached"]
    assert site.cached_page(address=other)["password"] == PASSWORD
    assert [(it.owner(), it.stat().st_mode & 0o777) for it in records()] == [(USER, 0o600), ("nobody", 0o600)]
    assert run("grep", "-rlF", PASSWORD, site.top, "/dev/shm", check=False).stdout == ""
    assert any(compiled.rglob("*.bin"))


def test_a_laravel_that_replaces_the_file_is_cached_and_leaves_no_secret(site):
    bootstrap = site.root / "bootstrap/app.php"
    bootstrap.write_text(bootstrap.read_text().replace("return $app;", REPLACING))
    run("install", "-d", "-m777", temporary := site.top / "tmp")
    site.artisan("config:cache", TMPDIR=temporary)
    site.serve(f"sys_temp_dir={temporary}")
    assert site.cached_page()["password"] == PASSWORD
    assert run("grep", "-rlF", PASSWORD, site.top, "/dev/shm", check=False).stdout == ""


def test_deployments_and_rollbacks_have_their_own_configuration(site):
    site.serve()
    first = site.root
    site.cached_page()
    site.deploy()
    assert site.cached_page()["digest"] == site.real_digest() != site.real_digest(first)
    assert site.page(root=first)["is_cached"] and len(records()) == 2
    site.set("DB_PASSWORD=second")
    site.cached_page()
    assert len(records()) == 1
    assert site.page(root=first)["password"] == site.cached_page(root=first)["password"] == "second"
    shutil.rmtree(first)
    site.add_config("config(['app.edited' => 1]); return [];")
    site.artisan("config:cache")
    assert site.cached_page(AFTER="return config('app.edited');")["result"] == 1 and len(records()) == 1


@pytest.mark.parametrize("max_requests", [0, 1])
def test_a_canary_has_its_own_cache_until_it_is_withdrawn(site, max_requests):
    site.serve(config=f"pm.max_requests = {max_requests}")
    canary, cached = site.start_canary("TITLE=Trial"), set()

    def has_both():
        page = site.page()
        cached.update([(page["title"], page["slug"])] * page["is_cached"])
        return len(cached) >= 2

    eventually(has_both)
    assert cached == {("My Shop", "my-shop"), ("Trial", "trial")}
    site.host.call("releases/withdraw", canary)
    assert {(it["slug"], it["is_cached"]) for it in (site.page() for _ in range(10))} == {("my-shop", True)}
    assert len(records()) == 1


def test_config_clear_turns_it_off_and_commands_never_use_it(site):
    site.serve()
    site.cached_page()
    assert site.page(AFTER="return getenv('CFGSTORE_CACHE_CONFIG');")["result"] == "1"
    assert "shell" in site.artisan("config:show", "shop.slug", TITLE="Shell").stdout
    site.artisan("config:clear")
    assert not site.page()["is_cached"] and records() == []
    assert "run `php artisan config:cache`" in site.explained() and "not cached" in findings(site)
    for _ in range(2):
        assert site.page(AFTER="return Illuminate\\Support\\Facades\\Artisan::call('config:cache');")["result"] == 0
        assert site.cached_page()["digest"] == site.real_digest()
    assert (site.root / STAMP).read_text() == ""


def test_link_offers_keeps_and_removes_the_option(site):
    def link(*options):
        done = site.host.try_ctl("env", "link", ENV, site.current, *options)
        assert done.returncode == 0, done.stderr
        advice = "".join(it for it in done.stderr.splitlines() if "config:cache" in it)
        return advice, site.links.read_text().split(ENV)[-1].split()

    site.serve()
    site.cached_page()
    assert link() == ("", ["cache-config"]) and records()
    assert link("--no-cache-config") == ("", []) and records() == []
    site.artisan("config:cache")
    assert not site.page()["is_cached"] and not (site.root / STAMP).exists() and records() == []
    assert "--cache-config to get the speed of config:cache" in link()[0]
    assert "run `php artisan config:cache`" in link("--cache-config")[0]
    assert link("--keep-config-cache")[1] == ["keep-config-cache"]
    link("--cache-config")
    site.artisan("config:cache")
    site.cached_page()
    assert "run `php artisan config:cache`" in site.host.try_ctl("env", "unlink", site.current, "--force").stderr
    assert records() == []


def test_a_pool_has_the_option_and_a_real_cache_only_asks_for_it(site):
    site.artisan("config:clear")
    site.links.unlink()
    site.artisan("config:cache", TITLE="Image", HOSTS="none")
    site.serve(config=f"php_admin_value[cfgstore.environment] = {ENV} cache-config\nenv[FROM_FILE] = pool")
    assert site.cached_page()["digest"] == site.real_digest(FROM_FILE="pool")
    assert "cached in memory" in findings(site) and "cached in memory" in site.explained("--pool=shop")
    assert b"'image'" in (site.root / "bootstrap/cache/config.php").read_bytes()


def test_the_builder_has_the_pools_limits_store_and_extensions(site):
    site.host.ctl("put", "/shop/limit", "7")
    site.add_config("""return [
        array_values(array_filter(['exec', 'system', 'pcntl_exec', 'posix_getuid'], 'function_exists')),
        @file_get_contents('/etc/passwd'), posix_getuid(), umask(), cfgstore_get('limit'), ini_get('user_agent'),
    ];""")
    own = {"disable_functions": "system", "extension": "posix", "cfgstore.prefix": "/shop/"}
    own["open_basedir"] = f"{site.top}:{site.installed}:/usr/share/php"
    site.serve("disable_functions=exec", config="\n".join(f"php_admin_value[{it}] = {own[it]}" for it in own))
    text = "'it''s' \"${HOME}\" ;\\\nextension=none\\"
    fields = {"TEXT": text, "BEFORE": "ini_set('user_agent', $_SERVER['TEXT']); umask(2);"}
    page = site.cached_page(AFTER="return config('extra');", **fields)
    assert page["result"] == [["posix_getuid"], False, USER_ID, 2, 7, text]


def test_a_new_dotenv_file_and_a_real_cache_beside_the_stamp_are_noticed(site):
    site.serve()
    site.cached_page()
    (site.root / ".env.production").write_text("FROM_FILE=production")
    assert site.cached_page()["from_file"] == "production"
    site.add_config("return [2];")
    site.artisan("config:cache", CFGSTORE_LINKS="/dev/null", TITLE="", HOSTS="")
    assert site.cached_page(AFTER="return config('extra');")["result"] == [2]
    assert f"is still in {site.root}/bootstrap/cache/config.php" in findings(site)


def test_a_value_that_a_settings_page_saves_is_cached(site):
    site.serve(workers=2)
    site.cached_page()
    harness.run("chown", "www-data", site.root / ".env")
    site.page(AFTER="return file_put_contents(base_path('.env'), \"\\nTITLE=Saved\\n\", FILE_APPEND);")
    assert [site.page()["slug"] for _ in range(4)] == ["saved"] * 4
    assert site.cached_page()["slug"] == "saved"


def test_the_web_servers_app_env_chooses_the_dotenv_file(site):
    site.host.ctl("env", "unset", ENV, "APP_ENV")
    site.serve(config="env[APP_ENV] = blue")
    for text in "old", "new":
        for name, fields in {"blue": {}, "green": {"APP_ENV": "green"}}.items():
            (site.root / f".env.{name}").write_text(f"FROM_FILE={text}-{name}")
            assert site.page(**fields)["from_file"] == site.cached_page(**fields)["from_file"] == f"{text}-{name}"


def test_a_working_pool_does_not_hide_one_that_cannot_build(site):
    parts = [str(it) for it in site.root.iterdir() if it.name != "artisan"] + [f"{site.root}/.env.production"]
    site.serve(f"open_basedir={':'.join(parts)}:{site.installed}:/usr/share/php", "display_errors=0")
    site.respond()
    site.serve()
    site.cached_page()
    assert all(it in findings(site) for it in ("artisan lies outside of open_basedir", "cached in memory"))


def test_link_and_doctor_name_what_a_closed_dotenv_file_loses(site):
    site.serve()
    (dotenv := site.root / ".env").chmod(0)
    link, lost = ("env", "link", ENV, site.current, "--pool=shop"), ".env, and so lacks FROM_FILE"
    for option, is_refused in ("--cache-config", True), ("--no-cache-config", False):
        done = site.host.try_ctl(*link, option)
        assert lost in done.stderr and bool(done.returncode) == is_refused
    assert lost in site.host.try_ctl("doctor").stdout
    dotenv.write_text("TITLE=stored\n")
    site.host.ctl(*link, "--cache-config")


def test_only_laravel_starts_a_build(site):
    site.serve()
    code = f"exit(json_encode(is_file('{site.root}/' . getenv('APP_CONFIG_CACHE'))));"
    assert site.respond(BEFORE=code)[1] == "false"
    assert records() == []


FAILURES = {
    "closure": ("return [fn () => 1];", "serializ"),
    "exception": (f"return {IN_BUILDER} ? throw new Error('bad ' . env('DB_PASSWORD')) : [];", "bad ${DB_PASSWORD}"),
    "fatal": (f"return {IN_BUILDER} ? eval('function strlen() {{}}') : [];", "Cannot redeclare"),
    "exit": (f"return {IN_BUILDER} ? exit : [];", "wrote no configuration"),
    "size": ("return [str_repeat('x', 3 << 20)];", "more than 2 MiB"),
    "class": ("if (!enum_exists('Own')) { enum Own { case A; } } return [Own::A];", "cannot restore"),
}


@pytest.mark.parametrize("kind", FAILURES)
def test_a_failed_build_costs_only_speed_and_is_explained(site, kind):
    code, reason = FAILURES[kind]
    site.add_config(code)
    site.serve("opcache.enable=0", "display_errors=0")
    eventually(lambda: site.page()["slug"] == "my-shop" and "is not cached" in site.logged(), pause=0.2)

    def is_explained():
        assert not site.page()["is_cached"]
        for text in site.explained(), findings(site):
            assert reason in text, text

    eventually(is_explained)
    assert site.logged().count("is not cached") == 1 and PASSWORD not in site.logged()
    site.add_config("return [];")
    site.artisan("config:cache")
    site.cached_page()


@pytest.mark.parametrize("victim", ["artisan config:cache", "supervises"], ids=["builder", "supervisor"])
def test_no_request_waits_and_builders_are_limited_and_replaced(site, victim):
    roots, gate = [site.root], site.top / "gate"
    for _ in range(2):
        site.deploy()
        roots.append(site.root)
    lock = site.world.enter_context(gate.open("w"))
    fcntl.flock(lock, fcntl.LOCK_EX)
    site.serve()
    for root in roots:
        site.add_config(f"if ({IN_BUILDER}) flock(fopen('{gate}', 'r'), LOCK_SH); return [];", root)
    assert [site.page(root=it)["is_cached"] for it in roots * 2] == [False] * 6
    eventually(lambda: len(processes("artisan config:cache")) == len(processes("supervises")) == 2)
    for pid in processes("config:cache"):
        assert not [it for it in ("cmdline", "environ") if PASSWORD in Path(f"/proc/{pid}/{it}").read_text()]
    for pid in processes(victim):
        os.kill(pid, signal.SIGKILL)
    eventually(lambda: not processes("config:cache"))
    lock.close()
    assert [site.cached_page(root=it)["slug"] for it in roots] == ["my-shop"] * 3


def test_a_php_that_cannot_load_the_extension_runs_no_application(site):
    site.serve()
    library = site.installed / "cfgstore.so"
    site.world.callback(library.chmod, 0o755)
    library.chmod(0o700)
    site.page()
    eventually(lambda: "cannot load the web server's cfgstore extension" in site.explained())
    assert not (site.root / "bootstrap/cache/config.php").exists()
    library.chmod(0o755)
    site.cached_page()


def test_a_damaged_record_is_built_again(site):
    site.serve(config="pm.max_requests = 1")
    page = site.cached_page()
    for damage in (lambda it: it[:-200] + b"A" * 20 + it[-180:]), (lambda it: it[:-200]), (lambda it: b""):
        (record,) = records()
        record.write_bytes(damage(record.read_bytes()))
        assert not site.page()["is_cached"] and site.cached_page() == page


def test_a_strangers_folder_is_not_used(site):
    run("install", "-d", "-m777", "-o", "nobody", folder := f"/dev/shm/cfgstore.config.{USER_ID}")
    site.serve()
    assert not site.page()["is_cached"] and records() == []
    assert all(f"{folder} is not a private folder" in it for it in (site.logged(), site.explained(), findings(site)))


def test_the_mirror_keeps_its_room(site):
    run("mount", "-o", "remount,size=16m", "/dev/shm")
    site.world.callback(run, "mount", "-o", "remount,size=1g", "/dev/shm")
    site.serve()
    site.cached_page()
    (filler := Path("/dev/shm/filler")).write_bytes(bytes(9 << 20))
    site.set("TITLE=Full")
    assert site.page()["slug"] == "full" and records() == [] and "kept for the mirror" in site.explained()
    filler.unlink()
    site.cached_page()
    site.add_config("return [str_repeat('x', 1 << 20)];")
    site.artisan("config:cache")
    site.page()
    eventually(lambda: "their share of /dev/shm" in site.explained())


def follows_changes(site, page):
    for title in "First", "Second":
        site.set(f"TITLE={title}")
        assert eventually(page)["slug"] == title.lower()
        site.until_cached(page)
        digest = site.real_digest(TITLE=title)
        assert {(it["is_cached"], it["digest"]) for it in (page() for _ in range(10))} == {(True, digest)}


def test_apache(site):
    follows_changes(site, site.serve_with_apache())


@pytest.mark.long
@frankenphp.needs_server
def test_threads(site):
    port, config = harness.free_port(), site.world.dir / "Caddyfile"
    config.write_text(frankenphp.CADDYFILE % (frankenphp.THREADS, port, site.root / "public"))
    (site.top / "php.ini").write_text(f"extension={frankenphp.EXTENSION}\ncfgstore.timeout=60\nerror_log={site.log}\n")
    env = site.host.env(PHPRC=site.top, XDG_DATA_HOME=site.world.dir)
    frankenphp.wait_for_start(site.world.spawn(frankenphp.SERVER, "run", "--config", config, env=env))
    follows_changes(site, lambda: harness.request("GET", f"http://127.0.0.1:{port}/index.php").json())


def test_a_container_with_a_read_only_image(site):
    world, image = site.world, site.world.dir / "app"
    run("cp", "-r", site.root, image)
    if (site.installed / "libraries").exists():
        run("cp", "-r", site.installed / "libraries", image)
        files = run("grep", "-rlF", site.installed, image).stdout.splitlines()
        run("sed", "-i", f"s#{site.installed}#{APP}#g", *files)
    (image / STAMP).rename(image / "bootstrap/cache/config.php")
    member = create(site.host)
    port, command = php_fpm(world)
    env = {"CFGSTORE_JOIN_TOKEN": new_token(member, f"--env={ENV}"), NAME: f"{ENV} cache-config"}
    web = start(world, *command, *(f"-dextension={it}" for it in EXTENSIONS), env=env)
    assert site.cached_page(root=Path(APP), address=port)["password"] == PASSWORD
    site.set("TITLE=Sale", "--wait")
    assert site.cached_page(root=Path(APP), address=port)["slug"] == "sale"
    assert json.loads(web.exec("cfgctl", "env", "explain", APP, "--json"))["cache_config"][0]["state"] == "cached"


@pytest.mark.parametrize("mistake", ["echo 'FROM_FILE=two words' >.env", "chmod 0 .env"])
def test_a_broken_dotenv_leaves_the_last_cache_in_use(site, mistake):
    site.serve(workers=2)
    site.cached_page()
    run("sh", "-c", f"{mistake}; touch .env", cwd=site.root)
    assert [site.page()["from_file"] for _ in range(4)] == ["first"] * 4
    assert "keeps its configuration from before the last edit" in site.logged()
    assert ".env" in until_found(site.host, "broken_file")
    assert "requests fail from now on" in site.host.try_ctl("env", "set", ENV, "TITLE=Later").stderr

    run("sh", "-c", "echo FROM_FILE=second >.env; chmod 644 .env", cwd=site.root)
    assert site.cached_page()["from_file"] == "second"
    until_warned(site.host)
