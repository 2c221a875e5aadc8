"""A host of its own for a test: new namespaces for processes, mounts and the network, without a store or a setting."""

import json
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness import BUILD, eventually, run
from features.terminal.terminal import Store, Terminal

# The programs are copied, so that root owns them and every user can run them.
SET_UP = """
set -e
ip link set lo up
mount -t tmpfs tmpfs layers
mkdir layers/etc layers/work layers/host
mount -t overlay overlay -o lowerdir=/etc,upperdir=layers/etc,workdir=layers/work /etc
mkdir -p layers/host/bin layers/host/python layers/host/home
cp "$1/cfgctl" "$1/cfgstored" layers/host/bin
cp "$1/cfgstore.so" layers/host
cp "$1/python/cfgstore.abi3.so" layers/host/python
chmod -R go=u-w layers/host
mount --bind layers/host /srv
for dir in /dev/shm /tmp; do mount -t tmpfs -o mode=1777 tmpfs "$dir"; done
for dir in /var/lib /var/backups /run; do mount -t tmpfs -o mode=755 tmpfs "$dir"; done
rm -rf /etc/cfgstore /etc/systemd/logind.conf* /etc/php/*/*/conf.d/*
mkdir -p /etc/cfgstore /etc/systemd
for dir in /etc/php/*/*/conf.d; do echo extension=/srv/cfgstore.so >"$dir/cfgstore.ini"; done
echo ready
read -r _
"""
FPM = shutil.which("php-fpm") or max(Path("/usr/sbin").glob("php-fpm*"))
ENVIRONMENT = {"PATH": "/srv/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/srv/home", "PYTHONPATH": "/srv/python"}


class Host:
    def __init__(self, namespaces_of: int) -> None:
        kinds = {"mount": "mnt", "net": "net", "pid": "pid_for_children"}
        self._enter = ["nsenter", *(f"--{kind}=/proc/{namespaces_of}/ns/{file}" for kind, file in kinds.items())]

    def run(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [*self._enter, "bash", "-ec", f"umask 022; cd /srv; {script}"]
        return run(*command, stdin=stdin, env=ENVIRONMENT, check=False)

    def terminal(self, store: Store, script: str) -> Terminal:
        variables = [f"{name}={value}" for name, value in ENVIRONMENT.items()]
        return store.terminal(*self._enter, "env", "-i", "TERM=xterm", *variables, "bash", "-ec", f"cd /srv; {script}")

    def sh(self, script: str, stdin: str = "") -> str:
        """Runs a script as root in /srv, and returns its output."""
        done = self.run(script, stdin)
        assert done.returncode == 0, f"{script}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def write(self, path: str, text: str) -> None:
        self.sh(f"cat >{path}", text)

    def start(self, command: str) -> str:
        """Starts a process in the background, and returns its id."""
        return self.sh(f"{command} </dev/null >>log 2>&1 & echo $!")

    def doctor(self, options: str = "", before: str = "", timeout: float = 30) -> list[str]:
        """Returns the findings as `LEVEL CHECK MESSAGE -> REMEDY`, and checks what must hold for every report."""
        done = self.run(f"{before} /srv/bin/cfgctl --json --timeout {timeout} doctor {options}")
        assert not done.stderr, done.stderr
        findings: list[dict[str, Any]] = json.loads(done.stdout)["findings"]
        assert done.returncode == any(found["level"] == "problem" for found in findings), done.stdout
        assert all(found["remedy"] or found["level"] == "ok" for found in findings), done.stdout
        return ["{level} {check} {message} -> {remedy}".format(**found) for found in findings]

    def wait_until(self, condition: Callable[[], object]) -> None:
        try:
            eventually(lambda: bool(condition()))
        except AssertionError as error:
            raise AssertionError(f"{error}; the log:\n{self.run('cat log').stdout}") from None

    def start_fpm(self, pools: str, before: str = "") -> str:
        """Starts php-fpm with these pools, which need only their own directives. Returns the master's id."""
        common = "]\nlisten = /run/$pool.sock\npm = static\npm.max_children = 1\n"
        self.sh("mkdir -p pool.d; : >fpm.log")
        self.write("pool.d/all.conf", pools.replace("]\n", common))
        self.write("fpm.conf", "[global]\nerror_log = /srv/fpm.log\ninclude = /srv/pool.d/*.conf\n")
        master = self.start(f"{before} {FPM} -F -y /srv/fpm.conf")
        self.wait_until(lambda: "ready to handle connections" in self.sh("cat fpm.log"))
        return master


@contextmanager
def new_host(store: Store) -> Iterator[Host]:
    """All its processes end with it, because its first process exits when the pipe closes."""
    (store.dir / "layers").mkdir()
    command = ["unshare", "--pid", "--mount", "--net", "--fork", "--mount-proc", "bash", "-c", SET_UP, "-", str(BUILD)]
    with subprocess.Popen(command, cwd=store.dir, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as first:
        assert first.stdout and first.stdout.readline() == b"ready\n"
        yield Host(first.pid)
