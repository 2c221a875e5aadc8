"""Many hosts with their instances, while processes, hosts and members fail."""

import json
import socket
import sys
import time

import harness
import pytest
from harness import eventually

INSTANCES_PER_HOST, SERVICES = 20, 10
COUNT = """
    $services = (new Cfgstore\\Client())->services();
    echo json_encode(array_map(fn ($one) => "$one[address]:$one[port]", $services->find("%s")));
"""
BEAT = """
    $services = (new Cfgstore\\Client())->services();
    $services->register('job', port: 7, check: ['ttl' => %d]);
    while (true) {
        $services->heartbeat('job');
        usleep(200000);
    }
"""


class Fleet(harness.SharedCase):
    HOSTS = 50 if harness.LONG else 4
    # A busy machine must not let a lease end, and a test must not wait for long.
    TTL_SECS = 10

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = cls.world.cluster(3)
        cls.hosts = [cls.start_host(number, cls.TTL_SECS) for number in range(cls.HOSTS)]
        cls.reader = cls.hosts[0].ready()
        for host in cls.hosts[1:]:
            host.ready()
        eventually(lambda: len(cls.keys()) == cls.HOSTS * INSTANCES_PER_HOST)

    @classmethod
    def start_host(cls, number, ttl_secs):
        folder = cls.world.dir / f"services{number}"
        folder.mkdir()
        instances = [
            {"name": f"s{index % SERVICES}", "id": f"i{index}", "port": 1000 + index}
            for index in range(INSTANCES_PER_HOST)
        ]
        (folder / "all.json").write_text(json.dumps(instances))
        flags = ["--service-host", f"h{number}", "--service-address", f"127.0.1.{number + 1}", "--services-dir", folder]
        return cls.world.agent(cls.cluster, *flags, "--service-host-ttl", f"{ttl_secs}s", *harness.DNS, wait=False)

    @classmethod
    def keys(cls):
        """Returns the revision and the lease of each instance of the files."""
        # "/services/s" and "/services/t"
        wanted = {"key": "L3NlcnZpY2VzL3M=", "range_end": "L3NlcnZpY2VzL3Q=", "keys_only": True}
        found = harness.request("POST", f"{cls.cluster[0].url}/v3/kv/range", wanted).json().get("kvs", [])
        return {one["key"]: (one["mod_revision"], one.get("lease")) for one in found}

    def revision(self):
        response = harness.request("POST", f"{self.cluster[0].url}/v3/kv/range", {"key": "AA=="})
        return int(response.json()["header"]["revision"])

    def answers(self, name):
        """Returns the numbers of the instances that DNS and PHP know."""
        records = self.reader.dig(f"{name}.service.cfgstore", "SRV", "+tcp", "+short").splitlines()
        return len(records), len(json.loads(self.reader.php(COUNT % name)))

    def wait_for(self, name, count, what=None):
        began = time.monotonic()
        eventually(lambda: self.assertEqual(self.answers(name), (count, count)), pause=0.2)
        if what:
            print(f"     {what} was gone from DNS and PHP after {time.monotonic() - began:.1f} s", file=sys.stderr)

    @property
    def usual(self):
        return self.HOSTS * INSTANCES_PER_HOST // SERVICES

    def test_a_killed_process_disappears(self):
        host = self.hosts[1]
        process = self.world.spawn(*host.php_command(BEAT % 3), env=host.env())
        self.wait_for("job", 1)
        process.kill()
        self.wait_for("job", 0, "a process with a TTL of 3 s")
        host.ctl("service", "deregister", "job")

    def test_a_killed_host_disappears(self):
        host = self.start_host(self.HOSTS, 3).ready()
        self.wait_for("s9", self.usual + 2)
        host.kill()
        self.wait_for("s9", self.usual, "a host with a TTL of 3 s")
        self.assertEqual(len(self.keys()), self.HOSTS * INSTANCES_PER_HOST)
        self.assertEqual(len({lease for _, lease in self.keys().values()}), self.HOSTS)

    def test_a_flapping_check_causes_few_writes(self):
        host = self.hosts[1]
        host.ctl("service", "register", "flap", "--ttl", "1h")
        before, began = self.revision(), time.monotonic()
        host.php("""
            $services = (new Cfgstore\\Client())->services();
            for ($round = 0; $round < 500; $round++) {
                $services->heartbeat('flap');
                $services->heartbeat('flap', 'critical');
            }
        """)
        writes, intervals = self.revision() - before, (time.monotonic() - began) // 10
        print(f"     1,000 changes of a check caused {writes} writes", file=sys.stderr)
        self.assertLessEqual(writes, 2 * (5 + intervals))
        self.wait_for("flap", 0)
        host.ctl("service", "deregister", "flap")

    def test_an_outage_of_all_members_changes_nothing(self):
        self.outlast(self.cluster.kill, self.cluster.start)

    @pytest.mark.long
    def test_frozen_members_change_nothing(self):
        self.outlast(
            lambda: [member.pause() for member in self.cluster], lambda: [member.resume() for member in self.cluster]
        )

    def outlast(self, begin, end):
        self.wait_for("s0", self.usual)
        listener = socket.create_server(("127.0.0.1", 0))
        target = f"127.0.0.1:{listener.getsockname()[1]}"
        failing = {"name": "db", "check": {"tcp": target, "interval": 1, "timeout": 60}}
        self.hosts[1].ctl("service", "register", "-", stdin=json.dumps(failing))
        self.wait_for("db", 1)
        keys, before = self.keys(), self.revision()
        begin()
        listener.close()
        self.observe(1.2 * self.TTL_SECS, lambda: self.assertEqual(self.answers("db"), (1, 1)))
        end()
        self.wait_for("db", 0)
        self.observe(1.2 * self.TTL_SECS, lambda: None)
        self.assertEqual(self.keys(), keys)
        self.assertEqual(self.revision(), before + 1, "only the check that failed meanwhile is written")
        self.hosts[1].ctl("service", "deregister", "db")

    def observe(self, secs, also):
        end = time.monotonic() + secs
        while time.monotonic() < end:
            self.assertEqual(self.answers("s0"), (self.usual, self.usual))
            also()
            time.sleep(0.5 if harness.LONG else 2)
