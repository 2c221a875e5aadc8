"""The processes of the upgrade test: members, and hosts with an agent and php-fpm. Each may run either build."""

import json
import urllib.parse

from compat.workspace import HERE, new_url
from harness import Fpm, eventually


class Member:
    def __init__(self, name):
        self.name, self.peer_url, self.client_url = name, new_url(), new_url()
        self.server = self.zookeeper_url = self.id = None

    def start(self, build, cluster, state="new", zookeeper=False):
        """Starts the member, or restarts it with another build. It serves only once it has a leader."""
        if self.server:
            self.server.stop()
        self.zookeeper_url = new_url() if zookeeper else None
        key = build.directory / "master.key"
        key.touch(0o600)
        key.write_text("A" * 43 + "=")
        flags = [
            f"--name={self.name}",
            "--initial-cluster=" + ",".join(f"{member.name}={member.peer_url}" for member in cluster),
            f"--initial-cluster-state={state}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--listen-client-urls={self.client_url}",
            f"--advertise-client-urls={self.client_url}",
            # The test chooses the leader, so a busy machine must not cause an election.
            "--election-timeout=5000",
            "--bcrypt-cost=4",
            "--notify-give-up-after=1s",
            # The processes share a machine, but each needs a name of its own for its instances.
            f"--service-host={self.name}",
            f"--master-key-file={key}",
        ]
        if zookeeper:
            flags += [f"--listen-zookeeper-urls={self.zookeeper_url}", "--zookeeper-prefix=/data/zk/"]
        self.server = build.start(build.directory / self.name, *flags, wait=False)

    def wait_until_serving(self):
        self.server.ready()
        eventually(self.server.serves, f"member {self.name} to serve")
        self.id = int(self.server.v3("maintenance/status")["header"]["member_id"])

    @property
    def build(self):
        return self.server.workspace

    def leader_id(self):
        return int(self.server.v3("maintenance/status").get("leader", 0))


class Host:
    def __init__(self, name, directory, members):
        self.name, self.members = name, members
        self.data_dir, self.socket = directory / name, directory / f"{name}-fpm.sock"
        self.agent = self.fpm = None

    def start_agent(self, build):
        if self.agent:
            self.agent.stop()
        endpoints = ",".join(member.client_url for member in self.members)
        self.agent = build.start(self.data_dir, f"--endpoints={endpoints}", f"--service-host={self.name}")

    def start_fpm(self, build):
        if self.fpm:
            self.fpm.stop()
        settings = [f"cfgstore.endpoints={self.agent.socket}", "cfgstore.timeout=30"]
        self.fpm = Fpm(build.world, *settings, workers=3, address=self.socket, build=build.build, env=build.env)
        eventually(lambda: bool(self.request("alive")), f"PHP on {self.name} to see its agent")

    def request(self, action, key=""):
        """Runs application.php. An exception of cfgstore fails an assertion, and other output is a ValueError."""
        query = urllib.parse.urlencode({"action": action, "key": key})
        head, body = self.fpm.respond(HERE / "application.php", query)
        if not head:
            raise ConnectionResetError("php-fpm closed the connection")
        try:
            response = json.loads(body)
        except ValueError:
            raise ValueError(f"PHP on {self.name} printed {body[:400]!r}") from None
        if "error" in response:
            raise AssertionError(f"PHP on {self.name}: {response['error']}")
        return response["result"]
