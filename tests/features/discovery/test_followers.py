"""consul-template, HAProxy, Traefik and Prometheus, all unmodified, follow keys and instances."""

import csv
import json

import harness
import pytest
from features.discovery import foreign
from features.discovery.foreign import NODE
from harness import free_port

TEMPLATE = """\
key={{ key "app/name" }} default={{ keyOrDefault "app/missing" "none" }}
ls={{ range ls "app" }}{{ .Key }}:{{ .Value }},{{ end }}
tree={{ range tree "app" }}{{ .Key }},{{ end }}
service={{ range service "v1.web" }}{{ .ID }}@{{ .Address }}:{{ .Port }},{{ end }}
any={{ range service "web|any" }}{{ .Status }},{{ end }}
services={{ range services }}{{ if .Tags }}{{ .Name }}{{ .Tags }}{{ end }}{{ end }}
node={{ with node }}{{ .Node.Node }}{{ end }} nodes={{ len nodes }} datacenters={{ datacenters }}
"""

HAPROXY = """\
defaults
    mode http
    timeout connect 30s
    timeout client 30s
    timeout server 30s
resolvers discovery
    nameserver agent 127.0.0.1:{dns_port}
    {payload}
    timeout resolve 200ms
    hold obsolete 500ms
    hold nx 500ms
frontend web
    bind 127.0.0.1:{port}
    stats show-legends
    stats uri /stats
    default_backend instances
backend instances
    balance roundrobin
    default-server resolvers discovery resolve-opts allow-dup-ip init-addr none
    server-template web {slots} _{service}._tcp.service.consul
"""


def answers(port, headers=None):
    """Returns the bodies of enough requests to reach each instance of a balancer that takes them in turns."""
    return {harness.request("GET", f"http://127.0.0.1:{port}/", headers=headers).text for _ in range(6)}


