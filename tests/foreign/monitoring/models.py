"""Reads files and messages with the models of Datadog and OpenTelemetry."""
import json

from datadog_api_client import Configuration
from datadog_api_client.model_utils import OpenApiModel, UnparsedObject, validate_and_convert_types
from datadog_api_client.v1.model.dashboard import Dashboard
from datadog_api_client.v1.model.monitor import Monitor
from opentelemetry.proto.metrics.v1.metrics_pb2 import MetricsData
from opentelemetry.proto.trace.v1.trace_pb2 import TracesData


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


def faults(text, directory):
    model = {"dashboards": Dashboard, "monitors": Monitor}[directory]
    parsed = validate_and_convert_types(json.loads(text), (model,), ["file"], True, True, Configuration())
    return list(unknown_parts(parsed))


def otlp_items(path, body):
    """Returns the metrics or spans of a request, as (name, host.name of the resource)."""
    signal, model = {"/v1/metrics": ("metrics", MetricsData), "/v1/traces": ("spans", TracesData)}[path]
    items = set()
    for source in getattr(model.FromString(body), f"resource_{signal}"):
        host = {pair.key: pair.value.string_value for pair in source.resource.attributes}.get("host.name")
        for scope in getattr(source, f"scope_{signal}"):
            items.update((item.name, host) for item in getattr(scope, signal))
    return items
