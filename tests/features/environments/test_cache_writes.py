"""Laravel's `config:cache` leaves no secret in a file, however it writes. test_cache_config.py has a real Laravel."""

import os
import signal

import pytest
from features.environments.status import start, until_current, until_found
from features.environments.test_links import PASSWORD, Site

WRITES = {
    # Laravel does this up to 13.38.
    "put": "file_put_contents($cache, $text);",
    # Laravel does this from 13.39 on.
    "replace": """$new = tempnam(dirname($cache), basename($cache));
        chmod($new, 0755); file_put_contents($new, $text); rename($new, $cache);""",
    "locked": "file_put_contents($cache, $text, LOCK_EX);",
    "stream": """mkdir(dirname($cache)); $file = fopen("$cache.new", 'x');
        fwrite($file, $text); fsync($file); fclose($file); copy("$cache.new", $cache); unlink("$cache.new");""",
}
# Like Laravel, this turns each error that is reported into an exception.
COMMAND = """<?php
error_reporting(%s);
set_error_handler(fn ($level, $message) => error_reporting() & $level ? throw new Error($message) : true);
$cache = __DIR__ . '/' . (getenv('APP_CONFIG_CACHE') ?: 'bootstrap/cache/config.php');
$text = '<?php return ' . var_export([getenv('DB_PASSWORD')], true) . ';';
@unlink($cache);
%s
"""
CHECK = "echo json_encode([file_get_contents($cache) === $text, is_file($cache), require $cache]);"
NOTICES = {"notices": "E_ALL", "quiet": "E_ALL & ~E_NOTICE"}


def prepare(world):
    site = Site(world)
    for folder in "bootstrap/cache", "tmp":
        (site.dir / folder).mkdir(parents=True)
    return site


@pytest.fixture(scope="module")
def site(shared_world):
    return prepare(shared_world)


def command(site, code, notices="E_ALL", name="config:cache"):
    """Returns a command line whose temporary folder lies in the site."""
    site.write("artisan", COMMAND % (notices, code))
    return f"TMPDIR={site.dir}/tmp php -d open_basedir={site.dir} artisan {name}"


def written_files(site):
    files = [it for folder in ("bootstrap", "tmp") for it in (site.dir / folder).rglob("*") if it.is_file()]
    return {str(it.relative_to(site.dir)): it.read_text() for it in files}


@pytest.mark.parametrize("notices", NOTICES)
@pytest.mark.parametrize("way", WRITES)
def test_the_command_succeeds_and_leaves_at_most_the_marker(site, way, notices):
    line = command(site, WRITES[way] + CHECK, NOTICES[notices])
    for option, files in {"cache-config": {"bootstrap/cache/config.cfgstore": ""}, "": {}}.items():
        site.write("bootstrap/cache/config.php", "from before the link")
        assert site.linked(option).sh(line) == "[true,false,[]]"
        assert written_files(site) == files
        site.sh("rm -rf bootstrap/cache/config.php.cfgstore")


def test_a_killed_command_leaves_nothing(site):
    code = WRITES["replace"].replace("rename(", "echo 'ready'; sleep(3600); rename(")
    process = start(site, command(site.linked(), code, NOTICES["quiet"]))
    os.kill(process.pid, signal.SIGKILL)
    process.wait()
    assert written_files(site) == {}


def test_a_full_folder_does_not_fall_back_to_the_disk(site):
    code = "for ($count = 0; tempnam(dirname($cache), 'a'); $count++); echo $count;"
    assert site.linked().sh(command(site, code, NOTICES["quiet"])) == "16"
    assert written_files(site) == {}


def test_the_next_request_finds_no_file_of_the_last(site):
    code = "echo json_encode(@file_get_contents(\"$cache.new\")); file_put_contents(\"$cache.new\", $text);"
    page = site.linked().write("page.php", COMMAND % ("E_ALL", code))
    pool = site.pool()
    assert [pool.respond(page)[1] for _ in range(2)] == ["false", "false"]


def test_a_kept_cache_is_current_after_a_replacement_but_not_after_a_move(world):
    """Any command or request can build the cache with `Artisan::call()`."""
    site = prepare(world).linked("keep-config-cache")
    site.sh(command(site, WRITES["replace"], name="shop:deploy"))
    assert PASSWORD in (site.dir / "bootstrap/cache/config.php").read_text()
    until_current(site.host)
    site.set("DB_PASSWORD=second")
    site.sh("mv bootstrap/cache/config.php old.php")
    site.sh(command(site, "rename(__DIR__ . '/old.php', $cache);", name="shop:deploy"))
    until_found(site.host, "old_cache")
    site.sh(command(site, WRITES["replace"], name="shop:deploy"))
    until_current(site.host)
