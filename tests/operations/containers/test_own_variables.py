"""A container that sets a stored variable itself, as with `env_file`, `run -e` or a Service of Kubernetes."""

import pytest
from features.environments.status import until_current, until_found
from harness import eventually, fpm

from operations.containers.containers import BIN, PHP, app_file, php_fpm
from operations.containers.test_entrypoint import job, shop, start

pytestmark = pytest.mark.root
SERVICE = {"KUBERNETES_SERVICE_HOST": "192.0.2.1", "REDIS_SERVICE_HOST": "192.0.2.7", "REDIS_PORT": "tcp://192.0.2.7:1"}
SHOW = "<?php echo getenv('DB_PASSWORD'), ' ', $_SERVER['REDIS_PORT'], ' ', getenv('URL');"


@pytest.fixture
def member(world):
    member = shop(world)
    member.ctl("env", "set", "shop/prod", "REDIS_PORT=6379", "DB_DATABASE=orders", "URL=db/${DB_DATABASE}")
    return member


def serve(world, env):
    """Returns a container with php-fpm, the command that prints its variables, and a function that requests them."""
    port, server = php_fpm(world, pool="")
    page = app_file(world, "index.php", SHOW)

    def request():
        return eventually(lambda: fpm.receive(fpm.send(port, page))[1])

    return start(world, *server, env=env), (*PHP, page), request


def test_all_processes_get_the_stored_value_unless_somebody_asks_for_another(world, member):
    own = {"DB_PASSWORD": "swordfish", "DB_DATABASE": "scratch", "CFGSTORE_OWN_VARIABLES": "DB_DATABASE"}
    env = member.settings | SERVICE | own
    warning, printed = job(world, "sh", "-c", "echo $REDIS_PORT $URL", env=env).splitlines()
    assert "sets DB_PASSWORD itself" in warning and printed == "6379 db/scratch"

    web, command, request = serve(world, env)
    assert request() == "swordfish 6379 db/scratch"
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=rotated")
    until_current(member)
    for found in request(), web.exec(*command), web.exec(*command, env={}):
        assert found == "rotated 6379 db/scratch"
    printed = web.exec("cfgctl", "env", "run", "shop/prod", "--", "printenv", "DB_PASSWORD", "URL")
    assert printed == "rotated\ndb/scratch\n"
    assert web.exec(*command, env=env | {"DB_DATABASE": "typed"}) == "rotated 6379 db/typed"


def test_a_command_is_refused_if_its_container_was_started_with_another_value(world, member):
    env = member.settings | {"DB_DATABASE": "scratch"}
    web, command, request = serve(world, env)
    assert request() == "swordfish 6379 db/orders"
    for refusal in (
        web.exec(*command, check=False),
        web.exec("cfgctl", "env", "run", "shop/prod", "--", "echo", "swordfish", check=False),
        job(world, *command, env=env, code=255),
        job(world, "/bin/echo", "swordfish", env=env | {"PATH": BIN}, code=2),
    ):
        assert "does not run" in refusal and "CFGSTORE_OWN_VARIABLES=DB_DATABASE" in refusal
        assert "swordfish" not in refusal
    assert "own DB_DATABASE" in until_found(member, "own_variables")

    member.ctl("env", "set", "shop/prod", "DB_DATABASE=scratch")
    until_current(member)
    assert web.exec(*command) == "swordfish 6379 db/scratch"
