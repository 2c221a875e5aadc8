"""A host's registrations: checks, files, restarts, permissions and settings."""

import http.server
import json
import os
import socket
import threading
import time
from pathlib import Path

import harness
from harness import eventually


def register(host, **registration):
    return json.loads(host.ctl("--json", "service", "register", "-", stdin=json.dumps(registration)))


def states(host, name):
    found = host.try_ctl("--json", "service", "find", name, "--all")
    assert found.returncode in (0, 1), found.stderr
    return {one["id"]: one["status"] for one in json.loads(found.stdout or "{}").get("instances", [])}


def stored(host, key):
    return json.loads(host.ctl("--json", "get", key))


def metric(host, name):
    page = harness.run("curl", "-s", "--unix-socket", host.dir / "cfgstore.sock", "http://localhost/metrics").stdout
    return float(next(line for line in page.splitlines() if line.startswith(f"{name} ")).split()[1])


class Base(harness.Case):
    def expect(self, host, name, expected):
        eventually(lambda: self.assertEqual(states(host, name), expected))

    def refused(self, done, text):
        self.assertNotEqual(done.returncode, 0, done.stdout)
        self.assertIn(text, done.stderr)


class Checks(Base):
    def test_an_http_check_follows_the_status_and_writes_only_changes(self):
        answers = {"status": 200, "count": 0}

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                answers["count"] += 1
                self.send_response(answers["status"])
                self.send_header("Location", "/elsewhere")
                self.end_headers()
                self.wfile.write(b"a secret")

            def log_message(self, *_):
                pass

        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        host = self.world.store("--service-host", "web1")
        register(host, name="pay", port=server.server_port, check={"http": "/health", "interval": 1, "timeout": 60})
        self.expect(host, "pay", {"pay": "passing"})
        before, count = stored(host, "/services/pay/pay@web1"), answers["count"]
        eventually(lambda: answers["count"] >= count + 2)
        self.assertEqual(stored(host, "/services/pay/pay@web1"), before)
        for answers["status"], expected in (429, "warning"), (302, "critical"):
            self.expect(host, "pay", {"pay": expected})
        local = host.ctl("service", "local")
        self.assertIn("follows no redirect", local)
        self.assertNotIn("secret", local)

    def test_an_http_check_asks_and_reads_as_consul_does(self):
        heads = {
            "many": b"".join(b"X-%d: %b\r\n" % (number, b"a" * 500) for number in range(200)),
            "folded": b"X-A: b\r\n c\r\n",
            "careless": b"X-A : b\r\nX B: c\r\n",
        }
        asked = {}

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                asked[self.path] = self.headers.get_all("Content-Length"), self.headers.get_all("Accept")
                self.wfile.write(b"HTTP/1.1 200 OK\r\n" + heads[self.path[1:]] + b"\r\n")

            do_POST = do_GET

        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        host, own = self.world.store(), {"Content-Length": "0", "Accept": "a/b"}
        for name, more in zip(heads, [{}, {"method": "POST"}, {"method": "POST", "headers": own}], strict=True):
            register(host, name="pay", id=name, port=server.server_port, check={"http": f"/{name}"} | more)
        self.expect(host, "pay", dict.fromkeys(heads, "passing"))
        usual = ["text/plain, text/*, */*"]
        self.assertEqual(asked, {"/many": (None, usual), "/folded": (["0"], usual), "/careless": (["0"], ["a/b"])})

    def test_registering_again_starts_the_time_until_the_removal_again(self):
        host = self.world.store()
        check = {"ttl": "1h", "remove_after": 2}
        for name in "same", "changed":
            register(host, name="job", id=name, check=check)
        time.sleep(1)
        again = time.monotonic()
        register(host, name="job", id="same", check=check)
        register(host, name="job", id="changed", port=1, check=check)
        eventually(lambda: len(states(host, "job")) < 2)
        self.assertGreaterEqual(time.monotonic() - again, 2)
        self.expect(host, "job", {})

    def test_a_wildcard_stands_for_the_address_of_the_host(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        port, wildcards = listener.getsockname()[1], ["0.0.0.0", "::", "0:0::0", "::ffff:0.0.0.0", "0", "0x0"]
        host = self.world.store("--service-address", "0.0.0.0", *harness.CONSUL)
        for address in wildcards:
            register(host, name="pay", id=address, address=address, port=port, check={"tcp": True})
        check = {"TCP": f"0.0.0.0:{port}", "Interval": "10s"}
        host.http("PUT", "/v1/agent/service/register", {"Name": "pay", "Address": "0.0.0.0", "Check": check})
        self.expect(host, "pay", dict.fromkeys(["pay", *wildcards], "passing"))
        found = json.loads(host.ctl("--json", "service", "find", "pay"))["instances"]
        self.assertEqual({(one["address"], one["host_address"]) for one in found}, {("127.0.0.1", "127.0.0.1")})

    def test_a_ttl_ends_and_the_instance_is_removed_later(self):
        host = self.world.store()
        register(host, name="job", id="stays", check={"ttl": 1, "status": "passing"})
        register(host, name="job", id="goes", check={"ttl": 1, "status": "passing", "remove_after": 1})
        self.expect(host, "job", {"stays": "critical"})
        self.assertIn("no heartbeat", host.ctl("service", "local"))
        self.assertIn("a check has changed its state", host.log())

    def test_a_check_reaches_only_what_the_settings_allow(self):
        host = self.world.store("--service-check-networks", "127.0.0.2")
        for text, registration in [
            ("--service-check-networks", {"port": 1, "check": {"tcp": True}}),
            ("only to loopback", {"address": "127.0.0.2", "check": {"http": "http://other.test/"}}),
            ("--services-dir", {"check": {"command": ["true"]}}),
        ]:
            self.refused(host.try_ctl("service", "register", "-", stdin=json.dumps({"name": "a"} | registration)), text)
        listener = self.enterContext(socket.create_server(("127.0.0.2", 0)))
        register(host, name="a", address="127.0.0.2", port=listener.getsockname()[1], check={"tcp": True})
        self.expect(host, "a", {"a": "passing"})


class Files(Base):
    def setUp(self):
        self.folder = self.world.dir / "services.d"
        self.folder.mkdir(0o755)

    def test_the_instances_follow_the_files_and_survive_a_mistake(self):
        (self.folder / "a.json").write_bytes(b'\xef\xbb\xbf{"name": "db", "id": "a", "port": 1}\r\n')
        (self.folder / "b.yaml").write_bytes("- {name: db, id: b}\r\n- {name: db, id: c}\r\n".encode("utf-16"))
        (self.folder / "d.toml").write_text('name = "db"\nid = "d"\n[check]\ncommand = ["sh", "-c", "exit 1"]\n')
        (self.folder / ".a.json.swp").write_text("{")
        host = self.world.store("--services-dir", self.folder)
        self.expect(host, "db", {"a": "passing", "b": "passing", "c": "passing", "d": "warning"})
        self.refused(host.try_ctl("service", "deregister", "a"), "a.json")
        (self.folder / "a.json").write_text('{"name": "db", "id": "a", "prot": 1}')
        (self.folder / "b.yaml").unlink()
        self.expect(host, "db", {"a": "passing", "d": "warning"})
        eventually(lambda: self.assertRegex(host.log(), "a.json.*prot"))
        eventually(lambda: metric(host, "cfgstore_services_bad_files") == 1)
        host.flags = []
        self.expect(host.restart(), "db", {})

    def test_a_command_that_hangs_is_killed_and_one_that_anybody_can_change_is_not_run(self):
        pids = self.world.dir / "pids"
        check = {"command": ["sh", "-c", f"sleep 600 & echo $! >>{pids}; wait"], "interval": 1, "status": "passing"}
        (self.folder / "slow.json").write_text(json.dumps({"name": "slow", "check": check}))
        (self.folder / "open.json").write_text(json.dumps({"name": "open", "check": {"command": ["true"]}}))
        (self.folder / "open.json").chmod(0o666)
        host = self.world.store("--services-dir", self.folder)
        self.expect(host, "slow", {"slow": "critical"})
        status = Path("/proc", eventually(lambda: pids.read_text().split())[0], "stat")
        eventually(lambda: not status.exists() or ") Z " in status.read_text())
        self.assertEqual(states(host, "open"), {})
        self.assertIn("chmod o-w", host.log())
        self.assertEqual(host.stop(), 0)

    def test_the_children_of_a_command_end_with_it(self):
        pids = self.world.dir / "pids"
        check = {"command": ["sh", "-c", f"sleep 600 & echo $! >>{pids}"]}
        (self.folder / "a.json").write_text(json.dumps({"name": "a", "check": check}))
        self.expect(self.world.store("--services-dir", self.folder), "a", {"a": "passing"})
        status = Path("/proc", pids.read_text().split()[0], "stat")
        eventually(lambda: not status.exists() or ") Z " in status.read_text())


class Namesakes(Base):
    def setUp(self):
        (self.member,) = self.cluster = self.world.cluster(1)

    def agent(self, address):
        flags = "--service-host", "debian", "--service-address", address, "--service-host-ttl", "1h"
        return self.world.agent(self.cluster, *flags)

    def ports(self):
        found = self.member.try_ctl("--json", "service", "find", "pay").stdout
        return [one["port"] for one in json.loads(found or "{}").get("instances", [])]

    def test_the_first_host_keeps_a_key_and_the_other_is_told_and_follows_it(self):
        for address in "127.0.0.12", "127.0.0.11":
            with self.subTest(address):
                first, second = self.agent("127.0.0.11"), self.agent(address)
                register(first, name="pay", port=1)
                eventually(lambda: self.ports() == [1])
                eventually(lambda second=second: "--service-host" in str(register(second, name="pay", port=2)))
                eventually(lambda second=second: self.assertRegex(second.log(), "WARN.*127.0.0.11 also has the name"))
                self.assertEqual((self.ports(), metric(second, "cfgstore_services_unpublished")), ([1], 1))
                second.ctl("service", "deregister", "pay")
                self.assertEqual(self.ports(), [1])
                eventually(lambda second=second: "--service-host" in str(register(second, name="pay", port=2)))
                first.ctl("service", "deregister", "pay")
                eventually(lambda: self.ports() == [2])
                second.ctl("service", "deregister", "pay")
                eventually(lambda: self.ports() == [])

    def test_the_clash_is_named_without_a_common_key(self):
        first = self.agent("127.0.0.11")
        register(first, name="pay")
        register(self.agent("127.0.0.12"), name="mail")
        eventually(lambda: "127.0.0.12 also has the name" in first.log())

    def test_a_host_that_lost_its_directory_does_not_wait_for_its_old_lease(self):
        old = self.agent("127.0.0.11")
        register(old, name="pay", port=1)
        old.kill()
        register(self.agent("127.0.0.11"), name="pay", port=2)
        eventually(lambda: self.ports() == [2])

    def test_a_key_that_a_client_changes_is_written_again(self):
        register(self.agent("127.0.0.11"), name="pay", port=1)
        for change in ("del", "/services/pay/pay@debian"), ("put", "/services/pay/pay@debian", "1", "--format=raw"):
            self.member.ctl(*change)
            eventually(lambda: self.ports() == [1])


class Restarts(Base):
    def test_an_agent_resumes_its_lease_without_a_write(self):
        cluster = self.world.cluster(1)
        agent = self.world.agent(cluster, "--service-host", "web1", "--service-host-ttl", "10m")
        register(agent, name="pay", check={"ttl": "1h"})
        register(agent, name="pay", id="off")
        agent.ctl("service", "heartbeat", "pay")
        agent.ctl("service", "maintain", "off", "--reason", "disk")
        eventually(lambda: states(cluster[0], "pay") == {"pay": "passing", "off": "critical"})
        before = stored(cluster[0], "/services/pay/pay@web1")
        for number, end in enumerate((agent.stop, agent.kill)):
            end()
            register(agent.start(), name="new", id=f"new{number}")
            self.expect(agent, "new", {f"new{one}": "passing" for one in range(number + 1)})
            self.assertEqual(stored(cluster[0], "/services/pay/pay@web1"), before)
            self.assertEqual(metric(agent, "cfgstore_services_writes_total"), 1)

    def test_a_host_that_was_away_for_long_trusts_no_old_result(self):
        cluster = self.world.cluster(1)
        agent = self.world.agent(cluster, "--service-host-ttl", "2s")
        register(agent, name="pay", check={"ttl": "1h"})
        register(agent, name="pay", id="plain")
        agent.ctl("service", "heartbeat", "pay")
        self.expect(cluster[0], "pay", {"pay": "passing", "plain": "passing"})
        agent.kill()
        self.expect(cluster[0], "pay", {})
        self.expect(agent.start(), "pay", {"pay": "critical", "plain": "passing"})

    def test_a_new_ttl_applies_after_a_restart(self):
        cluster = self.world.cluster(1)
        agent = self.world.agent(cluster, "--service-host-ttl", "1h")
        register(agent, name="pay")
        agent.flags[-1] = "2s"
        agent.restart()
        eventually(lambda: metric(agent, "cfgstore_services_writes_total") == 1)
        agent.kill()
        self.expect(cluster[0], "pay", {})

    def test_a_store_that_was_down_for_long_trusts_no_old_result(self):
        host = self.world.store()
        register(host, name="pay", check={"ttl": "1h", "status": "passing"})
        host.kill()
        os.utime(host.dir / "registrations-1/lease", (0, 0))
        self.expect(host.start(), "pay", {"pay": "critical"})

    def test_the_first_format_of_saved_registrations_opens(self):
        host = self.world.host("old", "--service-host", "web1")
        saved = host.dir / "registrations-1"
        host.dir.mkdir(0o700)
        saved.mkdir()
        for file in (Path(__file__).parent / "fixtures/saved-registrations-format-1").iterdir():
            (saved / file.name).write_bytes(file.read_bytes())
        (saved / "damaged.json").write_text("{")
        self.expect(host.start(), "pay", {"pay-1": "critical"})
        (found,) = json.loads(host.ctl("--json", "service", "find", "pay", "--all"))["instances"]
        self.assertEqual(
            [found[field] for field in ("port", "tags", "meta", "weights")],
            [8080, ["v2"], {"zone": "a"}, {"passing": 3, "warning": 2}],
        )
        self.assertEqual([check["kind"] for check in found["checks"]], ["ttl", "tcp", "maintenance"])
        self.assertIn("damaged.json", host.log())
        host.ctl("service", "deregister", "pay-1")
        self.assertEqual(os.listdir(saved), ["damaged.json"])


class Permissions(Base):
    def setUp(self):
        self.cluster = self.world.cluster(1, "--bcrypt-cost", "4")
        users = {"host": {"/services/": "readwrite"}, "pay": {"/services/pay/": "readwrite"}}
        self.cluster[0].enable_auth(users)
        self.cluster[0].ctl("user", "grant-role", "host", "pay")

    def test_a_user_changes_only_its_services_also_during_an_outage(self):
        agent, pay = self.world.agent(self.cluster, *self.world.login("host")), self.world.login("pay")
        register(agent, name="mail")
        agent.ctl(*pay, "service", "register", "pay", "--ttl", "1h")
        for arguments in "register other", "register pay --id mail", "deregister mail", "maintain mail":
            self.refused(agent.try_ctl(*pay, "service", *arguments.split()), "permission to write /services/")
        self.assertNotIn("mail", agent.ctl(*pay, "service", "local"))
        token = harness.request(
            "POST", f"{self.cluster[0].url}/v3/auth/authenticate", {"name": "pay", "password": "pay-password"}
        ).json()["token"]

        def heartbeat(token):
            socket_file = agent.dir / "cfgstore.sock"
            call = ["-d", '{"id":"pay"}', "-H", f"Authorization: {token}", "http://localhost/v3/services/heartbeat"]
            return json.loads(harness.run("curl", "-s", "--unix-socket", socket_file, *call).stdout)

        self.assertIn("invalid auth token", heartbeat("wrong")["message"])
        self.assertEqual(heartbeat(token)["id"], "pay")
        self.cluster.kill()
        eventually(lambda: metric(agent, "cfgstore_services_unpublished") == 1)
        self.assertEqual(heartbeat(token), {"id": "pay"})

    def test_a_write_that_the_store_refuses_is_an_error_and_leaves_nothing(self):
        agent = self.world.agent(self.cluster, *self.world.login("pay"))
        self.refused(agent.try_ctl("service", "register", "mail"), "refuses the agent's write")
        self.assertEqual(json.loads(agent.ctl("--json", "service", "local"))["instances"], [])

    def test_an_agent_that_may_only_write_publishes_failures(self):
        self.cluster[0].ctl("role", "grant-permission", "pay", "write", "--prefix", "/services/mail/")
        agent = self.world.agent(self.cluster, *self.world.login("pay"))
        register(agent, name="mail")
        agent.ctl("service", "maintain", "mail")
        self.expect(self.cluster[0], "mail", {"mail": "critical"})

    def test_a_state_that_the_store_refuses_takes_the_instance_out(self):
        host = self.cluster[0]
        register(host, name="pay")
        host.ctl("schema", "bind", "/services/pay/*", "-", stdin='{"properties": {"checks": {"maxItems": 0}}}')
        self.assertIn("refuses", json.loads(host.ctl("--json", "service", "maintain", "pay"))["pending"])
        self.assertEqual((states(host, "pay"), metric(host, "cfgstore_services_unpublished")), ({}, 1))
        host.ctl("service", "maintain", "pay", "--off")
        self.assertEqual((states(host, "pay"), metric(host, "cfgstore_services_unpublished")), ({"pay": "passing"}, 0))

    def test_a_deleted_user_cannot_keep_its_rights_by_leaving_early(self):
        agent = self.world.agent(self.cluster, *self.world.login("host"), *harness.CONSUL)
        token = {"X-Consul-Token": "pay:pay-password"}
        self.assertEqual(agent.http("GET", "/v1/agent/services", headers=token).status, 200)
        self.cluster[0].ctl("user", "delete", "pay")

        def is_refused():
            with socket.create_connection(agent.consul.removeprefix("http://").split(":")) as leaving:
                leaving.sendall(b"GET /v1/agent/services?token=pay:pay-password HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return agent.http("GET", "/v1/agent/services", headers=token).status == 403

        eventually(is_refused)

    def test_dns_keeps_to_its_role_after_a_restart_during_an_outage(self):
        agent = self.world.agent(self.cluster, *self.world.login("host"), *harness.DNS, "--service-role", "pay")
        register(agent, name="pay")
        register(agent, name="mail")
        agent.stop()
        self.cluster.kill()
        agent.start()
        eventually(lambda: agent.dig("pay.service.consul", "+short") == "127.0.0.1\n")
        self.assertIn("NXDOMAIN", agent.dig("mail.service.consul"))


class Etcd(Base):
    def test_the_ports_serve_an_open_etcd_and_refuse_strangers_if_the_agent_has_a_login(self):
        url = self.world.etcd()
        agent = self.world.agent(url, *harness.CONSUL, *harness.DNS)
        eventually(lambda: agent.http("PUT", "/v1/kv/a", "1").text.strip() == "true")
        self.assertEqual(agent.http("GET", "/v1/kv/a?raw").text, "1")
        register(agent, name="pay")
        eventually(lambda: agent.dig("pay.service.consul", "+short") == "127.0.0.1\n")
        for command in "user add root:root-password", "auth enable":
            harness.run("etcdctl", "--endpoints", url, *command.split())
        agent = self.world.agent(url, *harness.CONSUL, *harness.DNS, *self.world.login("root"))
        eventually(lambda: agent.ctl("get", "/a") == "1\n")
        eventually(lambda: agent.http("GET", "/v1/kv/a").status == 403)
        self.assertIn("REFUSED", agent.dig("pay.service.consul"))


class Settings(Base):
    def test_wrong_flags_are_named(self):
        busy = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        for flag, value in [
            ("--service-host-ttl", "1s"),
            ("--service-address", "a:80"),
            ("--service-host", "a\tb"),
            ("--service-check-networks", "10.0.0.0/40"),
            ("--datacenter", "a.b"),
            ("--other-datacenter", "dc2"),
            ("--other-datacenter", "DC1=http://127.0.0.1:1"),
            ("--listen-dns-urls", "127.0.0.1:8600"),
            ("--listen-dns-urls", f"udp://127.0.0.1:{busy}"),
            ("--listen-consul-urls", f"http://127.0.0.1:{busy}"),
            ("--listen-consul-urls", "https://127.0.0.1:0"),
        ]:
            with self.subTest(f"{flag} {value}"):
                command = harness.BUILD / "cfgstored", "--data-dir", self.world.dir / "a", flag, value
                self.refused(harness.run(*command, check=False), f"cfgstored: {flag}: ")
