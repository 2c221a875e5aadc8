"""Five real applications follow the store, and canary releases keep harmful changes from them."""

import json
import shlex
from pathlib import Path

import pytest
from features.applications import sites
from guides import pages
from harness import eventually, run

pytestmark = [
    pytest.mark.long, pytest.mark.isolated,
    pytest.mark.fetches("scripts/fetch/get-framework.sh", "applications", "bookworm"),
]
each_sapi = pytest.mark.parametrize("sapi", ["fpm", "module"])

# A setting whose text appears on the front page.
VISIBLE = {
    "WordPress": "wp-config.WP_CONTENT_URL",
    "MediaWiki": "LocalSettings.wgSitename",
    "Roundcube": "config.inc.product_name",
    "phpMyAdmin": "config.inc.Servers.1.verbose",
    "DokuWiki": "local.title",
}
# A change that breaks the front page without a server error, and the status that it gives.
HARMFUL = {
    "WordPress": ("env.DB_NAME", "blog2", 302),
    "Roundcube": ("config.inc.db_dsnw", "mysql://app:wrong@127.0.0.1/mail", 200),
    "phpMyAdmin": ("config.inc.Servers.1.password", "wrong", 200),
    "DokuWiki": ("local.savedir", "/missing", 200),
}


@pytest.fixture(scope="module")
def host(shared_world):
    host = shared_world.store()
    for name, file in sites.install(shared_world).items():
        Path(f"{file}.original").write_text(file.read_text())
        sites.connect(host, name, file)
    return host


@pytest.fixture
def get(world, host, name, sapi):
    get = sites.serve(world, host, name, sapi)
    page = eventually(get)
    assert page.status == 200, page.text
    return get


def release(host, get, path, value):
    """Requests the front page until a release has stopped running, and returns its status and the responses."""
    printed = host.ctl("--json", "set", path, json.dumps(value), "--propose", "--comment=test")
    proposed = json.loads(printed)["change_set"]
    (commands,) = pages.section("docs/env/variables.md", "Try a change on some requests")
    command = commands.splitlines()[1].replace("ID", str(proposed))
    host.ctl(*shlex.split(command)[1:], "--steps=50%", "--every=0", "--slow=10m")
    responses = []
    while (status := host.call("releases/status", {"id": proposed})["change_set"])["state"] == "RELEASING":
        assert len(responses) < 20_000, status
        responses += [get() for _ in range(5)]
    return status, responses


@each_sapi
@pytest.mark.parametrize("name", VISIBLE)
def test_a_value_changes_live_and_survives_an_outage(host, get, name, sapi):
    for text in f"first-{sapi}", f"second-{sapi}":
        assert text not in get().text
        host.ctl("set", f"/{name}/{VISIBLE[name]}", json.dumps(text))
        assert text in get().text
    host.kill()
    try:
        assert text in get().text
    finally:
        host.start()


@each_sapi
@pytest.mark.parametrize("name", VISIBLE)
def test_a_harmless_change_is_published(host, get, name, sapi):
    status, _ = release(host, get, f"/{name}/{VISIBLE[name]}", f"released-{sapi}")
    assert status["state"] == "PUBLISHED", status
    eventually(lambda: f"released-{sapi}" in get().text)


@each_sapi
@pytest.mark.parametrize("name", HARMFUL)
def test_a_harmful_change_is_not_published(host, get, name):
    (path, value, broken_status), size = HARMFUL[name], len(get().body)
    stored = host.ctl("get", "--prefix", f"/{name}/")
    status, responses = release(host, get, f"/{name}/{path}", value)
    broken = [page.status for page in responses if len(page.body) < size / 2]
    print(f"{len(broken)} of {len(responses)} pages were broken.\n{host.ctl('release', 'status', status['id'])}")
    assert set(broken) == {broken_status}
    assert status["state"] == "WITHDRAWN", status
    assert host.ctl("get", "--prefix", f"/{name}/") == stored
    eventually(lambda: all(len(get().body) > size / 2 for _ in range(20)))


def part(ours, theirs, missing):
    """Returns what `theirs` has under the names of `ours`, and adds its other names to `missing`."""
    if not isinstance(ours, dict):
        return theirs
    missing |= theirs.keys() - ours.keys()
    return {name: part(item, theirs[name], missing) for name, item in ours.items()}


@pytest.mark.parametrize(("file", "variable", "left_out"), [
    ("/usr/share/wordpress/wp-config-sample.php", None, "ABSPATH table_prefix"),
    ("/etc/mediawiki/LocalSettings.php.original", None, "1 args dbname wgLogos wgMainCacheType wgSharedTables"),
    ("/usr/share/roundcube/config.inc.php.sample", "config", "db_dsnw"),
    ("/etc/roundcube/defaults.inc.php", "config", "log_dir temp_dir"),
    ("/usr/share/phpmyadmin/config.sample.inc.php", "cfg", ""),
    ("/usr/share/phpmyadmin/libraries/config.default.php", "cfg", "TempDir VersionCheck"),
    ("/etc/dokuwiki/dokuwiki.php", "conf", ""),
    ("/etc/dokuwiki/license.php", "license", "url"),
    ("/etc/dokuwiki/mediameta.php", "fields", ""),
    ("/etc/dokuwiki/mysql.conf.php.example", "conf", ""),
])
def test_imported_values_equal_those_of_php(world, host, file, variable, left_out):
    sites.write(world.dir / "file.php", Path(file).read_text())
    (world.dir / "includes").mkdir()
    for included in "wp-settings.php", "includes/PlatformSettings.php":
        (world.dir / included).touch()
    # Each file gets its own key, because --skip-code keeps the settings that a key already has.
    host.ctl("apply", "-f", world.dir / "file.php", f"--prefix={file}/", "--skip-code")
    ours = json.loads(host.ctl("get", f"{file}/file"))
    theirs = json.loads(run(*sites.PHP, "-r", """
        const MEDIAWIKI = 1, CACHE_NONE = 0, CACHE_DB = 1, RCUBE_INSTALL_PATH = '/', ROOT_PATH = '/', TEMP_DIR = '/';
        function wfLoadSkin() {}
        $given = get_defined_constants() + ['IP' => 1];
        $variables = (function ($IP) { require './file.php'; return get_defined_vars(); })('.');
        echo json_encode(array_diff_key(get_defined_constants() + $variables, $given), JSON_PRESERVE_ZERO_FRACTION);
    """, cwd=world.dir).stdout)
    missing = set()
    assert json.dumps(ours) == json.dumps(part(ours, theirs[variable] if variable else theirs, missing))
    assert sorted(missing) == left_out.split()
