"""An application's settings page writes `.env`, and shows what it has saved."""

import json
from urllib.parse import urlencode

import harness
import pytest
from features.environments.status import WORKER, start, until_current, until_found
from features.environments.test_links import ENV, PASSWORD, Site

WRITES = {
    "file_put_contents": "file_put_contents($file, $text)",
    "fwrite": "fwrite(fopen($file, 'w'), $text)",
    "fclose": "fputs($stream = fopen($file, 'w'), $text) & fclose($stream)",
    "rename": 'file_put_contents("$file.new", $text) && rename("$file.new", $file)',
    "copy": 'file_put_contents("$file.new", $text) && copy("$file.new", $file)',
}
# As many pages do, it drops the comments. It prints what the rest of its request has.
PAGE = """<?php $file = __DIR__ . '/../.env';
parse_str($argv[1] ?? $_SERVER['QUERY_STRING'], $form);
preg_match_all('/^(\\w+)=(.*)/m', file_get_contents($file), $lines);
$text = '';
foreach (array_replace(array_combine($lines[1], $lines[2]), $form) as $name => $value) {
    $text .= "$name=$value\\n";
}
echo @(%s) ? 'saved ' . getenv('HOST') : error_get_last()['message'];"""
APPENDING_PAGE = """<?php
echo @file_put_contents(__DIR__ . '/../.env', "$_SERVER[QUERY_STRING]\\n", FILE_APPEND) ? 'saved' : 'failed';"""
REPLACING_PAGE = """<?php $file = __DIR__ . '/../.env';
$text = preg_replace('/^HOST=.*/m', "HOST=$_GET[HOST]", file_get_contents($file));
echo @file_put_contents($file, $text) ? 'saved' : 'failed';"""
LINE_BY_LINE_PAGE = """<?php foreach (file($file = __DIR__ . '/../.env') as $index => $line) {
    @file_put_contents($file, $line, $index ? FILE_APPEND : 0) or exit('failed');
}"""


class SettingsSite(Site):
    def __init__(self, world, write="file_put_contents"):
        super().__init__(world)
        self.linked()
        self.file = self.write(".env", "APP_ENV=prod\nUNSTORED=1\n")
        self.settings = self.write("public/settings.php", PAGE % WRITES[write])
        self.server = self.pool()

    def save(self, **form):
        return self.server.respond(self.settings, urlencode(form))[1]

    def show(self, name="HOST"):
        return self.server.respond(self.page, f"names={name}")[1]

    def lines(self):
        return [line for line in self.file.read_text().splitlines() if not line.startswith("#")]

    def reported(self):
        """Returns what the console and other hosts learn."""
        hosts = self.host.call("hosts/environment", {"environment": ENV}).get("hosts", [])
        return json.dumps([it for host in hosts for it in host.get("findings", []) if it["cause"] == "edited"])


@pytest.fixture
def site(world):
    return SettingsSite(world)


@pytest.mark.parametrize("write", WRITES)
def test_a_value_is_saved_and_shown_and_a_secret_is_refused(world, write):
    site = SettingsSite(world, write)
    assert site.show() == "db1"
    assert site.save(HOST="db2") == ("saved db1" if write == "fwrite" else "saved db2")
    assert site.show() == "db2"
    assert site.save(UNSTORED=2) == "saved db2"
    assert site.show("URL") == site.sh(f"php {site.page}") == f"db2/{PASSWORD}"

    before = site.file.read_text()
    refusal = site.save(HOST="db3", DB_PASSWORD="typed-secret")
    assert "is refused" in refusal and "DB_PASSWORD" in refusal and "typed-secret" not in refusal
    assert site.show("URL") == f"db2/{PASSWORD}" and site.file.read_text() == before


def test_an_edit_outlasts_a_reboot_and_ends_when_the_store_is_written(site):
    site.write("artisan", WORKER.replace("echo 'ready';", "echo 'ready with ', getenv('HOST');"))
    neighbour = site.write("../blog/index.php")
    site.links.write_text(f"{site.dir} = {ENV}\n{neighbour.parent} = {ENV}\n")
    worker = start(site, "php artisan queue:work")
    site.save(HOST="db2")
    harness.eventually(lambda: "have changed" in worker.log())
    worker.kill()
    assert site.server.respond(neighbour, "names=HOST")[1] == "db1"

    site.server.stop()
    site.host.stop()
    for notes in site.host.dir.glob("mirror*/notes.1"):
        notes.unlink()
    site.host.start()
    assert f"HOST in {site.file}" in until_found(site.host, "edited")
    site.server = site.pool()
    assert site.show() == "db2"
    harness.eventually(lambda: "HOST" in site.reported())

    # The stored value is chosen, although it is the same as before. As on another host, cfgctl sees no link.
    cfgctl = harness.BUILD / "cfgctl", f"--endpoints={site.host.socket}"
    harness.run(*cfgctl, "env", "set", ENV, "HOST=db1", env=site.host.env(CFGSTORE_LINKS=str(site.dir / "no-links")))
    assert site.show() == "db1"
    until_current(site.host)

    assert site.save(HOST="db3") == "saved db3"
    site.host.ctl("env", "import", ENV, site.file, "--overwrite")
    until_current(site.host)
    site.set("HOST=db1")
    assert site.show() == "db1"

    # The page cannot change the outdated line into itself, so that line is corrected.
    assert "save again" in site.save(HOST="db3")
    until_current(site.host)
    assert site.save(HOST="db3") == "saved db3"


