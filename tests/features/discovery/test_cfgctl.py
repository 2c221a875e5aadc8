"""`cfgctl service`."""

import json
import socket

import harness
from harness import eventually


def service(host, *arguments, stdin=""):
    return json.loads(host.ctl("--json", "service", *arguments, stdin=stdin))


def ids(host, *arguments):
    return [instance["id"] for instance in service(host, "find", *arguments)["instances"]]


def rows(text):
    return [line.split() for line in text.splitlines()]


class OneHost(harness.SharedCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.host = cls.world.store("--service-host", "web1")

    def refused(self, code, text, *arguments, stdin=""):
        done = self.host.try_ctl("service", *arguments, stdin=stdin)
        self.assertEqual((done.returncode, done.stdout), (code, ""), done.stderr)
        self.assertIn(text, done.stderr)

    def test_an_instance_goes_through_its_states(self):
        host = self.host
        options = "--id a --address ::1 --port 80 --tag v2 --meta zone=a=b --weight 5 --warning-weight 2 --ttl 1h"
        self.assertEqual(host.ctl("service", "register", "Pay", *options.split()), "instance a is registered\n")
        self.refused(1, "no healthy instance", "find", "pay")
        self.assertEqual(ids(host, "pay", "--all"), ["a"])
        self.assertEqual(service(host, "heartbeat", "a"), {"id": "a", "pending": None})
        self.assertEqual(
            rows(host.ctl("service", "find", "pay", "--tag", "v2")),
            rows("ID HOST ADDRESS STATUS WEIGHT TAGS META\na web1 [::1]:80 passing 5 v2 zone=a=b"),
        )
        self.refused(1, "with these tags", "find", "pay", "--tag", "v2", "--tag", "v3")
        service(host, "heartbeat", "a", "--status", "warning", "--note", "slow\x1b[2J\nbank")
        self.assertIn(["Pay", "0", "1", "0", "v2"], rows(host.ctl("service", "list")))
        local = host.ctl("service", "local")
        self.assertRegex(local, r"\na +Pay +\[::1\]:80 +warning +service:a +ttl +slow.*bank\n")
        self.assertNotIn("\x1b", local)
        service(host, "maintain", "a", "--reason", "new disk")
        self.assertRegex(host.ctl("service", "local"), "maintenance +new disk")
        self.refused(1, "no healthy instance", "find", "pay", "--one")
        service(host, "maintain", "a", "--off")
        self.assertEqual(host.ctl("service", "find", "pay", "--one"), "[::1]:80\n")
        service(host, "deregister", "a")
        self.refused(1, "has no instance", "find", "pay", "--all")
        self.refused(1, '"a"', "deregister", "a")

    def test_a_tcp_check_uses_the_address_of_the_instance(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        service(self.host, "register", "db", "--port", listener.getsockname()[1], "--tcp", "--interval", "1")
        eventually(lambda: ids(self.host, "db") == ["db"])
        service(self.host, "deregister", "db")

    def test_a_registration_comes_from_a_file_or_standard_input(self):
        file = self.world.dir / "mail.yaml"
        file.write_text("name: mail\nid: m1\nport: 25\n")
        service(self.host, "register", f"@{file}")
        service(self.host, "register", "-", stdin='{"name": "mail", "id": "m2"}')
        self.assertEqual(ids(self.host, "mail"), ["m1", "m2"])
        self.refused(2, "either a whole registration", "register", f"@{file}", "--port", "1")
        self.refused(2, "prot", "register", "-", stdin='{"name": "mail", "prot": 25}')
        self.refused(2, "standard input", "register", "-", stdin="{")

    def test_wrong_options_are_refused(self):
        for text, arguments in [
            ("cannot be used with", "register x --ttl 5 --http /"),
            ("--ttl", "register x --interval 5"),
            ("no interval", "register x --ttl 5 --interval 5"),
            ("at most 30 days", "register x --ttl 1e300"),
            ("put @ before it", "register x.yaml"),
            ("NAME=VALUE", "register x --meta zone"),
            ("give the port separately", "register x --address a:80"),
            ("cannot be used with", "find x --watch --fallback"),
        ]:
            with self.subTest(arguments):
                self.refused(2, text, *arguments.split())

    def test_the_choice_skips_an_instance_without_weight(self):
        service(self.host, "register", "cache", "--id", "c1", "--warning-weight", "0", "--ttl=1h", "--status=warning")
        service(self.host, "register", "cache", "--id", "c2")
        self.assertEqual({service(self.host, "find", "cache", "--one")["id"] for _ in range(10)}, {"c2"})

    def test_a_watch_prints_only_changes_of_its_result(self):
        command = [harness.BUILD / "cfgctl", f"--endpoints={self.host.socket}", "--timeout=60", "--json"]
        watch = self.world.spawn(*command, "service", "find", "web", "--watch")

        def printed():
            return [[found["id"] for found in json.loads(line)["instances"]] for line in watch.log().split("\n")[:-1]]

        eventually(lambda: printed() == [[]])
        service(self.host, "register", "web", "--id", "w1")
        service(self.host, "register", "web", "--id", "critical", "--ttl", "1h")
        self.host.ctl("put", "/services/web/settings", "{}")
        service(self.host, "deregister", "w1")
        eventually(lambda: self.assertEqual(printed(), [[], ["w1"], []]))

    def test_a_prune_a_rollback_and_an_export_leave_instances_alone(self):
        revision = json.loads(self.host.ctl("--json", "put", "/services/kept/own", "1"))["revision"]
        service(self.host, "register", "kept")
        key = "/services/kept/kept@web1"
        before = self.host.ctl("--json", "get", key)
        (self.world.dir / "files").mkdir()
        (self.world.dir / "files/other.json").write_text("2")
        self.host.ctl("apply", "-f", self.world.dir / "files", "--prefix", "/services/kept/", "--prune", "--overwrite")
        self.assertEqual(self.host.try_ctl("get", "/services/kept/own").returncode, 1)
        self.host.ctl("rollback", "--prefix", "/services/kept/", "--to", revision)
        self.assertEqual(self.host.ctl("get", "/services/kept/own"), "1\n")
        self.assertEqual(self.host.ctl("--json", "get", key), before)
        self.host.ctl("export", "--prefix", "/services/kept/", "--output", self.world.dir / "exported")
        self.assertEqual([file.name for file in (self.world.dir / "exported").iterdir()], ["own.json"])


class SeveralHosts(harness.Case):
    def remote(self, cluster, *arguments):
        command = [harness.BUILD / "cfgctl", "--endpoints", cluster.endpoints, "--data-dir", self.world.dir / "none"]
        return harness.run(*command, "--timeout=60", *arguments, check=False)

    def test_a_member_shows_each_user_the_readable_services(self):
        cluster = self.world.cluster(1, "--bcrypt-cost", "4", "--service-host", "web1")
        for name, instance in ("mail", "m"), ("pay", "a"), ("pay", "b"), ("secret", "s"):
            service(cluster[0], "register", name, "--id", instance)
        cluster[0].enable_auth({"shop": {"/services/mail/": "read", "/services/pay/a@": "read"}})
        login = self.world.login("shop")
        listed = self.remote(cluster, *login, "service", "list")
        self.assertEqual(rows(listed.stdout)[1:], rows("mail 1 0 0 -\npay 1 0 0 -"), listed.stderr)
        self.assertEqual(self.remote(cluster, *login, "service", "find", "mail", "--one").returncode, 0)
        self.assertEqual(self.remote(cluster, *login, "service", "find", "secret").returncode, 5)
        change = self.remote(cluster, *login, "service", "deregister", "m")
        self.assertEqual(change.returncode, 3)
        self.assertIn("needs the agent of this host", change.stderr)

    def test_other_data_centres_and_pending_changes(self):
        near, far = self.world.cluster(1), self.world.cluster(1, "--service-host", "far1")
        agent = self.world.agent(near, "--service-host", "web1", "--other-datacenter", f"dc2={far.endpoints}")
        service(far[0], "register", "pay", "--address", "10.0.0.2")
        eventually(lambda: ids(agent, "pay", "--datacenter", "dc2") == ["pay"])
        self.assertEqual(rows(agent.ctl("service", "find", "pay", "--fallback"))[1][:2], ["pay", "dc2/far1"])
        self.assertEqual(agent.try_ctl("service", "find", "pay").returncode, 1)
        near.kill()
        done = agent.try_ctl("service", "register", "mail")
        self.assertEqual((done.returncode, done.stdout), (0, "instance mail is registered\n"), done.stderr)
        self.assertIn("the change is pending", done.stderr)
