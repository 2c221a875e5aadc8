"""The situations that every feature with state must hold in, as operations on a site.

A row of the table is one file, named after its heading in docs/reference/situations.md, with a cell for each
of `COLUMNS`:

    class ExpiringKeys(situations.Row):
        def test_restart(self):
            '''The docstring states what must happen.'''
            site = self.site()
            site.host.ctl("put", "/a", "1", "--ttl", "60")
            site.restart()
            …

        @pytest.mark.long
        def test_outage(self): …

        test_cloned_host = situations.does_not_apply("The reason, as a sentence.")

scripts/generate/situations.py writes that page from the reasons and the docstrings' first paragraphs, so word them for
users. The cells of a row that are not long take about 10 s together.
"""

import base64
import json
import os
import shutil
import signal
from dataclasses import dataclass

import harness
from features.releases.shop import leader_of

COLUMNS = (
    "restart", "new leader", "outage", "full store", "restore", "cloned host", "lost host", "changed permission",
)
FILLER = "/filler/"


@dataclass
class NotRun:
    """A cell that unittest does not collect, because it is not callable."""

    statement: str


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def does_not_apply(reason):
    return NotRun(reason)


class Row(harness.Case):
    def site(self, **options):
        return Site(self.world, **options)


class Site:
    """`members` with `agents`, or an embedded store if `members` is 0.

    Applications run on `hosts`, which are the agents, or the members if there are none. `host` is the first of them.
    Only a new leader needs three members. `flags` go to each member. The agents have the service hosts web1, web2, …
    """

    def __init__(self, world, members=0, agents=0, flags=(), agent_flags=(), quota_bytes=2_000_000):
        self.world, self.agent_flags, self.quota_bytes = world, agent_flags, quota_bytes
        flags = ("--quota-backend-bytes", quota_bytes, "--bcrypt-cost", 4, *flags)
        if members == 1:
            # Several members would keep losing their leader with these times on a busy machine.
            flags += ("--heartbeat-interval", 100, "--election-timeout", 500)
        if members:
            self.members = world.cluster(members, *flags)
        else:
            self.members = harness.Cluster([world.store(*flags)])
        self.agents = []
        for _ in range(agents):
            self.add_agent()

    @property
    def hosts(self):
        return self.agents or self.members

    @property
    def host(self):
        return self.hosts[0]

    @property
    def leader(self):
        return leader_of(self.members)

    def ctl(self, *arguments, stdin=""):
        """Runs cfgctl at the leader, with all rights."""
        return self.leader.ctl(*arguments, stdin=stdin)

    def add_agent(self, *flags, copy_of=None):
        name = f"web{len(self.agents) + 1}"
        own = ("--endpoints", self.members.endpoints, "--service-host", name)
        agent = self.world.host(f"{name}-{next(self.world.numbers)}", *own, *self.agent_flags, *flags)
        if copy_of:
            # The socket and the mirror belong to the running machine, and not to its disk.
            shutil.copytree(copy_of.dir, agent.dir, ignore=shutil.ignore_patterns("*.sock", "mirror*", "*.tmp"))
        self.agents.append(agent.start())
        return agent

    def wait_until_served(self):
        """Waits until each running host reaches a leader. It writes nothing."""
        for host in self.members + self.agents:
            if host.process.poll() is None:
                harness.eventually(lambda host=host: host.call("cluster/member/list", {"linearizable": True}))

    def restart(self, *hosts):
        """Stops the hosts, by default all members and agents, and then starts them."""
        hosts = harness.Cluster(hosts or self.agents + self.members)
        for host in hosts:
            host.stop()
        hosts.start()
        self.wait_until_served()

    def new_leader(self):
        """Kills the leader, and starts it again once another member leads."""
        old = self.leader
        old.kill()
        leader_of(self.members)
        old.start()
        self.wait_until_served()

    def begin_outage(self):
        """Kills the majority of the members. Of three, the leader remains."""
        leader = self.leader
        by_rank = sorted(self.members, key=lambda member: member is leader)
        self.down = harness.Cluster(by_rank[: len(by_rank) // 2 + 1])
        self.down.kill()

    def end_outage(self):
        self.down.start()
        self.wait_until_served()

    def fill(self):
        """Writes below FILLER until the quota refuses every put."""
        leader, value = self.leader, json.dumps("x" * min(self.quota_bytes // 4, 1_000_000))
        for number in range(1000):
            entry = {"key": encoded(f"{FILLER}{number}"), "value": encoded(value)}
            if leader.request("POST", "/v3/kv/put", entry).status != 200:
                break
        harness.eventually(lambda: "NOSPACE" in leader.ctl("alarm", "list"), "the alarm")

    def free(self):
        """Does what an operator does about a full store, which includes a compaction."""
        key, end = encoded(FILLER), encoded(FILLER + "~")
        deleted = self.leader.call("kv/deleterange", {"key": key, "range_end": end})
        done = self.leader.try_ctl("compaction", "--physical", deleted["header"]["revision"])
        # A store that is short of space also compacts by itself.
        assert done.returncode == 0 or "compacted already" in done.stderr, done.stderr
        self.ctl("alarm", "disarm")

    def backup(self):
        file = self.world.dir / f"backup{next(self.world.numbers)}.db"
        self.ctl("snapshot", "save", file)
        return file

    def restore(self, backup):
        """Replaces all members as docs/other/snapshots.md says. The agents keep running."""
        token = f"restored{next(self.world.numbers)}"
        for member in self.members:
            member.remove()
            shutil.rmtree(member.dir)
        for member in self.members:
            flags = []
            if "--initial-cluster" in member.flags:
                peers = member.flags[member.flags.index("--initial-cluster") + 1]
                flags += ["--name", member.name, "--initial-cluster", peers, "--initial-cluster-token", token]
            harness.run(harness.BUILD / "cfgctl", "snapshot", "restore", backup, "--data-dir", member.dir, *flags)
        self.members.start()
        self.wait_until_served()

    def clone(self, agent, *flags):
        """Starts a further agent on a copy of a running agent's data directory, and returns it."""
        return self.add_agent(*flags, copy_of=agent)

    def lose(self, host, *programs):
        """Ends a host and the programs from `world.spawn` on it for good. None of them can act on another's end."""
        for process in host.process, *programs:
            os.killpg(process.pid, signal.SIGSTOP)
        for process in programs:
            harness.kill_group(process)
        host.kill()

    def enable_users(self, users):
        """Enables authentication with users as in `Host.enable_auth`. The agents log in as the first one."""
        self.leader.enable_auth(users)
        self.agent_flags = (*self.agent_flags, *self.world.login(next(iter(users))))
        for agent in self.agents:
            agent.flags += self.agent_flags[-4:]
            agent.restart()

    def grant(self, user, prefix, permission="readwrite"):
        self.ctl("role", "grant-permission", user, permission, "--prefix", prefix)

    def revoke(self, user, prefix):
        self.ctl("role", "revoke-permission", user, "--prefix", prefix)
