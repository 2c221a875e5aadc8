"""The `consul` command, Go's hashicorp/consul/api and py-consul, all unmodified."""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import harness
from features.discovery import foreign
from features.discovery.foreign import NODE
from harness import PATIENCE_SECS, eventually


class Command(foreign.ClientCase):
    @classmethod
    def setUpClass(cls):
        cls.program = foreign.consul_program()
        super().setUpClass()
        cls.env = harness.environment(CONSUL_HTTP_ADDR=cls.address)

    def consul(self, line, *more, stdin=""):
        return harness.run(self.program, *line.split(), *more, stdin=stdin, env=self.env).stdout

    def refused(self, text, line, *more):
        done = harness.run(self.program, *line.split(), *more, check=False, env=self.env)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(text, done.stderr)

    def locker(self, line, name):
        """Starts `consul lock` with a child that says its name, and ends when it reads a line."""
        child = f"echo {name} holds; read line"
        process = self.spawn(self.program, *line.split(), "-pass-stdin", f"locks/{self._testMethodName}", child,
                             env=self.env, stdin=subprocess.PIPE)
        self.addCleanup(process.stdin.close)
        process.holds = lambda: f"{name} holds" in process.log()
        return process

    def finish(self, locker):
        locker.communicate(b"\n", PATIENCE_SECS)
        self.assertEqual(locker.returncode, 0, locker.log())

    def test_kv(self):
        self.consul("kv put -flags=42 cli/db/host db1")
        self.consul("kv put cli/name -", stdin="a\nb")
        self.assertEqual(self.consul("kv get cli/name"), "a\nb\n")
        details = dict(line.split() for line in self.consul("kv get -detailed cli/db/host").splitlines())
        self.assertEqual((details["Flags"], details["Session"], details["Value"]), ("42", "-", "db1"))
        swap = f"kv put -cas -modify-index={details['ModifyIndex']} -flags=7 cli/db/host"
        self.consul(swap, "db2")
        self.refused("CAS failed", swap, "db3")
        self.assertEqual(self.consul("kv get -keys cli/").split(), ["cli/db/", "cli/name"])
        exported = self.consul("kv export cli/")
        self.assertEqual([(e["key"], e["flags"]) for e in json.loads(exported)], [("cli/db/host", 7), ("cli/name", 0)])
        self.consul("kv delete -recurse cli/")
        self.refused("No key exists", "kv get cli/name")
        self.consul("kv import -", stdin=exported)
        self.assertEqual(self.consul("kv get -recurse cli/"), "cli/db/host:db2\ncli/name:a\nb\n")

    def test_lock(self):
        first = self.locker("lock", "first")
        self.wait(first, first.holds)
        self.refused("timeout during lock acquisition", "lock -timeout=50ms locks/test_lock true")
        second = self.locker("lock", "second")
        eventually(lambda: len(self.get("session/list")) == 2)
        self.assertFalse(second.holds())
        self.finish(first)
        self.wait(second, second.holds)
        self.finish(second)
        self.assertEqual(self.host.http("GET", "/v1/kv/locks/test_lock/?keys").status, 404)

    def test_lock_for_two(self):
        first, second = (self.locker("lock -n=2", name) for name in ("first", "second"))
        self.wait(first, first.holds)
        self.wait(second, second.holds)
        third = self.locker("lock -n=2", "third")
        # Each contender has a key, and one more lists the holders.
        eventually(lambda: len(self.get("kv/locks/test_lock_for_two/?keys")) == 4)
        self.assertFalse(third.holds())
        self.finish(first)
        self.wait(third, third.holds)
        self.finish(second)
        self.finish(third)

    def test_services_and_catalog(self):
        self.consul("services register -name=shop -id=shop1 -port=81 -tag=v1 -tag=eu -meta=zone=a")
        file = self.world.dir / "service.json"
        file.write_text(json.dumps({"service": {"name": "cart", "port": 82, "check": {"ttl": "1h"}}}))
        self.consul("services register", file)
        rows = {name: tags for name, *tags in map(str.split, self.consul("catalog services -tags").splitlines())}
        self.assertEqual((rows["shop"], rows["cart"]), (["eu,v1"], []))
        self.assertIn("shop", self.consul(f"catalog services -node={NODE}").split())
        self.assertEqual(self.consul("catalog datacenters"), "dc1\n")
        self.assertRegex(self.consul("catalog nodes -service=shop"), rf"\n{NODE} .* 127.0.0.1 +dc1")
        self.assertRegex(self.consul("members"), rf"\n{NODE} +127.0.0.1:\d+ +alive")
        self.consul("maint -enable -service=shop1 -reason=upgrade")
        self.assertRegex(self.consul("maint"), r"ID: +shop1\n +Reason: upgrade")
        self.assertEqual(self.get("health/service/shop?passing"), [])
        self.consul("services deregister -id=shop1")
        self.consul("services deregister", file)
        self.assertFalse({"shop", "cart"} & set(self.consul("catalog services").split()))

    def watch(self, line):
        """Starts `consul watch`, and returns a function that waits for a result."""
        process = self.spawn(self.program, "watch", *line.split(), "cat", env=self.env)

        def last():
            assert process.log().endswith("\n")
            return json.loads(process.log().splitlines()[-1])

        return lambda field, expected: self.wait(process, lambda: self.assertEqual(list(map(field, last())), expected))

    def test_watch_of_a_prefix(self):
        self.put("kv/watched/a", "1")
        sees = self.watch("-type=keyprefix -prefix=watched/")
        sees(lambda entry: entry["Key"], ["watched/a"])
        self.put("kv/watched/b", "2")
        sees(lambda entry: entry["Key"], ["watched/a", "watched/b"])
        self.host.http("DELETE", "/v1/kv/watched/a")
        sees(lambda entry: entry["Key"], ["watched/b"])

    def test_watch_of_a_service(self):
        sees = self.watch("-type=service -service=mail -passingonly=true")
        sees(lambda entry: entry, [])
        self.register("mail", "mail1", 25)
        sees(lambda entry: entry["Service"]["Port"], [25])
        self.put("agent/check/fail/service:mail1")
        sees(lambda entry: entry, [])


