"""Error codes reach the clients of a member and of an agent."""

import base64
import json

import pytest
from harness import eventually, free_port


def encode(text):
    return base64.b64encode(text.encode()).decode()


def error_of(host, route, body):
    response = host.request("POST", f"/v3/{route}", body)
    error = json.loads(response.body)
    error = error if "message" in error else error["error"]
    assert response.headers["Cfgstore-Error-Code"] == error.get("error_code")
    return error


@pytest.fixture(scope="module", params=["member", "agent"])
def host(shared_world, request):
    cluster = shared_world.cluster(1)
    return cluster[0] if request.param == "member" else shared_world.agent(cluster)


def test_only_our_own_errors_have_codes(host):
    host.ctl("protect", "set", "/pay/", "--approvals=0")
    assert error_of(host, "kv/put", {"key": encode("/pay/a")})["error_code"] == "PROTECTED"
    text = "etcdserver: key is not provided"
    assert error_of(host, "kv/put", {}) == {"error": text, "code": 3, "message": text}


def test_limits_have_codes(host):
    many = {"entries": [{"key": encode(f"/many/{number}")} for number in range(10_001)]}
    for number in range(4):
        host.call("kv/put", {"key": encode(f"/large/{number}"), "value": encode("x" * 1_000_000)})
    large = {"key": encode("/large/"), "range_end": encode("/large0")}
    for changes in {"apply": many}, {"deletions": [large]}:
        error = error_of(host, "changesets/propose", {"description": "x", **changes})
        assert error["error_code"] == "TOO_MANY_CHANGES"
    error = error_of(host, "history/apply", {"entries": [{}] * 100_001})
    assert error["error_code"] == "TOO_MANY_CHANGES"


def test_an_oversized_body_has_a_code(world):
    error = error_of(world.store(), "kv/put", {"value": "x" * 8_000_000})
    assert error["error_code"] == "REQUEST_TOO_LARGE"


@pytest.mark.parametrize("key", ["protected: a", "changed since a", "message larger than max"])
def test_a_key_does_not_change_the_kind_of_an_error(host, key):
    host.ctl("put", key, '{"field":1}')
    result = host.try_ctl("--json", "protect", "set", f"{key}.field", "--approvals=0")
    error = json.loads(result.stderr)
    assert error["error"] == "InvalidArgument" and key in error["message"]


def test_an_agent_without_members_reports_that_nothing_was_sent(world):
    agent = world.agent(f"http://127.0.0.1:{free_port()}")
    for route in "kv/put", "history/changes":
        assert error_of(agent, route, {})["error_code"] == "NOT_SENT"


def test_a_reader_learns_of_its_agents_tls_failure(world):
    agent = world.agent(world.cluster(1).endpoints.replace("http:", "https:"), "--insecure-skip-tls-verify")
    read = r"try { (new Cfgstore\Client())->get('/a'); } catch (Exception $error) { echo $error::class; }"
    eventually(lambda: "TlsException" in agent.php(read))
