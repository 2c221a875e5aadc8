"""What `cfgctl env explain`, `doctor` and PHP's log say about a link. test_decisions.py has who gets the variables."""

import json
import re
import shutil

import harness
import pytest
from features.environments.test_links import ENV, PASSWORD, URL, Site
from harness import eventually

CTL = harness.BUILD / "cfgctl"


@pytest.fixture
def site(world):
    site = Site(world).linked()
    site.write("artisan")
    return site


def explain(site, words):
    text, printed = (site.sh(f"{CTL} {option} env explain {words} 2>&1") for option in ("", "--json"))
    assert PASSWORD not in text + printed and "file-secret" not in text + printed
    return json.loads(printed) | {"text": text}


def test_a_tool_is_told_what_it_has_instead_and_the_printed_command_cures_it(site):
    site.linked("no-restart").write("vendor/bin/phinx")
    site.write(".env", "APP_ENV=prod\nHOST=old\nURL=file-secret\n")
    answer = explain(site, "-- php vendor/bin/phinx migrate --password=file-secret")
    assert (answer["link"]["file"], answer["link"]["line"], answer["reason"]) == (str(site.links), 1, "looks_like_tool")
    assert (answer["differing"], answer["missing"]) == (["HOST", "URL"], ["DB_PASSWORD"])
    assert answer["to_change"] in site.sh("php vendor/bin/phinx 2>&1")
    site.sh(f"{CTL} {re.search('`sudo cfgctl (.*)`', answer['text'])[1]}")
    assert site.sh("php vendor/bin/phinx 2>&1") == URL and "no-restart" in site.links.read_text()


def test_the_sources_of_a_value_are_listed_in_order_even_during_an_outage(site):
    (site.dir / "artisan").unlink()
    site.write("bin/console", "<?php touch('ran');")
    site.write(".env", "HOST=default\nDB_PASSWORD=file-secret\nOWN=file-secret\n")
    site.write(".env.local", f"HOST=db1\nDB_PASSWORD={PASSWORD}\n")
    site.host.stop()

    def sources(words):
        found = explain(site, words)["variable"]["sources"]
        return [(it["source"].removeprefix(f"{site.dir}/"), it["value"], it["equals_stored"]) for it in found]

    files = [(".env.local", None, True), (".env", None, False)]
    assert sources(". HOST") == [(ENV, "db1", None), *files]
    assert sources(". DB_PASSWORD") == [(ENV, None, None), *files]
    assert sources(". URL") == [(ENV, "${HOST}/${DB_PASSWORD}", None)]
    assert sources(". OWN") == [(".env", None, None)]
    assert sources("HOST -- HOST=mine php bin/console")[:2] == [("the shell", None, False), (ENV, "db1", None)]
    assert explain(site, "")["from_files"] == ["OWN"] and not (site.dir / "ran").exists()


@pytest.mark.root
def test_a_stranger_learns_the_link_but_compares_nothing(site):
    site.world.dir.chmod(0o755)
    site.write(".env", f"DB_PASSWORD={PASSWORD}\n")
    stranger = f"setpriv --reuid=nobody --regid=nogroup --clear-groups {shutil.copy(CTL, site.world.dir)}"
    answer = json.loads(site.sh(f"{stranger} --json env explain . DB_PASSWORD"))
    assert (answer["outcome"], answer["environment"]) == ("unknown", ENV)
    assert [it["equals_stored"] for it in answer["variable"]["sources"]] == [None, None]
    assert "(used)" not in site.sh(f"{stranger} env explain . DB_PASSWORD")


def test_a_php_without_the_extension_or_with_an_old_one_is_named(site):
    assert explain(site, "-- php -n artisan")["reason"] == "no_extension"
    site.linked("tool:phinx").write("vendor/bin/phinx")
    older = f'#!/bin/sh\n{shutil.which("php")} "$@" | sed "s/^Version => .*/Version => 0.5.0/"'
    site.write("../old/php", older).chmod(0o755)
    answer = explain(site, f"-- PATH={site.world.dir}/old php vendor/bin/phinx")
    assert answer["outcome"] == "unknown" and "0.5.0, and cfgctl needs 0.6" in answer["text"]
    assert "0.5.0" in site.sh(f"! PATH={site.world.dir}/old:$PATH {CTL} env link {ENV} . 2>&1")


