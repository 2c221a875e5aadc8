"""The files in deploy/monitoring are valid, and their queries have data."""
import json
import re
import sys

import yaml
from datadog_api_client import Configuration
from datadog_api_client.model_utils import OpenApiModel, UnparsedObject, validate_and_convert_types
from datadog_api_client.v1.model.dashboard import Dashboard
from datadog_api_client.v1.model.monitor import Monitor

from datadog import Etcd, collect, pushed, scraped, tag_names
from harness import ROOT, SCRATCH, SHIPPED, equal, eventually, run
from system import query

RULES = yaml.safe_load((SHIPPED / "prometheus/cfgstore.rules.yaml").read_text())["groups"][0]["rules"]


def texts(pattern):
    found = [path.read_text() for path in SHIPPED.glob(pattern)]
    assert found, pattern
    return found


def unknown_parts(node, path="$"):
    """Yields what Datadog's client accepted although it fits no model."""
    if isinstance(node, UnparsedObject):
        yield path
    elif isinstance(node, OpenApiModel):
        parts = getattr(node, "_composed_instances", None) or []
        for key, value in node._data_store.items():
            if not parts and key != "value" and key not in node.attribute_map:
                yield f"{path}.{key}"
            yield from unknown_parts(value, f"{path}.{key}")
        for part in parts:
            yield from unknown_parts(part, path)
    elif isinstance(node, list):
        for index, value in enumerate(node):
            yield from unknown_parts(value, f"{path}[{index}]")


def test_generated_files_are_current(_system):
    run(sys.executable, ROOT / "scripts/generate/monitoring-files.py", "--check")


def test_each_rule_is_tested_and_documented(_system):
    run("promtool", "check", "config", SHIPPED / "prometheus/prometheus.yaml")
    run("promtool", "test", "rules", SHIPPED / "prometheus/cfgstore.test.yaml")
    for path in SHIPPED / "prometheus/cfgstore.test.yaml", ROOT / "docs/monitoring.md":
        equal(set(re.findall(r"Cfgstore[A-Z]\w+", path.read_text())), {rule["alert"] for rule in RULES})


def test_collector_configuration_is_consistent(_system):
    config = yaml.safe_load((SHIPPED / "otel/collector.yaml").read_text())
    for kind in "receivers", "processors", "exporters":
        equal({name for pipeline in config["service"]["pipelines"].values() for name in pipeline[kind]}, set(config[kind]))
    (SCRATCH / "scrape.yaml").write_text(yaml.safe_dump(config["receivers"]["prometheus"]["config"]))
    run("promtool", "check", "config", SCRATCH / "scrape.yaml")


def test_files_fit_the_models_of_datadog(_system):
    def faults(text, model):
        parsed = validate_and_convert_types(json.loads(text), (model,), ["file"], True, True, Configuration())
        return list(unknown_parts(parsed))

    for directory, model, field in ("dashboards", Dashboard, "display_type"), ("monitors", Monitor, "include_tags"):
        for text in texts(f"datadog/{directory}/*.json"):
            equal(faults(text, model), [])
        assert faults(text.replace(field, "misspelt", 1), model)


def full_test_dashboards_fit_the_schema_of_grafana(_system):
    run("grafana", *SHIPPED.glob("grafana/*.json"))
    (SCRATCH / "misspelt.json").write_text(texts("grafana/*.json")[0].replace("legendFormat", "misspelt", 1))
    run("grafana", SCRATCH / "misspelt.json", succeeds=False)


def test_datadog_queries_have_data(system):
    pattern = r"\w+:([\w.]+){(.*?)} by {(.*?)}(\.as_)?"
    text = "".join(texts("datadog/*/*.json"))
    # Only Datadog's tracer produces trace metrics.
    terms = [term for term in re.findall(pattern, text) if not term[0].startswith("trace.")]
    equal(len(terms), len(re.findall(r":(cfgstore|etcd)\.", text)))

    def matches(term, series):
        (name, filters, groups, is_count), (series_name, kind, tags) = term, series
        # Datadog converts tags to lower case, and its agent adds the host.
        tags = {tag.lower() for tag in tags} | {"host:any"}
        return (
            (name, bool(is_count)) == (series_name, kind == "c")
            and set(groups.split(",")) <= tag_names(tags)
            and all((tag.lstrip("!") in tags) != tag.startswith("!") for tag in filters.split(",") if ":" in tag)
        )

    @eventually
    def _():
        system.agent.ctl("lock", "job", "--", "true")
        etcd = collect(Etcd)
        for source in etcd | scraped([system.leader(), system.agent]), etcd | pushed(system.dogstatsd):
            equal([term for term in terms if not any(matches(term, series) for series in source)], [])


def test_prometheus_queries_have_data(system):
    # Without its threshold, a rule has data on a healthy system.
    pending = [(re.sub(r" (==|<|>) [\d.]+", "", rule["expr"]), []) for rule in RULES]
    for text in texts("grafana/*.json"):
        board = json.loads(re.sub(r"\$(job|instance)", ".+", text).replace("$__rate_interval", "5m"))
        for target in board["annotations"]["list"] + [target for panel in board["panels"] for target in panel["targets"]]:
            pending.append((target["expr"], re.findall(r"\w+", target.get("legendFormat", ""))))
        for variable in board["templating"]["list"]:
            pending += [(series, [label]) for series, label in re.findall(r"label_values\((.*), (\w+)\)", variable["query"])]

    @eventually
    def _():
        system.agent.ctl("lock", "job", "--", "true")
        pending[:] = [(expr, labels) for expr, labels in pending if not any(set(labels) <= set(s) for s in query(expr))]
        equal(pending, [])
