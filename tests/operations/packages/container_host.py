"""Builds images with buildah and runs them without a container engine.

The registries' base images are replaced by roots from mmdebstrap. A container is a set of namespaces from bubblewrap,
in which the command runs as process 1 and as the image's user.
"""

import functools
import hashlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from harness import FOREIGN, ROOT, eventually

CACHE = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "containers"
LIMIT_SECONDS = 180
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Failed(Exception):
    pass


def run(*command, check=True, timeout=LIMIT_SECONDS, **options):
    result = subprocess.run(command, capture_output=True, text=True, timeout=timeout, **options)
    if check and result.returncode != 0:
        output = (result.stdout + result.stderr)[-4000:]
        raise Failed(f"{' '.join(map(str, command))} ended with status {result.returncode}:\n{output}")
    return result


def wait_for(what, condition):
    eventually(lambda: bool(condition()), what, LIMIT_SECONDS)


def new_directory(mode=0o755):
    directory = Path(tempfile.mkdtemp(dir=os.environ["CFGSTORE_TEST_SCRATCH"]))
    directory.chmod(mode)
    return directory


def buildah(*arguments, timeout=1800):
    scratch = Path(os.environ["CFGSTORE_TEST_SCRATCH"])
    storage = ["--root", scratch / "images", "--runroot", scratch / "state"]
    return run("buildah", *storage, *arguments, timeout=timeout).stdout.strip()


@functools.cache
def debian(*packages):
    """Returns the name of an image of Debian 12 with apt and these packages."""
    # An extension may not load in an earlier release of PHP than this machine's, so an update gives a new root.
    versions = run("apt-cache", "show", "--no-all-versions", *packages).stdout if packages else ""
    name = "debian-" + hashlib.sha256(versions.encode()).hexdigest()[:12]
    archive = CACHE / f"{name}.tar"
    if not archive.exists():
        sources = [
            f"deb {run('apt-get', 'indextargets', '--format', '$(REPO_URI)', label).stdout.split()[0]} {suite} main"
            for label, suite in [("Label: Debian", "bookworm"), ("Label: Debian-Security", "bookworm-security")]
        ]
        partial = CACHE / f"{name}.partial.tar"
        include = [f"--include={package}" for package in packages]
        run("mmdebstrap", "--variant=apt", *include, "bookworm", partial, *sources, timeout=1800)
        partial.rename(archive)
    container = buildah("from", "scratch")
    buildah("add", container, archive, "/")
    buildah("config", "--env", f"PATH={PATH}", container)
    buildah("commit", "--rm", container, f"localhost/{name}")
    return f"localhost/{name}"


def build(name, dockerfile, context, *options):
    """Builds an image, and returns its name. Only Docker's format keeps a health check."""
    name = f"localhost/{name}"
    settings = ["--isolation=chroot", "--format=docker", "--pull-never"]
    buildah("build", *settings, *options, "--file", dockerfile, "--tag", name, context, timeout=4 * 3600)
    return name


class Network:
    """Hosts that are network namespaces on one bridge, and that know each other's names."""

    def __init__(self, *names):
        self.addresses = {name: f"10.0.0.{number}" for number, name in enumerate(names, 1)}
        self.hosts_file = new_directory() / "hosts"
        lines = [f"{address} {name}\n" for name, address in self.addresses.items()]
        self.hosts_file.write_text("127.0.0.1 localhost\n" + "".join(lines))
        self.holders = {}
        for name in ["bridge", *names]:
            command = ["unshare", "--net", "sh", "-c", "ip link set lo up && echo && exec sleep infinity"]
            self.holders[name] = subprocess.Popen(command, stdout=subprocess.PIPE)
            self.holders[name].stdout.readline()
        self._ip("bridge", "link add hub up type bridge", "address add 10.0.0.254/24 dev hub")
        for name, address in self.addresses.items():
            pid = self.holders[name].pid
            self._ip("bridge", f"link add to{pid} up master hub type veth peer name eth0 netns {pid}")
            self._ip(name, f"address add {address}/24 dev eth0", "link set eth0 up")

    def _ip(self, name, *commands):
        run(*self.enter(name), "ip", "-batch", "-", input="\n".join(commands) + "\n")

    def enter(self, name):
        return ["nsenter", f"--net=/proc/{self.holders[name].pid}/ns/net"]

    def status(self, name, port, path):
        """Returns the HTTP status of a request from outside the host, or 0 without a response."""
        curl = ["curl", "--noproxy", "*", "-s", "-m", "30", "-o", "/dev/null", "-w", "%{http_code}"]
        return int(run(*self.enter("bridge"), *curl, f"http://{self.addresses[name]}:{port}{path}", check=False).stdout)