def test_a_set_of_the_stored_value_overrules_an_edit_that_the_host_has_not_reported(site):
    site.save(HOST="db2")
    site.server.stop()
    site.host.stop()
    for notes in site.host.dir.glob("mirror*/notes.1"):
        notes.unlink()
    site.host.start()

    assert "nothing to change" not in site.host.ctl("env", "set", ENV, "HOST=db1")
    assert site.sh(f"php {site.page}") == f"db1/{PASSWORD}"
    until_current(site.host)
    assert "nothing to change" in site.host.ctl("env", "set", ENV, "HOST=db1")


@pytest.mark.parametrize("write", ["file_put_contents", "fwrite", "rename"])
def test_a_save_that_repeats_an_overruled_value_fails_once_and_changes_nothing(world, write):
    site = SettingsSite(world, write)
    site.save(HOST="db2")
    site.set("HOST=db3")
    refusal = site.save(HOST="db2", UNSTORED=2)
    assert "has overruled: HOST" in refusal and "save again" in refusal
    assert site.show() == "db3" and site.lines() == ["APP_ENV=prod", "UNSTORED=1", "HOST=db3"]

    assert site.save(HOST="db2", UNSTORED=2).startswith("saved")
    assert site.show() == "db2" and "UNSTORED=2" in site.file.read_text()


def test_a_page_that_submits_the_stored_value_succeeds_and_its_line_stays_known(site):
    site.save(HOST="db2")
    site.set("HOST=db3")
    assert site.save(HOST="db3", UNSTORED=2) == "saved db3"
    until_current(site.host)
    site.set("HOST=db4")
    assert site.show() == "db4"
    assert "save again" in site.save(HOST="db3", UNSTORED=3)


def test_a_page_that_writes_line_by_line_loses_none_to_a_refusal(site):
    site.save(HOST="db2", LAST=1)
    site.set("HOST=db3")
    site.settings = site.write("public/lines.php", LINE_BY_LINE_PAGE)
    assert site.save() == "failed" and site.lines() == ["APP_ENV=prod", "UNSTORED=1", "HOST=db3", "LAST=1"]


def test_a_page_that_only_replaces_lines_saves_again_and_no_secret_reaches_the_file(site):
    site.save(HOST="db2", URL="other")
    site.set("HOST=db 3", "URL=${DB_PASSWORD}")
    site.settings = site.write("public/replace.php", REPLACING_PAGE)
    assert site.save(HOST="db2") == "failed"
    assert site.lines() == ["APP_ENV=prod", "UNSTORED=1", "HOST='db 3'"]
    assert site.save(HOST="db2") == "saved" and site.show() == "db2"


def test_overruled_records_do_not_pile_up(site):
    # This page keeps the comments.
    site.settings = site.write("public/append.php", APPENDING_PAGE)
    for host in "db2", "db3":
        site.save(HOST=host)
        assert site.show() == host and site.file.read_text().count("outranks") == 1
        site.set(f"HOST=not-{host}")
    assert [site.save(OTHER=2) for _ in range(2)] == ["failed", "saved"]
    assert set(site.lines()) == {"APP_ENV=prod", "UNSTORED=1", "HOST=not-db3", "OTHER=2"}
    site.save(HOST="db3")
    assert site.show() == "db3"


def test_a_protected_variable_is_refused_and_a_deleted_line_ends_its_edit(site):
    site.save(HOST="db2")
    site.host.ctl("protect", "set", f"/{ENV}/", "--approvals=0")
    assert "protected: HOST" in site.save(HOST="db3")
    assert site.save(UNSTORED=2) == "saved db2"

    site.file.write_text(site.file.read_text().replace("HOST=db2\n", ""))
    harness.eventually(lambda: site.show() == "db1")
    until_current(site.host)


def test_explain_names_the_file_and_unlink_keeps_the_edit(site):
    site.save(HOST="db2")
    explained = json.loads(site.host.ctl("--json", "env", "explain", site.page))
    assert "HOST" in explained["from_files"] and not explained["ignored"]
    site.host.ctl("env", "unlink", site.dir, "--restore-files")
    assert "HOST=db2\n" in site.file.read_text()


def test_the_edit_of_a_command_has_no_effect_and_makes_the_host_outdated(site):
    said = site.sh(f"php {site.settings} 'HOST=db2&DB_PASSWORD=typed-secret' 2>&1; php {site.settings} UNSTORED=2")
    assert f"has no effect, because {ENV} outranks it: DB_PASSWORD, HOST" in said and "typed-secret" not in said
    assert site.show() == "db1"
    assert "DB_PASSWORD, HOST in" in until_found(site.host, "edited")

    site.host.ctl("env", "import", ENV, site.file, "--overwrite")
    until_current(site.host)
