"""Disposable machines for the tests of the packages: systemd-nspawn on an overlay of a root, without a network."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from guides.pages import ROOT, Failed, matches
from harness import eventually, run

CACHE = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "package-roots"
LIMIT_SECONDS = 300
ENVIRONMENT = ["HOME=/root", "PATH=/usr/sbin:/usr/bin", "LANG=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"]
# For each suite, the packages that its root has installed, and those that it can install without a network.
SUITES = {
    "bookworm": ("systemd-sysv dbus cron procps gcc libc6-dev pkgconf cmake make python3-venv rpm", "php8.2-fpm"),
    "trixie": ("systemd-sysv dbus procps", "php8.4-fpm passwd"),
}
control_groups: list[Path] = []


def mirror(label: str) -> str:
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", f"Label: {label}"]
    if not (found := subprocess.check_output(query, text=True).split()):
        raise Failed(f"apt knows no mirror of {label}: add one, and run apt-get update")
    return found[0]


def clean_root(suite: str) -> Path:
    """Returns a minimal Debian from this machine's mirrors. It is made again after an upgrade of this machine's PHP."""
    installed, downloaded = SUITES[suite]
    root, made_from = CACHE / suite, CACHE / f"{suite}.made-from"
    wanted = f"{SUITES[suite]} {subprocess.check_output(['php-config', '--version'], text=True)}"
    if not made_from.exists() or made_from.read_text() != wanted:
        print(f"creating {root}", flush=True)
        shutil.rmtree(root, ignore_errors=True)
        CACHE.mkdir(parents=True, exist_ok=True)
        sources = [f"deb {mirror('Debian')} {suite} main", f"deb {mirror('Debian-Security')} {suite}-security main"]
        download = f"APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq install --download-only {downloaded}"
        options = ["--quiet", "--variant=apt", "--skip=cleanup/apt/lists,cleanup/apt/cache", f"--include={installed}"]
        options += ['--aptopt=APT::Install-Recommends "false"', f"--customize-hook={download}"]
        subprocess.run(["mmdebstrap", *options, suite, root, *sources], check=True)
        made_from.write_text(wanted)
    return root


@contextlib.contextmanager
def host():
    """Lets an `isolated` test start machines."""
    # systemd manages the control group in which it starts, so the machines get one of their own.
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    trees = [path for _, path, kind, options, *_ in mounts if kind == "cgroup2" or "name=systemd" in options]
    if not trees or not all(os.access(tree, os.W_OK) for tree in trees):
        raise Failed("systemd-nspawn needs writable control groups, so run this in a virtual machine")
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    # systemd-nspawn expects the same path in every tree.
    name = f"cfgstore-packages-{time.monotonic_ns()}"
    control_groups[:] = [Path(tree, name) for tree in trees]
    try:
        for group in control_groups:
            group.mkdir()
        yield
    finally:
        # The processes of the machines need a moment to end.
        for group in control_groups:
            eventually(lambda group=group: run("find", group, "-depth", "-type", "d", "-delete"))


class Machine:
    """A running copy of `root` that keeps its changes in memory. `shared` maps its paths to read-only folders."""

    def __init__(self, root: Path, shared: dict[str, Path], *, systemd: bool = False) -> None:
        self.directory = Path(tempfile.mkdtemp(dir="/run"))
        self.root, self.shared = self.directory / "root", shared
        subprocess.run(["mount", "-t", "tmpfs", "none", self.directory], check=True)
        for name in "root", "upper", "work":
            (self.directory / name).mkdir(mode=0o755)
        # The options of an overlay cannot hold every path.
        (self.directory / "lower").symlink_to(root)
        layers = "lowerdir=lower,upperdir=upper,workdir=work"
        subprocess.run(["mount", "-t", "overlay", "-o", layers, "none", "root"], cwd=self.directory, check=True)
        self.boot(systemd=systemd)

    def boot(self, *, systemd: bool) -> None:
        name = f"machine-{time.monotonic_ns()}"
        groups = [Path(tree, name) for tree in control_groups]
        for group in groups:
            group.mkdir()
        options = ["--quiet", "--register=no", "--keep-unit", "--private-network", "--link-journal=no"]
        options += ["--resolv-conf=off", "--timezone=off", "--console=pipe", "--machine=test", "-D", self.root]
        options += ["--bind-ro=" + str(folder).replace(":", r"\:") + f":{path}" for path, folder in self.shared.items()]
        first = ["--boot"] if systemd else ["--as-pid2", "sh", "-c", "touch /run/started; exec sleep infinity"]
        with (self.directory / "log").open("w") as log:
            self.nspawn = subprocess.Popen(
                ["systemd-nspawn", *options, *first],
                preexec_fn=lambda: [(group / "cgroup.procs").write_text("0") for group in groups],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        sign = "run/systemd/private" if systemd else "run/started"
        deadline = time.monotonic() + LIMIT_SECONDS
        while not (first_process := self._child_with(sign)):
            if self.nspawn.poll() is not None or time.monotonic() > deadline:
                raise Failed(f"the machine does not start: {(self.directory / 'log').read_text()}")
            time.sleep(0.05)
        self.pid = first_process
        if systemd:
            self.wait("systemctl is-system-running | grep -x -e running -e degraded")

    def _child_with(self, path: str) -> int | None:
        children = subprocess.run(["pgrep", "-P", str(self.nspawn.pid)], capture_output=True, text=True).stdout.split()
        return next((int(child) for child in children if os.path.exists(f"/proc/{child}/root/{path}")), None)

    def power_off(self) -> None:
        if self.nspawn.poll() is None:
            os.kill(self.pid, signal.SIGKILL)
        self.nspawn.wait()

    def __enter__(self) -> "Machine":
        return self

    def __exit__(self, *_: object) -> None:
        self.power_off()
        subprocess.run(["umount", "--recursive", "--lazy", self.directory], check=True)

    def path(self, path: str) -> Path:
        """Returns where this process finds a file of the machine."""
        return Path(f"/proc/{self.pid}/root{path}")

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        self.path(path).write_text(text)
        self.path(path).chmod(mode)

    def attempt(self, commands: str) -> tuple[int, str]:
        """Runs commands as root until one fails, and returns the status and the output."""
        enter = ["nsenter", f"--target={self.pid}", "--all", "env", "-i", "-C", "/tmp", *ENVIRONMENT]
        # A pipe would stay open in programs that the commands leave running.
        with tempfile.TemporaryFile("a+", errors="replace") as output:
            try:
                status = subprocess.call(
                    [*enter, "bash", "-euc", commands],
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    timeout=LIMIT_SECONDS,
                )
            except subprocess.TimeoutExpired:
                status = 124
            output.seek(0)
            return status, output.read()

    def run(self, commands: str, expected: str | None = None) -> str:
        """Runs commands that must succeed. In `expected`, … matches anything within a line."""
        status, printed = self.attempt(commands)
        if status != 0 or not (expected is None or matches(expected, printed)):
            log = self.attempt("journalctl -u cfgstored -n 12 --no-pager; tail -n 8 /var/lib/cfgstore/cfgstored.log")[1]
            raise Failed(f"status {status} of:\n{commands}\n--- expected\n{expected}\n--- printed\n{printed}---\n{log}")
        return printed

    def refuse(self, commands: str, part: str) -> None:
        """Runs commands that must fail with a message that contains `part`."""
        status, printed = self.attempt(commands)
        if status == 0 or part not in printed:
            raise Failed(f"these commands should fail with {part!r}:\n{commands}\n--- printed\n{printed}")

    def wait(self, commands: str) -> None:
        """Repeats commands until they succeed."""
        try:
            eventually(lambda: self.attempt(commands)[0] == 0)
        except AssertionError:
            self.run(commands)


def connect(machines: dict[str, Machine]) -> None:
    """Gives each machine its address, on a network of their own. The bridge is in the first machine."""
    hub = next(iter(machines.values()))

    def ip(machine: Machine, *commands: str) -> None:
        run("nsenter", f"--target={machine.pid}", "--net", "ip", "-batch", "-", stdin="\n".join(commands))

    ip(hub, "link add hub up type bridge")
    for address, machine in machines.items():
        device = "hub" if machine is hub else "eth0"
        if machine is not hub:
            ip(hub, f"link add to{machine.pid} up master hub type veth peer name eth0 netns {machine.pid}")
        ip(machine, f"address add {address}/24 dev {device}", f"link set {device} up")
