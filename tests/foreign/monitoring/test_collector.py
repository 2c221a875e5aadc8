"""What OpenTelemetry's collector forwards with the shipped configuration."""
import gzip
import http.server
import socket

from opentelemetry.proto.metrics.v1.metrics_pb2 import MetricsData
from opentelemetry.proto.trace.v1.trace_pb2 import TracesData

from harness import SCRATCH, SHIPPED, Server, background, equal, eventually, kill, run, spawn
from test_pushing import traced_php

# The metrics and spans that have arrived, as (name, host.name of the resource).
arrived = set()


class Backend(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        signal, model = {"/v1/metrics": ("metrics", MetricsData), "/v1/traces": ("spans", TracesData)}[self.path]
        data = model.FromString(gzip.decompress(self.rfile.read(int(self.headers["Content-Length"]))))
        for source in getattr(data, f"resource_{signal}"):
            host = {pair.key: pair.value.string_value for pair in source.resource.attributes}.get("host.name")
            for scope in getattr(source, f"scope_{signal}"):
                arrived.update((item.name, host) for item in getattr(scope, signal))
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")


def full_test_each_receiver_reaches_the_backend(_system):
    backend = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    background(backend.serve_forever)
    # Other receivers of the tests have the standard addresses.
    config = (SHIPPED / "otel/collector.yaml").read_text().replace("127.0.0.1", "127.0.0.18").replace(":431", ":531")
    (SCRATCH / "collector.yaml").write_text(config)
    url = f"http://127.0.0.1:{backend.server_port}"
    run("env", f"OTLP_BACKEND={url}", "collector", "validate", f"--config={SHIPPED}/otel/collector.yaml")
    collector = spawn("collector", "collector", f"--config={SCRATCH}/collector.yaml", OTLP_BACKEND=url)
    # The metrics arrive by HTTP, and the spans by gRPC.
    server = Server(
        18, "--otlp-endpoint=http://127.0.0.18:5318", "--metrics-push-interval=3s",
        "--enable-distributed-tracing", "--distributed-tracing-address=127.0.0.18:5317",
    ).ready()
    names = ["cfgstore.store.revision", "cfgstore.php.request.duration", "etcdserverpb.KV/Put", "etcd_server_has_leader",
             "shop.orders", "shop.total"]

    @eventually
    def _():
        traced_php(server, "$config->put('key', 1); $config->get('key');")
        with socket.socket(type=socket.SOCK_DGRAM) as statsd:
            statsd.sendto(b"shop.orders:1|c|#pool:shop\nshop.total:9.5|d", ("127.0.0.18", 8125))
        equal({(name, socket.gethostname()) for name in names} - arrived, set())

    kill(server.process)
    kill(collector)
    equal([name for name, _ in list(arrived) if name.startswith("cfgstore_")], [])
    log = (SCRATCH / "collector.log").read_text().splitlines()
    equal([line for line in log if "deprecated" in line.lower()], [])
