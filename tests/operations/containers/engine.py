"""What Docker and Kubernetes have in common: networks, DNS, restart policies and `exec`. It needs an isolated test."""

import contextlib
import itertools
import json
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time
import traceback
from pathlib import Path

from guides.hosts import Shell
from harness import PATIENCE_SECS, eventually, fpm, run

from operations.containers.containers import PATH, Container, as_user, folder
from operations.containers.images import CODE

# The kubelet's delays, which also follow the exit code 0.
RESTART_DELAYS_SECS = 0, 10, 20, 40, 80, 160, 300
NUMBERS = itertools.count(2)
CLIENT = """#!{python} -S
import json, socket, sys
engine = socket.socket(socket.AF_UNIX)
engine.connect("{socket}")
socket.send_fds(engine, [json.dumps(sys.argv[1:]).encode()], [0, 1, 2])
sys.exit(int(engine.recv(8)))
"""


def patient(command):
    """A busy machine may need more than the default timeout."""
    is_hasty = command[0] == "cfgctl" and "--timeout" not in command
    return ["cfgctl", "--timeout=60", *command[1:]] if is_hasty else command


class Engine:
    """A name keeps its first address in DNS while `caches_names` is set, until `expire_names()`."""

    def __init__(self, world):
        self.world, self.instances, self.names, self.caches_names = world, {}, {}, False
        self.dir, self.hosts = folder(world, 0o755), world.dir / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.turn, self.is_over = threading.RLock(), threading.Event()
        run("ip", "-batch", "-", stdin="link add engine address 02:00:00:00:00:01 up type bridge\n")
        run("ip", "address", "add", "10.9.0.1/16", "dev", "engine")
        world.callback(run, "ip", "link", "delete", "engine")
        threading.Thread(target=self._restart_ended, daemon=True).start()

    def _restart_ended(self):
        while not self.is_over.wait(0.1):
            with self.turn:
                for instance in list(self.instances.values()):
                    instance.restart_if_due()

    def close(self):
        with self.turn:
            self.is_over.set()
            for name, instance in self.instances.items():
                instance.restarts = False
                print(f"--- {name}\n{instance.container.log()[-1500:]}")

    def expire_names(self):
        self.names = {name: it.address for name, it in self.instances.items()}
        self.publish()

    def publish(self):
        # Containers have mounted this very file, and must never find it empty.
        lines = "".join(f"{address} {name}\n" for name, address in self.names.items())
        with self.hosts.open("r+") as file:
            file.write(f"127.0.0.1 localhost\n{lines}".ljust(4000))

    def shell(self, program, handle):
        """Returns a shell in which `program` calls `handle` with its arguments and standard streams."""
        tools, listener = folder(self.world), self.world.enter_context(socket.socket(socket.AF_UNIX))
        listener.bind(str(tools / "socket"))
        listener.listen()
        (tools / program).write_text(CLIENT.format(python=sys.executable, socket=tools / "socket"))
        (tools / program).chmod(0o755)

        def answer(client):
            arguments, (stdin, stdout, stderr), *_ = socket.recv_fds(client, 1 << 16, 3)
            with client, open(stdin) as stdin, open(stdout, "w") as stdout, open(stderr, "w") as stderr:
                try:
                    status = handle(json.loads(arguments), stdin=stdin, stdout=stdout, stderr=stderr) or 0
                except Exception:
                    traceback.print_exc(file=stderr)
                    status = 1
                stdout.flush()
                stderr.flush()
                client.send(b"%d" % status)

        def accept():
            with contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=answer, args=[listener.accept()[0]], daemon=True).start()

        accepting = threading.Thread(target=accept, daemon=True)
        accepting.start()
        self.world.callback(accepting.join)
        self.world.callback(listener.shutdown, socket.SHUT_RDWR)
        return Shell(self.world, tools, "env", "-i", "-C", str(self.dir), f"PATH={tools}:{PATH}")