class Container:
    """A running container. `volumes` maps its paths to those of this machine, and the image's own are added to it.

    A path of this machine that does not exist becomes a new volume.
    """

    started = []

    def __init__(
        self, image, network, host, command=None, *, entrypoint=None, env=(), volumes=None, user=None, read_only=True,
        read_only_volumes=(), directory=None,
    ):
        self.config = json.loads(buildah("inspect", "--type", "image", image))["Docker"]["config"]
        root = self.root = Path(buildah("mount", buildah("from", image)))
        self.env = dict(entry.split("=", 1) for entry in self.config["Env"]) | dict(env)
        self.user = user or self.config["User"] or "0:0"
        volumes = {} if volumes is None else volumes
        for path in self.config.get("Volumes") or {}:
            volumes.setdefault(path, new_directory() / "volume")
        self.sandbox = [
            *network.enter(host), "bwrap", "--bind", root, "/", "--dev", "/dev", "--proc", "/proc",
            "--perms", "1777", "--size", str(64 << 20), "--tmpfs", "/dev/shm", "--unshare-pid", "--as-pid-1",
            "--unshare-uts", "--hostname", os.urandom(6).hex(),
            "--chdir", directory or self.config["WorkingDir"] or "/",
        ]
        for path, source in ({"/etc/hosts": network.hosts_file} | volumes).items():
            # bubblewrap would create missing parents with mode 700.
            (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
            if not source.exists():
                # Docker gives a new volume the owner and mode that its directory has in the image.
                (root / path[1:]).mkdir(exist_ok=True)
                run("cp", "-a", root / path[1:], source)
            self.sandbox += ["--ro-bind" if path in read_only_volumes else "--bind", source, path]
        self.sandbox += ["--remount-ro", "/"] if read_only else []
        # Another entrypoint also discards the image's command.
        if entrypoint is None:
            entrypoint, command = self.config["Entrypoint"] or [], command or self.config["Cmd"]
        self.command = [*entrypoint, *(command or [])]
        self.log = new_directory() / "log"
        self.start()
        Container.started.append(self)

    def start(self):
        """A container that starts again keeps its files, its name and its log, and gets an empty /dev/shm."""
        reader, writer = os.pipe()
        with self.log.open("a") as log:
            line = [*self.sandbox, "--info-fd", str(writer), *self._as_user(self.user), *self.command]
            self.process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[writer])
        os.close(writer)
        with open(reader) as info:
            self.pid = json.load(info)["child-pid"]
        wait_for("the start of the container", self._has_started)

    def _has_started(self):
        try:
            return Path(f"/proc/{self.pid}/comm").read_text() != "bwrap\n"
        except (FileNotFoundError, ProcessLookupError):
            return True

    def _as_user(self, user):
        accounts = [line.split(":") for line in (self.root / "etc/passwd").read_text().splitlines()]
        uid, gid = next((account[2:4] for account in accounts if account[0] == user), user.split(":"))
        environment = [f"{name}={value}" for name, value in self.env.items()]
        setpriv = ["setpriv", f"--reuid={uid}", f"--regid={gid}", "--clear-groups", "--no-new-privs"]
        return [*setpriv, "env", "-i", *environment]

    def enter(self, user=None):
        if self.process.poll() is not None:
            raise Failed(f"{self.command[0]} has ended with status {self.process.returncode}")
        namespaces = ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", "--uts", "--root", "--wd"]
        return [*namespaces, *self._as_user(user or self.user)]

    def run(self, *command, user=None, **options):
        return run(*self.enter(user), *command, **options).stdout.strip()

    def succeeds(self, *command):
        return run(*self.enter(), *command, check=False).returncode == 0

    def wait(self):
        return self.process.wait(LIMIT_SECONDS)

    def end(self, stop_signal=None):
        """Does what `docker stop` does, and returns the exit status."""
        if self.process.poll() is None:
            os.kill(self.pid, signal.Signals[stop_signal or self.config.get("StopSignal") or "SIGTERM"])
        return self.wait()

    def stop(self):
        if self.end() != 0:
            raise Failed(f"{self.command[0]} ended with status {self.process.returncode} after its stop signal")

    @staticmethod
    def end_all():
        """Ends the containers that still run, and returns the last lines of all logs."""
        logs = ""
        while Container.started:
            container = Container.started.pop(0)
            if container.process.poll() is None:
                os.kill(container.pid, signal.SIGKILL)
                container.wait()
            logs += f"\n--- {container.command[0]}\n" + "\n".join(container.log.read_text().splitlines()[-8:])
        return logs


@functools.cache
def tools():
    """Returns the directory of the programs from conda-forge."""
    prefix = FOREIGN / "container-tools"
    packages = ["docker-compose=5", "kubernetes-server=1.34", "kubernetes-client=1.34"]
    done = prefix / "made-from"
    if not done.exists() or done.read_text().split() != packages:
        if not shutil.which("micromamba"):
            raise Failed(f"install micromamba to get {', '.join(packages)}")
        shutil.rmtree(prefix, ignore_errors=True)
        run("micromamba", "create", "-qy", "-p", prefix, "--override-channels", "-c", "conda-forge", *packages,
            timeout=1800)
        done.write_text(" ".join(packages))
    return prefix / "bin"
