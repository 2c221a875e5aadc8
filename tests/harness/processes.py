"""Where the programs are, and how to run them and wait for them."""

import fcntl
import os
import signal
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BUILD = Path(os.environ.get("CFGSTORE_BUILD_DIR", ROOT / "build")).resolve()
FOREIGN = Path(os.environ.get("CFGSTORE_FOREIGN_DIR", ROOT / "target/foreign")).resolve()
# The bound on every wait. Only a failing test reaches it.
PATIENCE_SECS = int(os.environ.get("CFGSTORE_PATIENCE_SECS", 120))
# The prefixes of other programs' settings. cfgstored reads those of etcd too.
FOREIGN_SETTINGS = "ETCD", "CONSUL_", "VAULT_", "NOMAD_", "OTEL_", "DD_", "PG", "PATRONI"


def eventually(check, what="", secs=PATIENCE_SECS, pause=0.02):
    """Calls `check` until it raises no AssertionError or OSError and returns None or a true value, and returns that.

    So both `lambda: self.assertEqual(…)` and `lambda: a == b` work. A costly check needs a longer `pause`.
    """
    deadline, longest_pause = time.monotonic() + secs, max(pause, 0.5)
    while True:
        try:
            result = check()
            assert result is None or result, f"waited in vain for {what or 'a condition'}; it was {result!r}"
            return result
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(pause)
        pause = min(1.5 * pause, longest_pause)


def environment(**more):
    """Returns this process's environment without settings that would lead a client to another server."""
    foreign = ("CFGSTORE_", *FOREIGN_SETTINGS)
    kept = {k: v for k, v in os.environ.items() if not k.startswith(foreign) and not k.lower().endswith("_proxy")}
    return kept | {"CHECKPOINT_DISABLE": "1", "PYTHONDONTWRITEBYTECODE": "1"} | more


def run(*command, check=True, stdin="", env=None, timeout=PATIENCE_SECS, **options):
    """Runs a program to its end and returns the CompletedProcess. The output is text, unless `stdin` is bytes."""
    done = subprocess.run(
        [word if isinstance(word, bytes) else str(word) for word in command], input=stdin, env=env or environment(),
        capture_output=True, errors=None if isinstance(stdin, bytes) else "replace", timeout=timeout, **options,
    )
    assert not (check and done.returncode), f"{command} ended with {done.returncode}: {done.stdout}{done.stderr}"
    return done


def fetch(*command):
    """Runs a command that installs tools below FOREIGN, in ROOT. Calls of the same program wait for each other."""
    FOREIGN.mkdir(parents=True, exist_ok=True)
    with open(FOREIGN / f".{'-'.join((ROOT / command[0]).parts[-2:])}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        # A download needs the proxies that `environment` removes.
        return run(*command, env=os.environ | {"CFGSTORE_FOREIGN_DIR": str(FOREIGN)}, timeout=None, cwd=ROOT)


def kill_group(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
