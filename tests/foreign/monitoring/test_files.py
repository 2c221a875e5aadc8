"""The files in deploy/monitoring are valid."""
import re
import sys

import pytest
import yaml

from foreign.monitoring.servers import FETCH, PROMTOOL, SHIPPED, TOOLS, equal, rules, texts
from harness import ROOT, run

pytestmark = pytest.mark.fetches(FETCH)


def test_generated_files_are_current():
    run(sys.executable, ROOT / "scripts/generate/monitoring-files.py", "--check")


def test_each_rule_is_tested_and_documented():
    run(PROMTOOL, "check", "config", SHIPPED / "prometheus/prometheus.yaml")
    run(PROMTOOL, "test", "rules", SHIPPED / "prometheus/cfgstore.test.yaml")
    for path in SHIPPED / "prometheus/cfgstore.test.yaml", ROOT / "docs/operate/monitoring.md":
        equal(set(re.findall(r"Cfgstore[A-Z]\w+", path.read_text())), {rule["alert"] for rule in rules()})


def test_collector_configuration_is_consistent(world):
    config = yaml.safe_load((SHIPPED / "otel/collector.yaml").read_text())
    for kind in "receivers", "processors", "exporters":
        equal({name for pipeline in config["service"]["pipelines"].values() for name in pipeline[kind]}, set(config[kind]))
    (world.dir / "scrape.yaml").write_text(yaml.safe_dump(config["receivers"]["prometheus"]["config"]))
    run(PROMTOOL, "check", "config", world.dir / "scrape.yaml")


def test_files_fit_the_models_of_datadog(models):
    for directory, field in ("dashboards", "display_type"), ("monitors", "include_tags"):
        for text in texts(f"datadog/{directory}/*.json"):
            equal(models.faults(text, directory), [])
        assert models.faults(text.replace(field, "misspelt", 1), directory)


@pytest.mark.long
@pytest.mark.fetches(FETCH, "--long")
def test_dashboards_fit_the_schema_of_grafana(world):
    run(TOOLS / "bin/grafana", *SHIPPED.glob("grafana/*.json"))
    (world.dir / "misspelt.json").write_text(texts("grafana/*.json")[0].replace("legendFormat", "misspelt", 1))
    assert run(TOOLS / "bin/grafana", world.dir / "misspelt.json", check=False).returncode
