"""Two nodes of Patroni with PostgreSQL, each with its own agent, through the loss of members and a failover."""

import json
import os
import pwd
import signal
from pathlib import Path

import harness
import pytest
from features.discovery import foreign
from harness import eventually, free_port

# PostgreSQL refuses to run as root.
NOBODY = pwd.getpwnam("nobody")
ACCOUNT = {"user": NOBODY.pw_uid, "group": NOBODY.pw_gid, "extra_groups": []} if os.getuid() == 0 else {}


class Node:
    def __init__(self, world, name, host):
        self.name, self.host, self.port, self.dir = name, host, free_port(), world.dir / f"patroni-{name}"
        self.world, self.config = world, self.dir / "patroni.yml"
        self.dir.mkdir()
        if ACCOUNT:
            world.dir.chmod(0o755)
            os.chown(self.dir, NOBODY.pw_uid, NOBODY.pw_gid)
        api, database = f"127.0.0.1:{free_port()}", f"127.0.0.1:{self.port}"
        self.config.write_text(json.dumps({
            "scope": "db", "name": name,
            "consul": {"url": host.consul, "register_service": True, "service_check_interval": "1s"},
            "restapi": {"listen": api, "connect_address": api},
            # These are the shortest times that Patroni and Consul allow for the leader's lock.
            "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 1, "retry_timeout": 9}, "initdb": ["no-sync"]},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": database, "connect_address": database, "data_dir": str(self.dir / "data"),
                "bin_dir": str(foreign.program("postgresql/bin")), "pgpass": str(self.dir / "pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "parameters": {"unix_socket_directories": "", "fsync": "off", "shared_buffers": "16MB"},
                "basebackup": {"checkpoint": "fast"},
            },
        }))
        self.process = None
        world.callback(self.kill)

    def start(self):
        environment = harness.environment(HOME=str(self.dir), LC_ALL="C")
        self.process = self.world.spawn(foreign.program("patroni/bin/patroni"), self.config, env=environment, **ACCOUNT)

    def kill(self):
        """Kills Patroni, and ends PostgreSQL, which has a session of its own, without a checkpoint."""
        if self.process:
            harness.kill_group(self.process)
        pid_file = self.dir / "data/postmaster.pid"
        if pid_file.exists():
            pid = int(pid_file.read_text().split()[0])
            if Path(f"/proc/{pid}/cwd").resolve() == pid_file.parent.resolve():
                os.kill(pid, signal.SIGQUIT)
                eventually(lambda: not pid_file.exists(), "the end of PostgreSQL")

    def sql(self, statement):
        target = f"host=127.0.0.1 port={self.port} user=postgres"
        return harness.run(foreign.program("postgresql/bin/psql"), "-XAtc", statement, target).stdout.strip()

    def ports(self, tag):
        """Returns the ports that the DNS of this node's agent has for a role."""
        question = f"{tag}.db.service.consul", "SRV", "+short"
        answer = harness.run("dig", "-r", "@127.0.0.1", "-p", self.host.dns_port, *question).stdout
        return [int(line.split()[2]) for line in answer.splitlines()]

    def leader(self):
        return self.host.http("GET", "/v1/kv/service/db/leader").json()[0]


@pytest.mark.long
@pytest.mark.fetches(*foreign.FETCH, "--full")
class Failover(harness.Case):
    def test_a_replica_takes_over_and_the_old_primary_returns(self):
        members = None if foreign.USES_REAL_CONSUL else self.world.cluster(3)
        if members:
            hosts = [foreign.agent(self.world, members, name) for name in ("db1", "db2")]
        else:
            hosts = 2 * [foreign.RealConsul(self.world).ready()]
        nodes = Node(self.world, "first", hosts[0]), Node(self.world, "second", hosts[1])
        try:
            self.fail_over(members, *nodes)
        except AssertionError as error:
            logs = (f"{node.name} wrote:\n{node.process.log()[-4000:]}" for node in nodes if node.process)
            raise AssertionError("\n".join([str(error), *logs])) from error

    def has_roles(self, primary, replica):
        for node in primary, replica:
            roles = [[primary.port], [replica.port]]
            eventually(lambda: self.assertEqual([node.ports("primary"), node.ports("replica")], roles))  # noqa: B023

    def fail_over(self, members, first, second):
        first.start()
        eventually(lambda: self.assertEqual(first.ports("primary"), [first.port]))
        second.start()
        self.has_roles(first, second)
        session = first.leader()["Session"]

        # The loss of any one member, and so once of their leader, is no reason for a failover.
        for member in members or []:
            member.kill()
            eventually(lambda: self.assertEqual(second.leader().get("Session"), session))
            member.start()
        first.sql("create table orders as select 1 as id")
        eventually(lambda: self.assertEqual(second.sql("select id from orders"), "1"))
        self.assertEqual((first.leader().get("Session"), second.sql("select pg_is_in_recovery()")), (session, "t"))

        # Nothing releases the lock, so only the end of the session can free it.
        first.kill()
        eventually(lambda: self.assertEqual(second.ports("primary"), [second.port]))
        eventually(lambda: second.sql("insert into orders values (2)"))
        self.assertEqual(second.host.http("GET", "/v1/kv/service/db/leader?raw").text, "second")
        if members:
            self.assertIn("second", first.host.ctl("get", "/service/db/leader"))

        first.start()
        self.has_roles(second, first)
        eventually(lambda: self.assertEqual(first.sql("select sum(id) from orders"), "3"))

        # A switchover hands the lock over without waiting for its end.
        patronictl = foreign.program("patroni/bin/patronictl")
        harness.run(patronictl, "-c", first.config, "switchover", "--candidate", "first", "--force")
        self.has_roles(first, second)
        self.assertEqual(first.sql("select pg_is_in_recovery()"), "f")
