"""What DogStatsD servers and Datadog's test agent receive."""
import base64
import json
import re

import pytest

from foreign.monitoring.fpm import traced_php
from foreign.monitoring.servers import (
    FETCH, TOOLS, WITH_BYTECODE, Server, equal, eventually, fetch, pushed, samples, tag_names, texts,
)
from harness import environment, request

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(FETCH)]


def received(signal):
    """Returns the spans or metrics that the test agent has received by OTLP."""
    batches = json.loads(fetch(f"http://127.0.0.1:4318/test/session/{'traces' if signal == 'spans' else signal}"))
    resources = (resource for batch in batches for resource in batch[f"resource_{signal}"])
    return [item for resource in resources for scope in resource[f"scope_{signal}"] for item in scope[signal]]


@pytest.fixture(scope="module")
def ddapm(shared_world):
    env = environment(ENABLED_CHECKS="trace_count_header,trace_content_length", **WITH_BYTECODE)
    shared_world.spawn(TOOLS / "python/bin/ddapm-test-agent", env=env)
    eventually(lambda: received("spans") == [], pause=0.2)


def test_otlp_delivers_spans_and_metrics(world, datadog, ddapm):
    otlp = ["--otlp-endpoint=http://127.0.0.1:4318", "--metrics-push-interval=3s"]
    # The member sends its spans by gRPC, and the agent by HTTP.
    member = Server(world, 14, "--listen-client-urls=http://127.0.0.14:2379", "--enable-distributed-tracing", *otlp).ready()
    agent = Server(world, 15, f"--endpoints={member.client_url}", *otlp).ready()

    @eventually
    def _():
        # A batch that times out is not sent again, so each attempt makes a new call.
        traced_php(agent, "$config->put('key', 1);")
        spans = {span["span_id"]: span for span in received("spans") if span["name"] == "cfgstore.v1.Names/Write"}
        pairs = [(spans[span["parent_span_id"]], span) for span in spans.values() if span["parent_span_id"] in spans]
        assert pairs, spans
        outer, inner = pairs[0]
        ids = outer["trace_id"], inner["trace_id"], outer["parent_span_id"]
        equal([int.from_bytes(base64.b64decode(id), "big") for id in ids], [7, 7, 9])
        equal((outer["kind"], inner["kind"]), ("SPAN_KIND_CLIENT", "SPAN_KIND_SERVER"))
        equal([event["name"] for event in inner["events"]], ["proposed", "committed", "applied"])

    @eventually
    def _():
        # The test agent lists the newest request first.
        metrics = {metric["name"]: metric for metric in reversed(received("metrics"))}
        for name, kind, _tags in datadog.scraped(member.page, agent.page):
            assert {"g": "gauge", "c": "sum", "d": "histogram"}[kind] in metrics.get(name.removesuffix(".count"), {}), name
        [point] = metrics["cfgstore.store.revision"]["gauge"]["data_points"]
        equal(point["as_double"], member["cfgstore_store_revision"])
        waits = [metric for metric in received("metrics") if metric["name"] == "cfgstore.write.visible.duration"]
        writes = max(sum(map(int, metric["histogram"]["data_points"][0]["bucket_counts"])) for metric in waits)
        equal(writes, agent["cfgstore_write_visible_duration_seconds_count"])


def test_datadog_accepts_the_revision_tag(system, ddapm):
    def submit(meta):
        span = {"name": "web.request", "trace_id": 7, "span_id": 9, "start": 1, "duration": 1, "meta": meta}
        url = "http://127.0.0.1:8126/v0.4/traces"
        return request("POST", url, [[span]], {"X-Datadog-Trace-Count": "1", "Content-Type": "application/json"}).status

    meta = json.loads(traced_php(system.embedded, "$config->get('key', 0); echo json_encode(Tracers::$root->meta);"))
    equal(int(meta["cfgstore.revision"]), system.embedded["cfgstore_store_revision"])
    eventually(lambda: equal((submit(meta), submit({"cfgstore.revision": 1})), (200, 400)))


def test_dogstatsd_has_the_series_of_the_openmetrics_check(system, datadog):
    @eventually
    def _():
        # A histogram without observations sends no line.
        series = datadog.scraped(system.leader().page, system.agent.page)
        expected = {(name, kind, tags | {"env:test"}) for name, kind, tags in series if kind != "d"}
        equal(expected - pushed(system.dogstatsd), set())


def test_a_change_is_a_dogstatsd_event(system):
    @eventually
    def _():
        events = [line for line in system.dogstatsd if line.startswith("_e{")]
        assert events
        title_bytes, text_bytes, title, text = re.match(r"_e{(\d+),(\d+)}:(.*?)\|(.*?)\|", events[0]).groups()
        equal((title, int(title_bytes), int(text_bytes)), ("configuration changed", len(title), len(text.encode())))


@pytest.mark.long
@pytest.mark.fetches(FETCH, "--long")
def test_statsd_exporter_shows_the_values_of_the_page(world):
    path, page = world.dir / "dsd.socket", "http://127.0.0.1:9102/metrics"
    world.spawn(TOOLS / "bin/statsd_exporter", f"--statsd.listen-unixgram={path}")
    eventually(lambda: fetch(page))
    for number, url in (16, "udp://127.0.0.1:9125"), (17, f"unix://{path}"):
        server = Server(world, number, f"--dogstatsd-url={url}", "--metrics-push-interval=1s", f"--metrics-tags=n={number}").ready()
        # The second round shows that a push contains increments.
        for locks in 49, 98:
            traced_php(server, "$config->get('key', 0); for ($i = 0; $i < 49; $i++) $config->lock('job')->release();")
            assert server["cfgstore_locks_acquired_total"] >= locks
            for theirs, ours in [
                ("store_revision", "store_revision"),
                ("mirror_size", "mirror_size_bytes"),
                ("locks_acquired_count", "locks_acquired_total"),
                ("lock_wait_duration_count", "lock_wait_duration_seconds_count"),
            ]:
                eventually(lambda: equal(samples(page).get(f'cfgstore_{theirs}{{n="{number}"}}'), server[f"cfgstore_{ours}"]))
        server.kill()
    errors = {series: value for series, value in samples(page).items() if re.match("statsd_.*(error|conflict)", series)}
    assert errors and not any(errors.values()), errors


def test_datadog_queries_have_data(system, datadog):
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
        etcd = datadog.collect(datadog.Etcd)
        for source in etcd | datadog.scraped(system.leader().page, system.agent.page), etcd | pushed(system.dogstatsd):
            equal([term for term in terms if not any(matches(term, series) for series in source)], [])
