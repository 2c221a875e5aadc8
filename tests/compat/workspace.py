"""The programs of one build, which may be an earlier one, and small clients for them."""

import base64
import http.server
import json
import re
import threading
from pathlib import Path

import harness

HERE = Path(__file__).resolve().parent
# The version of each frozen commit, oldest first.
RELEASES = dict(line.split() for line in (HERE / "releases.txt").read_text().splitlines() if line and line[0] != "#")
LAST_RELEASE = list(RELEASES)[-1]
VERSION = re.findall(r'^version = "(.+)"', (harness.ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def new_url():
    """Returns a loopback URL on which nothing listens yet."""
    return f"http://127.0.0.1:{harness.free_port()}"


def port_of(url):
    return int(url.rsplit(":", 1)[1])


def id_of(path):
    return f"{path.parent.name}-{path.stem}"


class Workspace:
    """Runs the programs of one build."""

    def __init__(self, world, build=harness.BUILD):
        self.world, self.build, self.directory = world, build, world.dir
        self.env = harness.environment(
            CFGSTORE_DATA_DIR=str(self.directory / "default"),
            CFGSTORE_LINKS=str(self.directory / "links"),
            CFGSTORE_SECRET_HOOK="example",
            PYTHONPATH=str(self.build / "python"),
        )

    def run(self, *command, check=True, stdin=b"", cwd=None):
        return harness.run(*command, check=check, stdin=stdin, env=self.env, cwd=cwd or self.directory)

    def start(self, data_dir, *flags, wait=True, program=None):
        server = Server(self, data_dir, flags, program)
        self.world.callback(server.remove)
        return server.start(wait)


class Server(harness.Host):
    def __init__(self, workspace, data_dir, flags, program):
        super().__init__(data_dir, flags, workspace.build, workspace.env, program)
        self.workspace, self.token = workspace, None

    def php(self, code, *settings):
        return super().php(code, f"cfgstore.endpoints={self.socket}", *settings)

    def serves(self):
        """Whether a linearizable read succeeds."""
        return self.http("/v3/kv/range", json.dumps({"key": b64("x")}))[0] == 200

    def cfgctl(self, *arguments, **options):
        program = self.build / "cfgctl"
        return self.workspace.run(program, "--endpoints", self.socket, "--timeout=60", *arguments, **options)

    def json(self, *arguments):
        """What cfgctl prints with --json, as a list of its lines."""
        return [json.loads(line) for line in self.cfgctl("--json", *arguments).stdout.splitlines()]

    def http(self, path, body=None):
        headers = {"Authorization": self.token} if self.token else {}
        response = self.request("GET" if body is None else "POST", path, body, headers)
        return response.status, response.body

    def v3(self, route, **request):
        status, body = self.http("/v3/" + route, json.dumps(request))
        if status != 200:
            raise AssertionError(f"/v3/{route}: {status} {body.decode()}")
        return json.loads(body)


class Receiver:
    """A webhook that records its requests and responds with one status."""

    def __init__(self, world, status):
        self.requests = requests = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                requests.append((dict(self.headers), self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(status)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_):
                pass

        self.url = new_url()
        self.server = http.server.HTTPServer(("127.0.0.1", port_of(self.url)), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        world.enter_context(self.server)
        world.callback(self.server.shutdown)
