"""Containers without an image: namespaces on this machine's root, which they cannot write."""

import contextlib
import os
import resource
import shlex
import signal
import subprocess
from pathlib import Path

from harness import BUILD, PATIENCE_SECS, eventually, fpm, free_port, run

# The build may be in a directory that only root can enter.
BIN, APP = "/run/bin", "/run/app"
ENTRYPOINT = "cfgctl", "entrypoint"
PHP = "php", "-n", f"-dextension={BIN}/cfgstore.so"
PATH = f"{BIN}:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
WWW_DATA = 33


def folder(world, mode=0o1777, owner=0):
    """Returns a new volume, by default as the image would initialise it."""
    path = world.dir / f"volume{next(world.numbers)}"
    path.mkdir()
    os.chown(path, owner, owner)
    path.chmod(mode)
    return path


def app_file(world, name, text):
    """Writes a file that all containers of the world can read, and returns its path there."""
    (world.dir / "app").mkdir(0o755, exist_ok=True)
    (world.dir / "app" / name).write_text(text)
    return f"{APP}/{name}"


def php_fpm(world, workers=2, pool="clear_env = no"):
    """Returns a free port, and the command of a php-fpm that listens there."""
    port = free_port()
    settings = (
        f"[global]\nerror_log = /dev/shm/fpm.log\nprocess_control_timeout = {PATIENCE_SECS}\n[www]\nuser = www-data\n"
        f"listen = 127.0.0.1:{port}\npm = static\npm.max_children = {workers}\n{pool}\n"
    )
    return port, (fpm.program(), *PHP[1:], "-F", "-y", app_file(world, f"{port}.conf", settings))


def allowing_cores():
    """Returns the start of a command that dumps core into its directory, if this machine allows that."""
    if not Path("/proc/sys/kernel/core_pattern").read_text().startswith("core"):
        return None
    return ("prlimit", "--core=unlimited") if resource.getrlimit(resource.RLIMIT_CORE)[1] == -1 else None


def as_user(user, env):
    variables = (f"{name}={value}" for name, value in ({"PATH": PATH} | env).items())
    return "setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups", "env", "-i", *variables


class Container:
    """Starts `command` as process 1. It has 64 MiB of /dev/shm unless `shm` is given.

    `prepare` are further shell commands for its mounts, and `outside` a program that chooses its network.
    """

    def __init__(
        self, world, *command, env=None, user=0, volume=None, shm=None, name=None, prepare=(), outside=(), **options
    ):
        self.env, self.user = env or {}, user
        (world.dir / "app").mkdir(0o755, exist_ok=True)
        mounts = {BIN: BUILD, APP: world.dir / "app", "/var/lib/cfgstore": volume, "/dev/shm": shm}
        steps = [
            f"echo {name or f'app{next(world.numbers)}'} >/proc/sys/kernel/hostname",
            *(f"mount -n -t tmpfs -o mode=755 tmpfs {path}" for path in ("/run", "/var/lib")),
            f"mkdir {BIN} {APP} /var/lib/cfgstore",
            *(f"mount -n --bind {shlex.quote(str(source))} {path}" for path, source in mounts.items() if source),
            *([] if shm else ["mount -n -t tmpfs -o size=64m shm /dev/shm"]),
            f"cd {APP}",
            *prepare,
            "if [ -d /run/tmp ]; then mount -n --bind /run/tmp /tmp; else mount -n -t tmpfs -o ro tmpfs /tmp; fi",
            *(f"mount -n -o remount,bind,ro {path}" for path in ("/", "/run", "/var/lib")),
            'exec "$@"',
        ]
        namespaces = *outside, "unshare", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc"
        line = *namespaces, "sh", "-ec", "\n".join(steps), "-", *as_user(user, self.env), *command
        self.process = world.spawn(*line, **options)
        self.log = self.process.log
        world.callback(self.remove)

    def remove(self):
        """If `unshare` is killed, its processes live a moment longer, and write to a volume that is being deleted.

        If their process 1 is killed instead, `unshare` ends only after all of them.
        """
        # A test may have suspended `unshare`. The world then kills it.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, subprocess.TimeoutExpired):
            if self.process.poll() is None:
                for child in self.children().split():
                    os.kill(int(child), signal.SIGKILL)
                    self.process.wait(10)

    def children(self):
        return Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text()

    @property
    def pid(self):
        assert self.process.poll() is None, self.log()
        return int(eventually(self.children))

    def until(self, text):
        """Waits for some output, and returns the container."""
        eventually(lambda: text in self.log() or self.process.poll() is not None, text)
        assert text in self.log()
        return self

    def exec(self, *command, user=None, env=None, check=True):
        """Runs a command as `docker exec` does, or with `env={}` as cron does, and returns all its output."""
        identity = as_user(self.user if user is None else user, self.env if env is None else env)
        done = run("nsenter", f"--target={self.pid}", "--all", *identity, *command, check=check)
        return done.stdout + done.stderr

    def wait(self):
        try:
            return self.process.wait(PATIENCE_SECS)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"the container still runs:\n{self.log()}") from None

    def stop(self, number=signal.SIGTERM):
        os.kill(self.pid, number)
        return self.wait()
