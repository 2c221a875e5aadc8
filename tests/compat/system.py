"""The processes of the upgrade test: members, and hosts with an agent and php-fpm. Each may run either build."""

import json
import signal
import socket
import struct
import urllib.parse

from harness import HERE, PATIENCE, Failure, new_url, wait_for

# What a call may raise while its server restarts or has no leader.
OUTAGES = (Failure, OSError)


def retry(what, call):
    """Repeats a call until it neither fails nor returns a false value."""
    errors = []

    def attempt():
        try:
            return call()
        except OUTAGES as error:
            errors.append(error)
            return None

    try:
        return wait_for(what, attempt)
    except Failure as failure:
        raise Failure(f"{failure}: {errors[-1]}" if errors else failure) from None


def host_name(build, name):
    """The processes share a machine, but each needs a name of its own for its instances."""
    return [f"--service-host={name}"] if build.knows("--service-host", "cfgstored") else []


class Member:
    def __init__(self, name):
        self.name, self.peer_url, self.client_url = name, new_url(), new_url()
        self.server = self.zookeeper_url = self.id = None

    def start(self, build, cluster, state="new", zookeeper=False):
        """Starts the member, or restarts it with another build. It serves only once it has a leader."""
        if self.server:
            self.server.stop()
        self.zookeeper_url = new_url() if zookeeper else None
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
            *host_name(build, self.name),
        ]
        if zookeeper:
            flags += [f"--listen-zookeeper-urls={self.zookeeper_url}", "--zookeeper-prefix=/data/zk/"]
        self.server = build.start(build.directory / self.name, *flags, wait=False)

    def wait_until_serving(self):
        self.server.ready()
        retry(f"member {self.name} to serve", self.server.serves)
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
        self.agent = build.start(self.data_dir, f"--endpoints={endpoints}", *host_name(build, self.name))

    def start_fpm(self, build):
        if self.fpm:
            self.fpm.send_signal(signal.SIGQUIT)
            self.fpm.wait(PATIENCE)
        log, pool = self.socket.with_suffix(".log"), self.socket.with_suffix(".conf")
        pool.write_text(
            f"[global]\ndaemonize = no\nerror_log = {log}\nprocess_control_timeout = {PATIENCE}\n"
            f"[app]\nlisten = {self.socket}\npm = static\npm.max_children = 3\n"
        )
        settings = [f"extension={build.build}/cfgstore.so", f"cfgstore.endpoints={self.agent.endpoint}"]
        settings += ["cfgstore.autostart=0", "cfgstore.timeout=30"]
        command = ["php-fpm8.2", "-n", "--allow-to-run-as-root", "-y", pool, *(f"-d{text}" for text in settings)]
        self.fpm = build.spawn(command, log)
        retry(f"PHP on {self.name} to see its agent", lambda: self.request("alive"))

    def request(self, action, key=""):
        """Runs application.php. An exception of cfgstore becomes a Failure, and any other output a ValueError."""
        query = urllib.parse.urlencode({"action": action, "key": key})
        variables = {"SCRIPT_FILENAME": str(HERE / "application.php"), "REQUEST_METHOD": "GET", "QUERY_STRING": query}
        body = fastcgi(self.socket, variables).partition(b"\r\n\r\n")[2]
        try:
            response = json.loads(body)
        except ValueError:
            raise ValueError(f"PHP on {self.name} printed {body[:400]!r}") from None
        if "error" in response:
            raise Failure(f"PHP on {self.name}: {response['error']}")
        return response["result"]


def fastcgi(path, variables):
    """Sends one request without a body, and returns the script's output."""
    begin, end, parameters, stdin, stdout = 1, 3, 4, 5, 6

    def record(kind, content=b""):
        return struct.pack(">BBHHBx", 1, kind, 1, len(content), 0) + content

    pairs = [(name.encode(), value.encode()) for name, value in variables.items()]
    encoded = b"".join(struct.pack(">II", len(n) | 1 << 31, len(v) | 1 << 31) + n + v for n, v in pairs)
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as stream:
        connection.settimeout(PATIENCE)
        connection.connect(str(path))
        connection.sendall(record(begin, b"\0\1" + bytes(6)) + record(parameters, encoded))
        connection.sendall(record(parameters) + record(stdin))
        output = b""
        while len(header := stream.read(8)) == 8:
            _, kind, _, length, padding = struct.unpack(">BBHHBx", header)
            content = stream.read(length + padding)[:length]
            if kind == end:
                return output
            if kind == stdout:
                output += content
    raise ConnectionResetError("php-fpm closed the connection")
