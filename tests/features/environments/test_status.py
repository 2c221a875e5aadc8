"""What `cfgctl env status` knows of one host's processes. test_status_hosts.py has clusters."""

import fcntl
import json
import shutil

import harness
import pytest
from features.environments.frameworks import FETCH, LARAVEL
from features.environments.keys import switch_off
from features.environments.status import DAEMON, hosts, start, until_current, until_found
from features.environments.test_links import ENV, PASSWORD, Site
from harness import eventually, fpm, kill_group

CTL = harness.BUILD / "cfgctl"
HELD_PAGE = "<?php touch(__DIR__ . '/held'); while (file_exists(__DIR__ . '/held')) { usleep(20_000); }"


@pytest.fixture
def site(world):
    site = Site(world).linked()
    site.write("daemon.php", DAEMON)
    return site


def metrics(site):
    return site.host.request("GET", "/metrics").text


def test_every_view_tells_an_outdated_daemon_from_a_restarted_one(site):
    daemon = start(site, f"php daemon.php {PASSWORD}")
    site.host.ctl("put", "/shop/prod/other", "1")
    until_current(site.host)
    health = "\n".join(it for it in metrics(site).splitlines() if it.startswith("cfgstore_health_level"))
    site.set("DB_PASSWORD=second")
    message = f"daemon.php (process {daemon.pid}) has old values"
    assert message in until_found(site.host, "old_values")
    waited = site.host.try_ctl("env", "status", ENV, "--wait", "--wait-timeout=1")
    assert waited.returncode == 8 and message in waited.stdout and PASSWORD not in waited.stdout
    assert message in site.host.ctl("env", "links") and message in site.host.try_ctl("doctor").stdout
    assert f'cfgstore_linked_processes{{environment="{ENV}",state="outdated"}} 1\n' in metrics(site)
    assert health and health in metrics(site)
    kill_group(daemon)
    start(site, "php daemon.php")
    until_current(site.host)
    assert [it["current_processes"] for it in hosts(site.host).values()] == [1]
    (link,) = json.loads(site.host.ctl("env", "links", "--json"))["links"]
    assert link["findings"] == [] and len(link["not_following"]) == 1


@pytest.mark.parametrize("setting", ["cfgstore.stats=1", "cfgstore.stats=0"])
def test_a_request_counts_until_it_ends(site, setting):
    request = fpm.send(site.pool(setting).address, site.write("held.php", HELD_PAGE))
    eventually((site.dir / "held").exists)
    site.set("DB_PASSWORD=second")
    assert "a request" in until_found(site.host, "old_values")
    (site.dir / "held").unlink()
    fpm.receive(request)
    until_current(site.host)


def test_each_kind_of_process_gets_the_step_that_works(site):
    site.linked("no-restart")
    steps = {
        "php artisan queue:work": "queue:restart",
        "php artisan horizon": "horizon:terminate",
        "php bin/console messenger:consume": "messenger:stop-workers",
        "php vendor/bin/roadrunner-worker": "octane:reload",
        "php vendor/laravel/octane/bin/swoole-server": "octane:stop",
        "RR_MODE=http php worker.php": "rr reset",
        "CFGSTORE_LINK=on php vendor/bin/resque": "restart it",
        f"php artisan --password {PASSWORD} sync": "restart it",
    }
    for line in steps:
        site.write(line.split("php ")[1].split()[0], DAEMON)
    steps[f"{CTL} env run {ENV} -- sh -c 'echo ready; sleep 3600'"] = "restart it"
    steps["php artisan octane:start"] = "start it again"
    started = {start(site, line): step for line, step in steps.items()}
    for line in "php artisan schedule:work", "APP_ENV=other php daemon.php":
        start(site, line)
    site.links.touch()
    watched = start(site, f"{CTL} env run {ENV} --watch -- php daemon.php")
    site.set("DB_PASSWORD=second")
    text = until_found(site.host, *["old_values"] * len(steps))
    assert PASSWORD not in text
    assert text.count("restart it with whatever started it") == 3
    for process, step in started.items():
        assert any(f"(process {process.pid})" in it and step in it for it in text.splitlines()), step
        assert process.poll() is None
        kill_group(process)
    until_current(site.host)
    assert watched.log().count("ready") == 2


def test_the_json_has_the_members_of_the_manual(site):
    start(site, "php daemon.php")
    site.set("DB_PASSWORD=second")
    until_found(site.host, "old_values")
    status = json.loads(site.host.try_ctl("env", "status", ENV, "--json").stdout)
    (host,) = status.pop("hosts")
    assert status == {"environment": ENV, "current": False, "complete": True, "warnings": []}
    assert set(host) == set("name container data_dir state current_processes findings warnings requests".split())
    assert set(host["findings"][0]) == {"state", "cause", "message", "next_step", "processes"}


def test_unlink_names_the_processes_that_keep_the_stored_values(site):
    site.write("vendor/laravel/octane/bin/swoole-server", DAEMON)
    server = start(site, "php vendor/laravel/octane/bin/swoole-server")
    said = site.host.try_ctl("env", "unlink", site.dir, "--force").stderr
    assert f"(process {server.pid}) has old values from {ENV}; run `php artisan octane:stop`" in said