class Go(foreign.ClientCase):
    """The scenarios are in tests/foreign/consul/go."""

    def passes(self, scenario):
        done = harness.run(foreign.program("bin/consul-api"), self.address, scenario)
        self.assertEqual(done.stdout, "ok\n")

    def test_kv(self):
        self.passes("kv")

    def test_transactions(self):
        self.passes("transactions")

    def test_lock(self):
        self.passes("lock")

    def test_semaphore(self):
        self.passes("semaphore")

    def test_services(self):
        self.passes("services")

    def test_watches(self):
        self.passes("watches")


class Python(foreign.ClientCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        packages = next(foreign.program("python/lib").glob("*/site-packages"))
        # Other tests in this process must not get these packages.
        cls.enterClassContext(mock.patch.object(sys, "path", [str(packages), *sys.path]))
        cls.enterClassContext(mock.patch.dict(sys.modules))

    def setUp(self):
        self.enterContext(mock.patch.dict(os.environ, harness.environment(), clear=True))
        import consul

        self.module, self.client = consul, self.connect(consul)

    def connect(self, module):
        host, port = self.address.split(":")
        return module.Consul(host=host, port=int(port))

    def test_kv_and_a_blocking_query(self):
        kv = self.client.kv
        self.assertIsNone(kv.get("py/a b")[1])
        self.assertTrue(kv.put("py/a b", b"\0\xff", flags=3, cas=0))
        self.assertFalse(kv.put("py/a b", "other", cas=0))
        index, entry = kv.get("py/a b")
        self.assertEqual((entry["Value"], entry["Flags"]), (b"\0\xff", 3))
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.connect(self.module).kv.get, "py/a b", index=index, wait=f"{PATIENCE_SECS}s")
            self.assertTrue(kv.put("py/a b", "new", cas=entry["ModifyIndex"]))
            self.assertEqual(waiting.result()[1]["Value"], b"new")
        results = self.client.txn.put([{"KV": {"Verb": "set", "Key": "py/d/e", "Value": "MQ=="}}])["Results"]
        self.assertEqual(results[0]["KV"]["Key"], "py/d/e")
        self.assertEqual(kv.get("py/", keys=True, separator="/")[1], ["py/a b", "py/d/"])
        self.assertTrue(kv.delete("py/", recurse=True))
        self.assertIsNone(kv.get("py/", recurse=True)[1])

    def test_sessions(self):
        kv, sessions = self.client.kv, self.client.session
        first = sessions.create(name="first", ttl=3600, lock_delay=0, behavior="delete")
        second = sessions.create(name="second")
        self.assertTrue(kv.put("leader", "1", acquire=first))
        self.assertFalse(kv.put("leader", "2", acquire=second))
        self.assertEqual(kv.get("leader")[1]["Session"], first)
        self.assertEqual(sessions.renew(first)["TTL"], "3600s")
        self.assertEqual({session["Name"] for session in sessions.node(NODE)[1]}, {"first", "second"})
        self.assertTrue(sessions.destroy(first))
        self.assertEqual((kv.get("leader")[1], sessions.info(first)[1]), (None, None))
        self.assertRaises(self.module.NotFound, sessions.renew, first)
        self.assertTrue(kv.put("leader", "2", acquire=second))

    def test_services(self):
        agent, check, port = self.client.agent, self.module.Check, self.web_server("fine")

        def passing(**conditions):
            _, entries = self.client.health.service("api", passing=True, **conditions)
            return [entry["Service"]["ID"] for entry in entries]

        agent.service.register("api", "by-ttl", port=1, tags=["v1"], check=check.ttl("1h"))
        agent.service.register("api", "by-http", port=port, check=check.http(f"http://127.0.0.1:{port}/", "1s"))
        agent.service.register("api", "by-tcp", port=port, check=check.tcp("127.0.0.1", port, "1s"))
        eventually(lambda: self.assertEqual(passing(), ["by-http", "by-tcp"]))
        self.assertTrue(agent.check.ttl_pass("service:by-ttl", "started"))
        self.assertEqual(agent.checks()["service:by-ttl"]["Output"], "started")
        self.assertEqual(passing(tag="v1"), ["by-ttl"])
        self.assertEqual(self.client.catalog.services()[1]["api"], ["v1"])
        for id in agent.services():
            self.assertTrue(agent.service.deregister(id))
        self.assertEqual(self.client.catalog.service("api")[1], [])
        self.assertIn(self.client.status.leader(), self.client.status.peers())
