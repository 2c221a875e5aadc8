"""A server that a client starts has DNS, Consul's API, files and labels."""

import json
import os

import harness
from harness import BUILD, eventually, free_port


class Flags(harness.Case):
    def setUp(self):
        self.host = self.world.host("started")
        self.host.dir.mkdir()

    def ctl(self, *arguments):
        return harness.run(BUILD / "cfgctl", "--timeout=60", *arguments, check=False, env=self.host.env())

    def write(self, file, text):
        file.parent.mkdir(exist_ok=True)
        file.write_text(f"{text}\nmirror-dir: {self.world.dir}/mirror\n")
        file.chmod(0o644)

    def serves_all(self, file, *options):
        self.host.dns, self.host.consul = f"udp://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
        services = self.world.dir / "services"
        services.mkdir()
        (services / "db.yaml").write_text("name: db\naddress: 127.0.0.7")
        self.write(file, f"""
listen-dns-urls: {self.host.dns}
listen-consul-urls: {self.host.consul}
services-dir: {services}
label: [ring=0]
other-datacenter: ["a=http://127.0.0.1:{free_port()}", "b=http://127.0.0.1:{free_port()}"]""")
        done = self.ctl(*options, "service", "register", "web")
        self.assertEqual(done.returncode, 0, done.stderr)
        eventually(lambda: self.assertEqual(self.host.dig("db.service.consul", "+short"), "127.0.0.7\n"))
        self.assertEqual(self.host.http("GET", "/v1/catalog/datacenters").json(), ["dc1", "a", "b"])
        eventually(lambda: self.assertIn("ring=0", self.ctl(*options, "hosts").stdout))

    def test_the_store_reads_the_file_of_its_directory(self):
        self.write(self.world.dir / "cfgstored.yaml", "not: read")
        self.serves_all(self.host.dir / "cfgstored.yaml")

    def test_an_agent_reads_the_file_of_the_agents(self):
        self.write(self.host.dir / "cfgstored.yaml", "not: read")
        self.serves_all(self.host.dir / "agents/cfgstored.yaml", "--endpoints", self.world.cluster(1).endpoints)

    def test_the_client_reports_a_bad_file(self):
        file = self.host.dir / "cfgstored.yaml"
        for text, mode, cause in (
            ("listen-dns-url: udp://127.0.0.1:1", 0o644, "listen-dns-url"),
            ("socket: /nowhere", 0o644, "chooses socket"),
            ("label: 'a", 0o644, "not YAML"),
            ("label: a=1", 0o664, "chmod go-w"),
        ):
            self.write(file, text)
            os.chmod(file, mode)
            report = json.loads(self.ctl("--json", "put", "/a", "1").stderr)
            self.assertEqual(report["error"], "Unavailable")
            self.assertRegex(report["message"], f"cfgstored.yaml: .*{cause}")
        self.host.start().stop()
