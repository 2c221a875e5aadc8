"""The variables that Kubernetes sets for a Service outrank the stored ones."""

import pytest
from features.environments.status import until_found

from operations.containers.containers import PHP
from operations.containers.test_entrypoint import shop, start

pytestmark = pytest.mark.root
SERVICES = {"KUBERNETES_SERVICE_HOST": "192.0.2.1", "REDIS_SERVICE_HOST": "192.0.2.7"}
WORKER = *PHP, "-r", "echo 'started'; sleep(3600);"


@pytest.mark.parametrize(("port", "is_of_service"), [("tcp://192.0.2.7:6379", True), ("6380", False)])
def test_the_log_and_the_status_name_the_cure(world, port, is_of_service):
    member = shop(world)
    member.ctl("env", "set", "shop/prod", "REDIS_PORT=6379")
    container = start(world, *WORKER, env=member.settings | SERVICES | {"REDIS_PORT": port}).until("started")
    for said in container.log(), until_found(member, "own_variables"):
        assert "REDIS_PORT" in said
        assert ("enableServiceLinks: false" in said, "envFrom" in said) == (is_of_service, not is_of_service)
