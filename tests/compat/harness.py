"""Servers of one build in a temporary directory, and small clients for them.

With root, scripts/test-compat.sh gives the tests their own network and /dev/shm, so that the fixtures' ports are free.
"""

import base64
import contextlib
import http.client
import http.server
import itertools
import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "scripts"))
import needs_root  # noqa: E402

PATIENCE = 120
# These ports are below those that the fixtures name, and below the ephemeral range.
PORTS = itertools.count(20000)
RESERVATIONS = []


class Failure(Exception):
    pass


def wait_for(what, condition):
    end = time.monotonic() + PATIENCE
    while not (result := condition()):
        if time.monotonic() > end:
            raise Failure(f"timed out waiting for {what}")
        time.sleep(0.05)
    return result


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def new_url():
    """Returns a loopback URL on which nothing listens yet."""
    while True:
        port, reservation = next(PORTS), socket.socket(socket.AF_UNIX)
        RESERVATIONS.append(reservation)
        with contextlib.suppress(OSError), socket.socket() as probe:
            # Without root the network is shared, so this takes the same lock as tests/src/free_port.rs.
            reservation.bind(f"\0cfgstore-test-port-{port}")
            probe.bind(("127.0.0.1", port))
            return f"http://127.0.0.1:{port}"


def port_of(url):
    return int(url.rsplit(":", 1)[1])


def report(passed, failed):
    """Prints the line that scripts/test.sh counts, and returns the exit status."""
    print(f"{passed} passed, {failed} failed")
    return 0 if passed and not failed else 1


@contextlib.contextmanager
def new_workspace(variable="CFGSTORE_BUILD_DIR", shared_directory=None):
    """Yields a workspace for the build that the variable names, and then ends every process that it started."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="compat-") as directory:
        workspace = Workspace(Path(os.environ[variable]).resolve(), shared_directory or Path(directory))
        try:
            yield workspace
        finally:
            for process in workspace.processes:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)
                process.communicate()
            for link in Path(directory).rglob("mirror*"):
                if link.is_symlink() and link.readlink().match("/dev/shm/cfgstore-*"):
                    shutil.rmtree(link.readlink(), ignore_errors=True)


class Workspace:
    """Runs the programs of one build."""

    def __init__(self, build, directory):
        self.build, self.directory, self.processes = build, directory, []
        self.env = {k: v for k, v in os.environ.items() if not k.startswith(("CFGSTORE", "ETCD", "OTEL_", "DD_"))}
        self.env.update(
            CFGSTORE_DATA_DIR=str(self.directory / "default"),
            CFGSTORE_SECRET_HOOK="example",
            PYTHONPATH=str(self.build / "python"),
            PYTHONDONTWRITEBYTECODE="1",
        )

    def run(self, *command, check=True, stdin=b"", cwd=None):
        command = [part if isinstance(part, bytes) else str(part) for part in command]
        done = subprocess.run(
            command, env=self.env, input=stdin, capture_output=True, timeout=PATIENCE, cwd=cwd or self.directory
        )
        if check and done.returncode:
            said = (done.stderr or done.stdout).decode(errors="replace").strip()[-400:]
            raise Failure(f"{Path(command[0]).name} ended with {done.returncode}: {said}")
        return done

    def knows(self, word, program, *command):
        """Whether the help of a program or of its command has this text."""
        return word.encode() in self.run(self.build / program, *command, "--help").stdout

    def php(self, code, *settings):
        options = [f"extension={self.build}/cfgstore.so", "cfgstore.autostart=0", "cfgstore.timeout=60", *settings]
        return self.run("php", "-n", *(f"-d{option}" for option in options), "-r", code).stdout.decode()

    def spawn(self, command, log, **options):
        with open(log, "ab") as errors:
            process = subprocess.Popen(command, env=self.env, stderr=errors, start_new_session=True, **options)
        self.processes.append(process)
        return process

    def start(self, data_dir, *flags, wait=True, program=None):
        command = [*(program or [self.build / "cfgstored"]), f"--data-dir={data_dir}", *flags]
        server = Server(self, Path(data_dir), command)
        return server.ready() if wait else server


class Server:
    def __init__(self, workspace, data_dir, command):
        self.workspace, self.data_dir, self.token = workspace, data_dir, None
        self.socket = data_dir / "cfgstore.sock"
        self.endpoint = f"unix://{self.socket}"
        self.log = Path(f"{data_dir}.log")
        self.process = workspace.spawn(command, self.log, stdout=subprocess.PIPE)

    def ready(self):
        readable = select.select([self.process.stdout], [], [], PATIENCE)[0]
        if not (readable and self.process.stdout.readline()):
            raise Failure("cfgstored did not start: " + self.log.read_text(errors="replace").strip()[-400:])
        return self

    def serves(self):
        """Whether a linearizable read succeeds."""
        return self.http("/v3/kv/range", json.dumps({"key": b64("x")}))[0] == 200

    def stop(self):
        self.process.terminate()
        self.process.wait(PATIENCE)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def cfgctl(self, *arguments, **options):
        program = self.workspace.build / "cfgctl"
        return self.workspace.run(program, "--endpoints", self.endpoint, "--timeout=60", *arguments, **options)

    def json(self, *arguments):
        """What cfgctl prints with --json, as a list of its lines."""
        return [json.loads(line) for line in self.cfgctl("--json", *arguments).stdout.splitlines()]

    def http(self, path, body=None):
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(PATIENCE)
        try:
            connection.sock.connect(str(self.socket))
            headers = {"Authorization": self.token} if self.token else {}
            connection.request("GET" if body is None else "POST", path, body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def v3(self, route, **request):
        status, body = self.http("/v3/" + route, json.dumps(request))
        if status != 200:
            raise Failure(f"/v3/{route}: {status} {body.decode()}")
        return json.loads(body)


class Receiver:
    """A webhook that records its requests and responds with one status."""

    def __init__(self, status):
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


def run_unit_tests():
    """Runs the test cases of the main module, and returns the exit status."""
    main = sys.modules["__main__"]
    program, tests = f"tests/compat/{Path(main.__file__).name}", unittest.defaultTestLoader.loadTestsFromModule(main)

    class Runner(unittest.TextTestRunner):
        def run(self, wanted):
            return super().run(needs_root.select_cases(program, tests, wanted))

    result = unittest.main(exit=False, testRunner=Runner).result
    failed = len(result.failures) + len(result.errors) + len(result.skipped)
    return report(max(result.testsRun - failed, 0), failed)