def test_a_script_is_found_by_its_name_and_a_wrong_question_is_refused(site):
    site.write("job", "#!/usr/bin/env php\n<?php")
    assert explain(site, "-- ./job")["environment"] == ENV
    for name, reason in ("bin/php", "linked"), ("bin/ea-php82", "linked"), ("./001", "not_php"):
        site.write(name, f"#!/bin/sh\ntouch {site.dir}/ran").chmod(0o755)
        assert explain(site, f"-- {name} artisan")["reason"] == reason and not (site.dir / "ran").exists()
    assert explain(site, "-- php -f artisan -- --env=ci")["reason"] == "other_app_env"
    for words in "missing", "-- php missing", "-- sh -c x", "-- PHPRC=/ php", ". a=b", ". --pool=missing", "/ -- php":
        assert site.sh(f"{CTL} env explain {words}; echo $?") == "2\n", words


@pytest.mark.parametrize("saved", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("command", ["artisan config:cache", "bin/console cache:clear"])
def test_an_edited_line_is_named(site, command, saved):
    (site.dir / "artisan").unlink()
    site.write(command.split()[0])
    lines = ["HOST='db1' # the same", 'URL="${HOST}/${DB_PASSWORD}"', "DB_PASSWORD=", "NEW=1"]
    (site.dir / ".env").write_text("\r\n".join(lines), saved)
    assert site.sh(f"php {command} 2>&1") == URL and explain(site, "")["ignored"] == []
    (site.dir / ".env").write_text("\r\n".join([*lines, "HOST=edited"]), saved)
    assert explain(site, "")["ignored"] == [{"file": f"{site.dir}/.env", "names": ["HOST"]}]
    for said in site.sh(f"php -d error_log=log {command} 2>&1"), site.host.try_ctl("doctor").stdout:
        assert said.count("has other values: HOST ") == 1 and "edited" not in said


def test_an_unlinked_command_that_loads_the_site_is_logged_once(site):
    site.write(".env", "")
    site.write("../wp", "<?php if ($argv[1]) { file('.env'); file('.env'); }")
    assert site.sh("php ../wp 1 2>&1").count(f"{site.dir} --tool wp") == 1
    assert site.sh("php ../wp 0 2>&1; CFGSTORE_LINK=off php ../wp 1 2>&1") == ""


def test_a_stop_is_reported_even_if_the_script_hides_errors(site):
    site.write("reset.php", "<?php error_reporting(0); putenv('APP_ENV=testing'); @file('.env'); echo 'connected';")
    said = site.sh("php reset.php 2>&1", check=False)
    assert "has set APP_ENV=testing" in said and "connected" not in said


def test_the_files_of_tenants_are_named(site):
    files = ".env.acme", "tenants/acme.env", "tenants/other/.env"
    for name in *files, ".env.example", ".env.testing":
        site.write(name, "HOST=tenant\nOWN=1\n")
    said = site.host.try_ctl("env", "link", ENV, site.dir).stderr
    assert re.findall(r"loads \S+/shop/(\S+) itself now gets HOST from", said) == list(files)
    site.write(".env", "HOST=old")
    site.write("tenant.php", "<?php file($argv[1]);")
    assert [it for it in (".env", *files) if "it for HOST " in site.sh(f"php tenant.php {it} 2>&1")] == [*files]
    site.write("staging.php", "<?php putenv('APP_ENV=staging'); file('.env');")
    assert "has set APP_ENV=staging" in site.sh("php staging.php 2>&1")


def test_the_list_of_running_commands_follows_the_decision(site):
    site.linked("tool:wp")
    is_listed = {"php ../wp": True, "CFGSTORE_LINK=on php vendor/a": True, f"{CTL} env run {ENV} -- php a": True}
    is_listed |= {"php vendor/a": False, "CFGSTORE_LINK=off php a": False, "php tests/a": False}
    for line in is_listed:
        site.write(line.split()[-1], "<?php echo 'ready'; while (true) { sleep(1); }")
    started = [site.world.spawn("sh", "-c", f"cd {site.dir}; exec env {it}", env=site.host.env()) for it in is_listed]
    eventually(lambda: all("ready" in it.log() for it in started))
    listing = site.host.ctl("env", "links")
    assert [f"(process {it.pid})" in listing for it in started] == list(is_listed.values())


def test_the_last_line_of_a_key_is_not_taken_for_a_name(site):
    site.write(".env", 'KEY="first\nTail=="\nmal formed')
    assert explain(site, "")["from_files"] == ["KEY"]
    site.write(".env.local.php", "<?php return array (\n'DUMPED' => 'first\nTail=x',\n);")
    assert explain(site, "")["from_files"] == ["DUMPED"]
