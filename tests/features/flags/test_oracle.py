"""Our evaluator gives the results of flagd's, both through OpenFeature's SDK."""

import collections
import copy
import datetime
import enum
import json
import logging
import runpy
import uuid

import cfgstore
import harness
import pytest
from features.flags.cases import Case
from openfeature import api
from openfeature.contrib.tools.flagd.core import FlagdCore
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import OpenFeatureError

# A build has only the compiled module, and a wheel puts this file beside it.
Provider = runpy.run_path(harness.ROOT / "bindings/python/package/cfgstore/openfeature.py")["CfgstoreProvider"]
CASES, BATCH = 100_000 if harness.LONG else 2_000, 100


@pytest.fixture
def config(world):
    with cfgstore.open(f"embedded:{world.dir}/store", call_timeout=harness.PATIENCE_SECS) as config:
        yield config


def of_flagd(case, context):
    flagd = FlagdCore()
    try:
        flagd.set_flags({"flags": {case.name: copy.deepcopy(case.definition)}})
        found = flagd.resolve_string_value(case.name, "default", context)
    except OpenFeatureError as error:
        return "default", None, "ERROR", error.error_code
    except (ArithmeticError, ValueError):
        return "default", None, "ERROR", "GENERAL"
    return found.value, found.variant, found.reason, None


def test_random_rules_and_contexts(config, caplog):
    caplog.set_level(logging.CRITICAL)
    provider, outcomes, differences = Provider(config), collections.Counter(), []
    for first in range(0, CASES, BATCH):
        cases, writes = [Case(seed) for seed in range(first, first + BATCH)], config.transaction()
        for case in cases:
            writes.put(f"flags/{case.name}", case.definition)
        writes.commit()
        for case in cases:
            context = EvaluationContext(case.user, case.attributes)
            found, expected = provider.resolve_string_details(case.name, "default", context), of_flagd(case, context)
            outcomes[expected[2]] += 1
            if (ours := (found.value, found.variant, found.reason, found.error_code)) != expected:
                differences.append(f"{case.definition['targeting']} {case.user!r} {case.attributes}: {ours} {expected}")
    print(dict(outcomes))
    assert not differences, f"{len(differences)} differ:\n" + "\n".join(sorted(differences, key=len)[:8])
    assert len(outcomes) == 5
    assert outcomes["TARGETING_MATCH"] > CASES / 2


def test_the_provider_serves_every_type(config):
    since = {"if": [{">": [{"var": "since"}, 1_700_000_000_000]}, "a"]}
    for name, value in {"bool": True, "text": "x", "int": 3, "object": {"a": [1]}}.items():
        config.put(f"flags/{name}", {"state": "ENABLED", "variants": {"a": value}, "targeting": since})
    api.set_provider_and_wait(Provider(config))
    try:
        client = api.get_client()
        new, old = (
            EvaluationContext("u", {"since": datetime.datetime(year, 1, 1, tzinfo=datetime.UTC)})
            for year in (2030, 2020)
        )
        assert client.get_boolean_value("bool", False, new) is True
        assert client.get_string_value("text", "", new) == "x"
        assert client.get_integer_value("int", 0, new) == 3
        assert repr(client.get_float_value("int", 0.5, new)) == "3.0"
        assert client.get_object_value("object", [], new) == {"a": [1]}
        assert client.get_integer_value("int", 7, old) == 7
        for name, error in ("text", "TYPE_MISMATCH"), ("none", "FLAG_NOT_FOUND"):
            details = client.get_integer_details(name, 7, new)
            assert (details.value, details.reason, details.error_code) == (7, "ERROR", error)
    finally:
        api.shutdown()


def test_enums_uuids_and_sets_count_as_their_values(config):
    user, plan = uuid.UUID(int=7), enum.Enum("Plan", {"PRO": "pro"}).PRO
    rule = {"or": [{"in": ["pro", {"var": "plans"}]}, {"==": [{"var": "targetingKey"}, str(user)]}]}
    config.put("flags/f", {"state": "ENABLED", "variants": {"true": True, "false": False}, "targeting": rule})
    for context in user, {"targetingKey": user}, {"plans": plan}, {"plans": {plan}}:
        assert config.flag("f", False, context) is True
    assert config.flag("f", True, uuid.UUID(int=8)) is False
    assert config.flag_details("f", False, object()).error == "INVALID_CONTEXT"


def test_flagd_gives_false_for_a_flag_that_is_off(world):
    host = world.store()
    host.ctl("flag", "init", "/flags/new")
    host.ctl("flag", "init", "/flags/rollout", "--add-user=alice", "--percentage=100%")
    host.ctl("put", "/flags/plain", "true")
    for name in "rollout", "plain":
        host.ctl("flag", "kill", f"/flags/{name}")
    flagd = FlagdCore()
    flagd.set_flags(json.loads(host.ctl("flag", "export", "/")))
    for name in "new", "rollout", "plain":
        assert flagd.resolve_boolean_value(name, True, EvaluationContext("alice")).value is False
