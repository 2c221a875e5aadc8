"""What `cfgctl env setup` finds out about a change, and what the status makes of a cache that hides one."""

import json

import harness
import pytest
from features.environments.frameworks import FETCH, LARAVEL, SYMFONY
from features.environments.keys import PROD
from features.environments.moving import PASSWORD, Move
from features.environments.status import until_current, until_found, until_warned
from features.environments.unix_users import SHOP

pytestmark = [pytest.mark.root, pytest.mark.fetches(*FETCH)]
DOTENV = f"APP_ENV=prod\nDB_HOST=db1\nDB_PASSWORD={PASSWORD}\n"
OWN_APPLICATION = """new class(dirname(__DIR__)) extends Foundation\\Application {
    public function getCachedConfigPath() { return $this->basePath('%s'); }
};"""
PAGE = """<?php require __DIR__ . '/../vendor/autoload.php';
$app = require __DIR__ . '/../bootstrap/app.php';
$app->make(Illuminate\\Contracts\\Console\\Kernel::class)->bootstrap();
echo config('shop.password');"""
CONFIG = "<?php return ['password' => env('DB_PASSWORD')];"
# Laravel's own defaults would read the variable.
NO_DATABASES = "<?php return ['connections' => array_fill_keys(['mysql', 'mariadb', 'pgsql', 'sqlsrv'], [])];"


@pytest.fixture
def move(world):
    return Move(world)


@pytest.fixture
def laravel(move):
    return move.install(LARAVEL).write({".env": DOTENV, "config/shop.php": CONFIG, "public/index.php": PAGE})


def result_of(move, *options):
    done = move.setup("--json", *options)
    assert done.returncode == 0 and PASSWORD not in done.stdout + done.stderr, done.stderr
    return json.loads(done.stdout.splitlines()[1])


def cache_always_in(move, cache):
    """Makes Laravel ignore APP_CONFIG_CACHE, and builds its cache."""
    code = (move.dir / "bootstrap/app.php").read_text()
    code = code.replace("new Foundation\\Application(dirname(__DIR__));", OWN_APPLICATION % cache)
    move.write({"bootstrap/app.php": code}).sh(f"php artisan config:cache; test -f {cache}")


def files_of(move):
    return {file: file.read_bytes() for file in move.dir.rglob("*") if file.is_file()}


def serve(move):
    """Returns a function that requests the page."""
    extensions = (f"extension={name}" for name in ("ctype", "iconv", "mbstring", "tokenizer"))
    settings = *extensions, f"cfgstore.data_dir={move.host.dir}", f"error_log={move.dir}/storage/php.log"
    pool = harness.Fpm(move.world, *settings, workers=1, config=f"user = {SHOP}", env=move.host.env())
    return lambda: pool.respond(move.dir / "public/index.php")[1]


def test_a_change_reaches_laravel_and_the_check_leaves_no_trace(laravel):
    laravel.sh("php artisan config:cache")
    before = files_of(laravel)
    result = result_of(laravel)
    assert result["change"] == "arrives" and "DB_PASSWORD" in result["change_checked"]

    after = files_of(laravel)
    assert {file.name for file in after if after[file] != before.get(file)} <= {"config.cfgstore"}
    assert laravel.host.ctl("env", "get", PROD, "DB_PASSWORD").strip() == PASSWORD


@pytest.mark.parametrize("cache", ["bootstrap/cache/config.php", "storage/framework/config.php"])
def test_a_laravel_with_a_fixed_cache_keeps_it_and_the_status_waits_for_it(laravel, cache):
    cache_always_in(laravel, cache)
    assert result_of(laravel)["change"] == "after_caching" and "keep-config-cache" in laravel.links.read_text()
    laravel.clean()
    assert (laravel.dir / cache).exists()

    changed = laravel.host.try_ctl("env", "set", PROD, "DB_PASSWORD=second")
    assert "only after `php artisan config:cache`" in changed.stderr
    until_found(laravel.host, "old_cache")
    laravel.sh("php artisan config:cache")
    until_current(laravel.host)
    assert laravel.sh("php public/index.php") == "second"


@pytest.mark.parametrize("options", [[], ["--keep-config-cache"]])
def test_a_request_gives_away_a_cache_that_its_link_does_not_know(laravel, options):
    cache_always_in(laravel, "storage/framework/config.php")
    assert result_of(laravel, "--no-check", *options)["change"] == "not_checked"
    laravel.host.ctl("env", "set", PROD, "DB_PASSWORD=second")
    page = serve(laravel)
    assert page() == PASSWORD and "which no change" in (laravel.dir / "storage/php.log").read_text()
    assert "repeat `sudo cfgctl env setup`" in until_found(laravel.host, "own_cache")

    assert result_of(laravel, "--allow-changes")["change"] == "after_caching"
    until_found(laravel.host, "old_cache")
    laravel.sh("php artisan config:cache")
    until_current(laravel.host)
    assert page() == "second"


@pytest.mark.parametrize("value", [f"'{PASSWORD}'", f"'mysql://shop:{PASSWORD}@db1'"])
def test_a_password_in_the_code_is_reported_until_it_is_gone(laravel, value):
    laravel.write({"config/shop.php": f"<?php return ['password' => {value}];"})
    laravel.write({"config/database.php": NO_DATABASES})
    result = result_of(laravel)
    assert result["change"] == "hidden" and "DB_PASSWORD does not arrive" in result["change_checked"]
    assert "DB_PASSWORD" in until_found(laravel.host, "hidden_change")

    laravel.write({"config/shop.php": CONFIG})
    assert result_of(laravel)["change"] == "arrives"
    until_warned(laravel.host)


def test_a_laravel_that_fails_with_a_changed_value_is_linked_unchecked(laravel):
    laravel.write({"config/shop.php": f"<?php return [match (strlen(env('DB_PASSWORD'))) {{ {len(PASSWORD)} => 1 }}];"})
    result = result_of(laravel)
    assert result["linked"] and result["change"] == "not_checked" and "UnhandledMatchError" in result["change_checked"]


@pytest.mark.parametrize("is_compiled", [False, True])
def test_symfony_gets_a_change_unless_its_container_has_the_value(move, is_compiled):
    move.install(SYMFONY).write({".env.local": DOTENV + "DATABASE_URL=mysql://db1/shop\n"})
    if is_compiled:
        parameter = "<?php $container->setParameter('password', $_SERVER['DB_PASSWORD']);"
        move.write({"config/packages/own.php": parameter})
    move.sh(f"php bin/console cache:warmup; chown -R {SHOP} .")
    before = files_of(move)

    result = result_of(move)
    assert result["change"] == ("hidden" if is_compiled else "arrives"), result
    assert ("var/cache/prod" in result["change_checked"]) == is_compiled and files_of(move) == before


def test_another_application_is_linked_unchecked(move):
    assert "Not checked: whether a change arrives" in move.write({".env": DOTENV}).setup().stdout