class Instance:
    """A container of an image, with a new IP address at each start. `mounts` may include a writable /tmp."""

    def __init__(
        self, engine, name, image, command, env=(), mounts=(), user=None, restarts=False, read_only=False, **streams
    ):
        self.streams = streams
        self.engine, self.name, self.image, self.command, self.restarts = engine, name, image, command, restarts
        self.env, self.user = image.env | dict(env), image.user if user is None else user
        self.mounts, self.read_only = image.mounts | dict(mounts), read_only
        self.exits, self.due, self.link = 0, None, None
        self.start()

    def start(self, number=None):
        engine, unique = self.engine, next(NUMBERS)
        self.number = number or unique
        self.address = f"10.9.{self.number // 250}.{self.number % 250 + 2}"
        self.unplug()
        holder = engine.world.spawn("unshare", "--net", "sh", "-c", "echo up; exec sleep infinity")
        eventually(holder.log)
        self.link, outside = f"v{unique}", ("nsenter", f"--net=/proc/{holder.pid}/ns/net")
        run(*f"ip link add {self.link} up master engine type veth peer eth0 netns {holder.pid}".split())
        settings = f"address add {self.address}/16 dev eth0\nlink set eth0 up\nlink set lo up\n"
        run(*outside, "ip", "-batch", "-", stdin=settings)
        with engine.turn:
            if not (engine.caches_names and self.name in engine.names):
                engine.names[self.name] = self.address
            engine.publish()
            options = {"env": self.env, "user": self.user, "name": self.name.split(".")[0], "outside": outside}
            self.container = Container(engine.world, *self.command, prepare=self._mounting(), **options, **self.streams)
            engine.instances[self.name], self.is_stopped, self.due = self, False, None
        eventually(lambda: self.container.process.poll() is not None or self._has_mounted())
        return self

    def _has_mounted(self):
        # The command line is empty for a moment in each exec.
        line = Path(f"/proc/{self.container.pid}/cmdline").read_text()
        return line and "remount" not in line

    def _mounting(self):
        steps = ["touch /run/.containerenv", "mount -n -t tmpfs -o mode=755 tmpfs /var", "mkdir /var/lib"]
        steps += ["mount -n -t tmpfs -o mode=755 tmpfs /var/lib", f"mount -n --bind {self.engine.hosts} /etc/hosts"]
        for path, source in self.mounts.items():
            target = "/run/tmp" if path == "/tmp" else path
            steps.append(f"mkdir -p {target}" if source.is_dir() else f"install -D /dev/null {target}")
            mode = "ro" if self.read_only and path == CODE else "rw"
            steps.append(f"mount -n --bind -o {mode} {shlex.quote(str(source))} {target}")
        return [*steps, f"cd {self.image.directory}"]

    def unplug(self):
        if self.link:
            run("ip", "link", "delete", self.link)
            self.link = None

    def restart_if_due(self):
        if self.restarts and not self.is_stopped and self.container.process.poll() is not None:
            if self.due is None:
                self.due = time.monotonic() + RESTART_DELAYS_SECS[min(self.exits, len(RESTART_DELAYS_SECS) - 1)]
                self.exits += 1
            if time.monotonic() >= self.due:
                self.start()

    def stop(self, name=None):
        with self.engine.turn:
            self.is_stopped = True
        if self.container.process.poll() is None:
            self.container.stop(signal.Signals[name or self.image.stop_signal])
        self.unplug()
        return self

    def _enter(self):
        return "nsenter", f"--target={self.container.pid}", "--all", "--wd", *as_user(self.user, self.env)

    def exec(self, *command, **streams):
        return subprocess.run([*self._enter(), *command], timeout=3 * PATIENCE_SECS, **streams).returncode

    def run(self, *command, **options):
        done = run(*self._enter(), *command, **options)
        return done.stdout + done.stderr

    def ctl(self, *arguments, **options):
        return self.run("cfgctl", "--no-start", "--timeout=60", *arguments, **options)

    def send_request(self):
        return fpm.send((self.address, 9000), f"{CODE}/public/index.php", REQUEST_URI="/")

    def page(self):
        return fpm.receive(eventually(self.send_request))[1]