def test_a_fork_has_the_values_of_its_parent_and_a_new_program_does_not(site):
    code = "exec('(while [ -e fork.php ]; do sleep 1; done) >/dev/null &');"
    code += "if ($id = pcntl_fork()) { exit(\"$id ready\"); } sleep(3600);"
    site.write("fork.php", f"<?php {code}")
    parent = start(site, "php fork.php")
    assert parent.wait(harness.PATIENCE_SECS) == 0
    site.set("DB_PASSWORD=second")
    child = parent.log().split()[0]
    assert f"fork.php (process {child}) has old values; restart its whole" in until_found(site.host, "old_values")
    harness.run("kill", child)
    until_current(site.host)


def test_a_daemon_can_reopen_its_standard_streams_after_a_fork(site):
    code = "fclose(STDIN); fclose(STDOUT); if (pcntl_fork()) { exit; } $in = fopen('/dev/null', 'r');"
    site.write("fork.php", f"<?php {code} $out = fopen('out', 'w'); echo 'alive';")
    assert site.sh("php fork.php 2>&1 | cat; cat out") == "alive"


def test_a_process_from_before_the_link_is_unknown_until_it_ends(site):
    site.links.unlink()
    site.write("artisan", DAEMON)
    master = start(site, "php artisan horizon")
    assert "no running host links it" in site.host.try_ctl("env", "status", ENV).stderr
    site.host.ctl("env", "link", ENV, site.dir)
    site.host.restart()
    assert "horizon:terminate" in until_found(site.host, "unrecorded")
    (reported,) = site.host.call("hosts/environment", {"environment": ENV})["hosts"]
    assert reported["state"] == "unknown" and f"(process {master.pid})" in reported["findings"][0]["message"]
    said = site.host.try_ctl("doctor").stdout
    assert f"(process {master.pid}) began before" in said and "restart it with whatever started it" in said
    kill_group(master)
    until_current(site.host)


def test_a_process_may_lack_the_extension_or_have_its_own_password(site):
    start(site, f"HOST=own DB_PASSWORD={PASSWORD} php daemon.php")
    own, bare = start(site, "URL=db1/older php daemon.php"), start(site, "php -n daemon.php")
    text = until_found(site.host, "own_secret", "unrecorded")
    assert f"(process {own.pid}) was started with" in text and f"(process {bare.pid}) began" in text


def test_the_command_line_of_a_new_php_may_lack_the_extension(site):
    until_current(site.host)
    (site.world.dir / "ini/cfgstore.ini").unlink()
    assert "php does not load the extension" in until_found(site.host, "no_extension")


def test_a_record_needs_no_server_and_outlasts_the_mirror(site):
    start(site, "php -dcfgstore.autostart=0 daemon.php")
    until_current(site.host)
    switch_off(site.host)
    start(site, "php -dcfgstore.autostart=0 daemon.php")
    site.host.start()
    until_current(site.host)
    site.set("DB_PASSWORD=second")
    assert "and 1 more) has old values" in until_found(site.host, "old_values")


def test_an_override_a_release_and_hidden_records_are_never_current(site):
    site.host.ctl("env", "override", ENV, "HOST=db2")
    daemon = start(site, "php daemon.php")
    assert "outranks the stored HOST" in until_found(site.host, "override")
    assert f"(process {daemon.pid})" in site.host.try_ctl("env", "override", ENV, "--remove", "--force").stderr
    until_found(site.host, "old_values")
    kill_group(daemon)
    with open(site.host.dir / "linked-processes") as file:
        fcntl.lockf(file, fcntl.LOCK_SH)
        until_found(site.host, "unseen_processes")
    site.release(["set", ENV, "HOST=db3"])
    until_found(site.host, "release")


def test_a_copy_that_cannot_be_saved_is_outdated(site):
    until_current(site.host)
    site.host.stop()
    shutil.rmtree(saved := site.host.dir / "saved")
    saved.touch()
    site.host.start()
    site.set("DB_PASSWORD=second")
    until_found(site.host, "unsaved")
    saved.unlink()
    until_current(site.host)


def test_a_pool_with_a_setting_uses_the_environment_and_gets_a_copy(site):
    site.links.unlink()
    settings = f"cfgstore.environment={ENV}", "cfgstore.autostart=0"
    site.pool(*settings).respond(site.page)
    site.set("DB_PASSWORD=second")
    until_current(site.host)
    switch_off(site.host)
    assert site.pool(*settings).respond(site.page)[1] == "db1/second"


def test_the_worker_of_an_older_extension_is_unknown(site):
    """Such a worker locks only the first byte of its slot."""
    site.host.php("cfgstore_get('/none', 0);")
    with open(site.host.dir / "mirror/workers.1", "r+b") as page:
        fcntl.lockf(page, fcntl.LOCK_EX, 1)
        assert "the pool cli" in until_found(site.host, "old_extension")
    until_current(site.host)


@pytest.mark.fetches(*FETCH)
def test_a_kept_configuration_cache_is_outdated_until_it_is_built_again(site):
    shutil.rmtree(site.dir)
    LARAVEL.install(site.dir)
    site.linked("keep-config-cache").sh("php artisan config:cache")
    until_current(site.host)
    site.set("DB_PASSWORD=second")
    assert "config:cache" in until_found(site.host, "old_cache")
    daemon = start(site, f"php {site.write('daemon.php', DAEMON)}")
    site.sh("php artisan optimize")
    assert f"(process {daemon.pid})" in until_found(site.host, "old_values")
    kill_group(daemon)
    until_current(site.host)
    site.sh("php artisan config:cache; touch -d yesterday bootstrap/cache/config.php")
    until_found(site.host, "old_cache")
