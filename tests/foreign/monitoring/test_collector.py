"""What OpenTelemetry's collector forwards with the shipped configuration."""
import gzip
import http.server
import socket

import pytest

from foreign.monitoring.fpm import traced_php
from foreign.monitoring.servers import FETCH, SHIPPED, TOOLS, Server, background, equal, eventually
from harness import environment, kill_group, run


class Backend(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.requests.append((self.path, gzip.decompress(self.rfile.read(int(self.headers["Content-Length"])))))
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")


@pytest.mark.isolated
@pytest.mark.long
@pytest.mark.fetches(FETCH, "--long")
def test_each_receiver_reaches_the_backend(world, models):
    def arrived():
        return {item for request in list(backend.requests) for item in models.otlp_items(*request)}

    backend = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    backend.requests = []
    background(backend.serve_forever)
    # The collector scrapes the server's address.
    config = (SHIPPED / "otel/collector.yaml").read_text().replace("127.0.0.1", "127.0.0.18").replace(":431", ":531")
    (world.dir / "collector.yaml").write_text(config)
    env = environment(OTLP_BACKEND=f"http://127.0.0.1:{backend.server_port}")
    run(TOOLS / "bin/collector", "validate", f"--config={SHIPPED}/otel/collector.yaml", env=env)
    collector = world.spawn(TOOLS / "bin/collector", "--config=collector.yaml", env=env)
    # The metrics arrive by HTTP, and the spans by gRPC.
    server = Server(
        world, 18, "--otlp-endpoint=http://127.0.0.18:5318", "--metrics-push-interval=3s",
        "--enable-distributed-tracing", "--distributed-tracing-address=127.0.0.18:5317",
    ).ready()
    names = ["cfgstore.store.revision", "cfgstore.php.request.duration", "cfgstore.v1.Names/Write", "etcd_server_has_leader",
             "shop.orders", "shop.total"]

    @eventually
    def _():
        traced_php(server, "$config->put('key', 1); $config->get('key');")
        with socket.socket(type=socket.SOCK_DGRAM) as statsd:
            statsd.sendto(b"shop.orders:1|c|#pool:shop\nshop.total:9.5|d", ("127.0.0.18", 8125))
        equal({(name, socket.gethostname()) for name in names} - arrived(), set())

    server.kill()
    kill_group(collector)
    equal([name for name, _ in arrived() if name.startswith("cfgstore_")], [])
    log = collector.log().splitlines()
    equal([line for line in log if "deprecated" in line.lower()], [])
