"""Runs Datadog's checks with the shipped configurations.

Datadog publishes its toolkit as a package, but not the checks. The classes here repeat their steps.
"""
import json
from urllib.parse import urlparse

import yaml
from datadog_checks.base import AgentCheck, OpenMetricsBaseCheck, OpenMetricsBaseCheckV2
from datadog_checks.base.stubs import aggregator, datadog_agent  # noqa: F401

from foreign.monitoring import fpm
from foreign.monitoring.servers import HERE, SHIPPED, equal

ETCD_NAMES = {raw: name or raw for raw, name in yaml.safe_load((HERE / "etcd-check.yaml").read_text()).items()}


class OpenMetrics(OpenMetricsBaseCheckV2):
    AGNOSTIC_HTTP_CLIENT = True
    FILE = "openmetrics.d/cfgstore.yaml"


class Etcd(OpenMetricsBaseCheck):
    AGNOSTIC_HTTP_CLIENT = True
    DEFAULT_METRIC_LIMIT = 0
    FILE = "etcd.d/conf.yaml"

    def __init__(self, *arguments):
        defaults = {
            "namespace": "etcd",
            "metrics": [ETCD_NAMES],
            # The toolkit refuses this label, which etcd_server_apply_duration_seconds also has in etcd.
            "exclude_labels": ["version"],
            "metadata_metric_name": "etcd_server_version",
            "metadata_label_map": {"version": "server_version"},
        }
        super().__init__(*arguments, default_instances={"etcd": defaults}, default_namespace="etcd")

    def check(self, instance):
        config = self.get_scraper_config(instance)
        try:
            url = instance["prometheus_url"].replace("/metrics", "/v3/maintenance/status")
            status = self.http.post(url, data="{}").json()
            config["_metric_tags"] = [f"is_leader:{status['leader'] == status['header']['member_id']}".lower()]
        except Exception:
            config["_metric_tags"] = []
        self.process(config)


class PhpFpm(AgentCheck):
    FILE = "php_fpm.d/conf.yaml"
    FIELDS = ["listen queue", "idle processes", "active processes", "total processes", "accepted conn",
              "max children reached", "slow requests"]

    def check(self, instance):
        status, ping = urlparse(instance["status_url"]), urlparse(instance["ping_url"])
        fields = json.loads(fpm.request(status.port, "json", status.path))
        for name in self.FIELDS:
            self.gauge(f"php_fpm.{name.replace(' ', '_')}", fields[name], [f"pool:{fields['pool']}"])
        responds = instance["ping_reply"] in fpm.request(ping.port, "", ping.path)
        self.service_check("php_fpm.can_ping", self.OK if responds else self.CRITICAL)


def attempt(check, **settings):
    """Runs a check, and returns its error or an empty string. `aggregator` then has what it submitted."""
    aggregator.reset()
    [instance] = yaml.safe_load((SHIPPED / "datadog/conf.d" / check.FILE).read_text())["instances"]
    return check("check", {}, [instance | settings]).run()


def collect(check, **settings):
    """Runs a check, and returns its series as (name, DogStatsD type, tags)."""
    equal(attempt(check, **settings), "")
    series = set()
    for name in aggregator.metric_names:
        series |= {(name, "g" if m.type == aggregator.GAUGE else "c", frozenset(m.tags)) for m in aggregator.metrics(name)}
    for name, buckets in aggregator._histogram_buckets.items():
        series |= {(name, "d", frozenset(bucket.tags)) for bucket in buckets}
    return series


def scraped(*pages):
    return set().union(*(collect(OpenMetrics, openmetrics_endpoint=page) for page in pages))


def lacking_of_etcd(names):
    return [raw for raw, name in ETCD_NAMES.items() if f"etcd.{name}" not in names]