@pytest.mark.long
@pytest.mark.fetches(*foreign.FETCH, "--full")
class Clients(foreign.ClientCase):
    def test_consul_template(self):
        source, output = self.world.dir / "template", self.world.dir / "rendered"
        source.write_text(TEMPLATE)
        self.put("kv/app/name", "shop")
        self.put("kv/app/db/host", "db1")
        self.register("web", "a", 81, Tags=["v1"])
        program = foreign.program("bin/consul-template")
        process = self.spawn(program, f"-consul-addr={self.address}", f"-template={source}:{output}")

        def renders(*fields):
            self.wait(process, lambda: self.assertEqual(set(fields) - set(output.read_text().split()), set()))

        renders("key=shop", "default=none", "ls=name:shop,", "tree=db/host,name,", "service=a@127.0.0.1:81,")
        renders("services=web[v1]", f"node={NODE}", "nodes=1", "datacenters=[dc1]")
        self.put("kv/app/missing", "found")
        self.host.http("DELETE", "/v1/kv/app/db?recurse")
        self.register("web", "b", 82, Tags=["v1"], Address="127.0.0.2")
        renders("default=found", "tree=missing,name,", "service=a@127.0.0.1:81,b@127.0.0.2:82,")
        self.put("agent/check/fail/service:a")
        renders("service=b@127.0.0.2:82,", "any=critical,passing,")
        self.assertNotIn("ERR", process.log())

    def haproxy(self, service, slots, payload=""):
        """Returns the process, its port and a function that lists the addresses of its servers."""
        port, file = free_port(), self.world.dir / "haproxy.cfg"
        settings = {"port": port, "service": service, "slots": slots, "payload": payload}
        file.write_text(HAPROXY.format(dns_port=self.host.dns_port, **settings))
        libraries = ":".join(map(str, foreign.program("haproxy/usr/lib").glob("*-linux-gnu")))
        process = self.spawn(foreign.program("haproxy/usr/sbin/haproxy"), "-db", "-n", "100", "-f", file,
                             env=harness.environment(LD_LIBRARY_PATH=libraries))

        def servers():
            rows = csv.DictReader(harness.request("GET", f"http://127.0.0.1:{port}/stats;csv").text.splitlines())
            return {row["addr"] for row in rows if row["type"] == "2" and row["status"] == "no check"}

        return process, port, servers

    def test_haproxy_follows_srv_records(self):
        self.register("site", "a", self.web_server("a"))
        process, port, _ = self.haproxy("site", 4)
        self.wait(process, lambda: self.assertEqual(answers(port), {"a"}))
        self.register("site", "b", self.web_server("b"), Address="127.0.0.1")
        self.wait(process, lambda: self.assertEqual(answers(port), {"a", "b"}))
        self.put("agent/check/fail/service:a")
        self.wait(process, lambda: self.assertEqual(answers(port), {"b"}))

    def many(self, count):
        """Registers instances that get no request, and returns their addresses."""
        for number in range(count):
            self.register("many", f"many{number}", 1000 + number)
        return {f"127.0.0.1:{1000 + number}" for number in range(count)}

    def test_haproxy_finds_a_hundred_instances_with_a_large_payload(self):
        addresses = self.many(100)
        process, _, servers = self.haproxy("many", 100, "accepted_payload_size 8192")
        self.wait(process, lambda: self.assertEqual(servers(), addresses))

    def test_haproxy_uses_an_answer_that_is_cut(self):
        addresses = self.many(100)
        process, _, servers = self.haproxy("many", 100)
        self.assertLessEqual(self.wait(process, servers), addresses)

    def traefik(self, *provider):
        """Starts Traefik, and returns a function that waits until it routes to the given instances."""
        port = free_port()
        process = self.spawn(
            foreign.program("traefik/bin/traefik"), "--global.checknewversion=false",
            "--global.sendanonymoususage=false", f"--entrypoints.web.address=127.0.0.1:{port}",
            "--providers.providersthrottleduration=100ms", "--log.level=INFO", *provider,
        )
        return lambda expected: self.wait(
            process, lambda: self.assertEqual(answers(port, {"Host": "shop.test"}), expected)
        )

    def test_traefik_follows_the_catalogue(self):
        tags = ["traefik.enable=true", "traefik.http.routers.shop.rule=Host(`shop.test`)"]
        self.register("shop", "a", self.web_server("a"), Tags=tags)
        # With this interval, only its blocking queries can tell Traefik of a change.
        options = f"endpoint.address={self.address}", "exposedbydefault=false", "watch=true", "refreshinterval=1h"
        routes_to = self.traefik(*(f"--providers.consulcatalog.{option}" for option in options))
        routes_to({"a"})
        self.register("shop", "b", self.web_server("b"), Tags=tags)
        routes_to({"a", "b"})
        self.put("agent/check/fail/service:a")
        routes_to({"b"})

    def test_traefik_follows_keys(self):
        server = "kv/traefik/http/services/shop/loadbalancer/servers/{}/url".format
        self.put("kv/traefik/http/routers/shop/rule", "Host(`shop.test`)")
        self.put("kv/traefik/http/routers/shop/service", "shop")
        self.put(server(0), f"http://127.0.0.1:{self.web_server('a')}")
        routes_to = self.traefik(f"--providers.consul.endpoints={self.address}")
        routes_to({"a"})
        self.put(server(1), f"http://127.0.0.1:{self.web_server('b')}")
        routes_to({"a", "b"})
        self.host.http("DELETE", f"/v1/{server(0)}")
        routes_to({"b"})

    def test_prometheus_discovers_targets(self):
        address, file = f"127.0.0.1:{free_port()}", self.world.dir / "prometheus.json"
        discovery = {"server": self.address, "tags": ["metrics"], "refresh_interval": "200ms"}
        job = {"job_name": "all", "scrape_interval": "1s", "consul_sd_configs": [discovery]}
        file.write_text(json.dumps({"scrape_configs": [job]}))
        self.register("api", "a", self.web_server("requests 1\n"), Tags=["metrics"], Meta={"zone": "x"})
        self.register("other", "untagged", self.web_server(""))
        process = self.spawn(foreign.program("prometheus/bin/prometheus"), f"--config.file={file}",
                             f"--web.listen-address={address}")

        def targets():
            found = harness.request("GET", f"http://{address}/api/v1/targets").json()["data"]["activeTargets"]
            names = "service_id", "health", "node", "dc", "service_metadata_zone"
            return sorted(
                (*(target["discoveredLabels"].get(f"__meta_consul_{name}") for name in names), target["health"])
                for target in found
            )

        self.wait(process, lambda: self.assertEqual(targets(), [("a", "passing", NODE, "dc1", "x", "up")]))
        self.register("jobs", "b", self.web_server("jobs 1\n"), Tags=["metrics"])
        self.put("agent/check/warn/service:b")
        self.put("agent/service/deregister/a")
        self.wait(process, lambda: self.assertEqual(targets(), [("b", "warning", NODE, "dc1", None, "up")]))
        self.assertNotIn("level=error", process.log())
