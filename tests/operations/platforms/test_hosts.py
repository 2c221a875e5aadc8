"""A host that lacks its endpoints, or a usable /dev/shm."""

import json
import sys

import harness
import pytest
from harness import BUILD

REFUSAL, WARNING = "needs the shared store", "private to this host or container"
READ = "try { echo (new Cfgstore\\Client())->get('a', 'none'); } catch (Exception $e) { echo $e->getMessage(); }"
AUTOSTART = "cfgstore.autostart=1", f"cfgstore.cfgstored={BUILD}/cfgstored"


def pod(world, **variables):
    """Returns a host in a container, whose server has not been started."""
    return world.host(f"pod{next(world.numbers)}", variables={"KUBERNETES_SERVICE_HOST": "10.96.0.1", **variables})


def page(world, code=READ):
    file = world.dir / f"page{next(world.numbers)}.php"
    file.write_text(f"<?php {code}")
    return file


def warnings(host):
    """doctor examines every php-fpm that it sees, so its tests are isolated."""
    done = harness.run(BUILD / "cfgctl", "doctor", "--json", env=host.env(PATH="/usr/bin"), check=False)
    findings = json.loads(done.stdout)["findings"]
    return [f"{found['message']} {found['remedy']}" for found in findings if found["level"] == "warning"]


@pytest.mark.parametrize("word", ["1", "ON", "ture"])
def test_no_client_starts_a_store_where_endpoints_are_required(world, word):
    host = pod(world, CFGSTORE_REQUIRE_ENDPOINTS=word)
    assert REFUSAL in host.php(READ, *AUTOSTART)
    for command in [BUILD / "cfgctl", "put", "a", "1"], [sys.executable, "-c", "import cfgstore; cfgstore.open()"]:
        assert REFUSAL in harness.run(*command, env=host.env(), check=False).stderr
    assert not host.dir.exists()
    assert REFUSAL in host.php(READ, "cfgstore.require_endpoints=Off")
    host.start()
    harness.run(BUILD / "cfgctl", "--no-start", "endpoint", "health", env=host.env())
    harness.run(BUILD / "cfgctl", "stop", env=host.env())
    assert host.php(READ, f"cfgstore.endpoints={world.store().socket}") == "none"


def test_php_fpm_keeps_the_requirement_of_its_master(world):
    host = pod(world, CFGSTORE_REQUIRE_ENDPOINTS="1")
    fpm = harness.Fpm(world, *AUTOSTART, f"cfgstore.data_dir={host.dir}", workers=1, env=host.env())
    # The frameworks ask for the warning in production, which must not weaken the requirement.
    assert REFUSAL in fpm.respond(page(world, f"ini_set('cfgstore.require_endpoints', 'warn'); {READ}"))[1]
    assert not host.dir.exists()


def test_a_store_that_the_pool_has_opened_is_refused_to_the_next_application(world):
    fpm = harness.Fpm(world, f"cfgstore.data_dir={world.store().dir}", workers=1)
    lenient, strict = page(world), page(world, f"ini_set('cfgstore.require_endpoints', '1'); {READ}")
    assert [REFUSAL in fpm.respond(file)[1] for file in (lenient, strict, lenient)] == [False, True, False]


@pytest.mark.isolated
def test_a_start_in_a_container_is_logged_once_and_reported(world):
    host = pod(world)
    assert any("the first call starts a store" in text and WARNING in text for text in warnings(host))
    config = "clear_env = no\ncatch_workers_output = yes"
    fpm = harness.Fpm(world, *AUTOSTART, "fastcgi.logging=0", workers=1, config=config, env=host.env())
    assert [fpm.respond(page(world))[1] for _ in range(2)] == ["none", "none"]
    fpm.stop()
    assert fpm.log_file.read_text().count(WARNING) == (host.dir / "cfgstored.log").read_text().count(WARNING) == 1
    assert any(WARNING in text and "require_endpoints=Off" in text for text in warnings(host))


@pytest.mark.isolated
def test_an_intended_store_and_an_agent_are_silent(world):
    alone, follower = pod(world), pod(world)
    member = world.store("--listen-client-urls", "http://127.0.0.1:0")
    for host, setting in (alone, "cfgstore.require_endpoints=Off"), (follower, f"cfgstore.endpoints={member.url}"):
        assert host.php(READ, *AUTOSTART, setting) == "none"
        (log,) = host.dir.rglob("cfgstored.log")
        assert WARNING not in log.read_text()
    assert not any(WARNING in text for text in warnings(alone))


@pytest.mark.isolated
@pytest.mark.parametrize("damage", ["mount -t tmpfs -o ro none /dev/shm", "mount -t tmpfs none /dev"])
def test_a_host_without_shared_memory_works_and_names_the_remedy(world, damage):
    harness.run(*damage.split())
    world.callback(harness.run, "umount", "--lazy", damage.split()[-1])
    if damage.endswith("/dev"):
        harness.run("sh", "-ec", "mknod /dev/null c 1 3; mknod /dev/urandom c 1 9")
    host = world.store()
    host.ctl("put", "a", "1")
    assert host.php(READ) == "1"
    assert "mount a writable tmpfs at /dev/shm" in host.log()
    assert any("mount a writable tmpfs at /dev/shm" in text for text in warnings(host))
