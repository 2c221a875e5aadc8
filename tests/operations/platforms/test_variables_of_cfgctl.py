"""A program does not fall back to the private store while CFGSTORE_ENDPOINTS or CFGSTORE_TOKEN gives cfgctl another."""

import sys

import harness
import pytest
from harness import BUILD, ROOT, fpm

READ = "try { echo (new Cfgstore\\Client())->get('a', 'none'); } catch (Exception $e) { echo $e->getMessage(); }"
PHP = "php", "-n", "-d", f"extension={BUILD}/cfgstore.so", "-d", "cfgstore.autostart=0"
ELSEWHERE = "unix:///nonexistent/cfgstore.sock"
# Root's default data directory is /var/lib/cfgstore.
pytestmark = pytest.mark.isolated


@pytest.fixture
def default_dir(world):
    # Debian finds php-fpm through /var/lib, and the harness remembers the result.
    fpm.program()
    harness.run("mount", "-t", "tmpfs", "none", "/var/lib")
    world.callback(harness.run, "umount", "--lazy", "/var/lib")
    return "/var/lib/cfgstore"


def output(*command, **variables):
    env = harness.environment(LD_LIBRARY_PATH=str(BUILD), PYTHONPATH=str(BUILD / "python"), **variables)
    done = harness.run(*command, env=env, check=False)
    return done.stdout + done.stderr


def as_default(host, default_dir):
    harness.run("ln", "-sfn", host.dir, default_dir)
    return host


@pytest.mark.parametrize(("variable", "value"), [("CFGSTORE_ENDPOINTS", ELSEWHERE), ("CFGSTORE_TOKEN", "cfg1_secret")])
def test_each_library_fails_and_names_both_cures(world, default_dir, variable, value):
    host, program = as_default(world.store(), default_dir), world.dir / "quickstart"
    harness.run("cc", ROOT / "examples/c/quickstart.c", f"-I{BUILD}", f"-L{BUILD}", "-lcfgstore", "-o", program)
    for command in [*PHP, "-r", READ], [sys.executable, "-c", "import cfgstore; cfgstore.open()"], [program]:
        said = output(*command, **{variable: value})
        assert variable in said and "address" in said and "data directory" in said and value not in said
        assert variable not in output(*command, CFGSTORE_DATA_DIR=str(host.dir), **{variable: value})
    for setting in f"cfgstore.data_dir={host.dir}", f"cfgstore.endpoints={host.socket}":
        assert variable not in output(*PHP, "-d", setting, "-r", READ, **{variable: value})
    assert output(*PHP, "-r", "echo 'runs';", **{variable: value}) == "runs"


def test_a_store_that_is_not_private_or_is_the_named_one_is_used(world, default_dir):
    private = as_default(world.store(), default_dir)
    for value in private.socket, "":
        assert output(*PHP, "-r", READ, CFGSTORE_ENDPOINTS=value) == "none"
    member = world.store("--listen-client-urls", "http://127.0.0.1:0")
    for host in member, world.store(f"--endpoints={member.url}"):
        as_default(host, default_dir)
        assert output(*PHP, "-r", READ, CFGSTORE_ENDPOINTS=member.url) == "none"


def test_the_workers_of_php_fpm_know_the_variables_of_their_master(world, default_dir):
    as_default(world.store(), default_dir)
    (page := world.dir / "page.php").write_text(f"<?php {READ}")
    pool = harness.Fpm(world, workers=1, env=harness.environment(CFGSTORE_ENDPOINTS=ELSEWHERE))
    assert "CFGSTORE_ENDPOINTS" in pool.respond(page)[1]
