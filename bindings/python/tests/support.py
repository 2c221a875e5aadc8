"""Shared fixtures: an in-process store and a server process."""

import asyncio
import base64
import os
import signal
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor

import cfgstore
import harness

# A timeout that no passing test reaches.
TIMEOUT = 60.0
# The ttl of a lock that must not expire.
HOUR = 3600


def new_directory(test):
    """Creates a directory for a store. It is removed after the test, together with its server and its mirror."""
    # A lock that the test still holds keeps a store inside this process running, and writing its checkpoint.
    return str(test.enterContext(harness.World(has_running_store=True)).dir)


class StoreTest(unittest.TestCase):
    """Has a store inside this process, empty for each test: self.config."""

    def setUp(self):
        self.address = "embedded:" + new_directory(self)
        self.config = self.open(self.address)

    def open(self, address, **options):
        client = cfgstore.open(address, **options)
        self.addCleanup(client.close)
        return client

    def raise_on_alarm(self, exception):
        """Makes the alarm signal raise this exception, until the test ends."""

        def interrupt(_number, _frame):
            raise exception

        self.on_alarm(interrupt)

    def on_alarm(self, handler):
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, handler))
        # The timer of a test that has failed would kill the process.
        self.addCleanup(signal.alarm, 0)


def start_server(test, *flags):
    """Starts a cfgstored with a port, until the end of the test."""
    return test.enterContext(harness.World()).store("--listen-client-urls=http://127.0.0.1:0", *flags)


def revoke(config, lock):
    """Takes a lock away, as an operator would."""
    first, end = (base64.b64encode(key).decode() for key in (b"/_cfgstore/lock/", b"/_cfgstore/lock0"))
    entries = config.call("kv/range", {"key": first, "range_end": end})["kvs"]
    (lease,) = {entry["lease"] for entry in entries if int(entry["create_revision"]) == lock.token}
    config.call("lease/revoke", {"ID": lease})


def run(coroutine):
    return asyncio.run(asyncio.wait_for(coroutine, 3 * TIMEOUT))


def in_thread(work, *arguments):
    """Returns the result of work() in a new thread, once that has ended."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(work, *arguments).result()


def in_child(work):
    """Runs work() in a forked child; returns its exception as text, or "" on success."""
    # The child may close its descriptors, so it reports through a path.
    with tempfile.NamedTemporaryFile("r", encoding="utf-8") as reports:
        # The child may also change its user.
        os.chmod(reports.name, 0o622)
        pid = os.fork()
        if pid == 0:
            try:
                signal.alarm(3 * int(TIMEOUT))
                work()
            except BaseException as error:  # noqa: B902: whatever it was, the parent reports it
                os.write(os.open(reports.name, os.O_WRONLY), repr(error).encode())
                os._exit(0)
            else:
                os._exit(0)
            finally:
                os._exit(1)
        _, status = os.waitpid(pid, 0)
        report = reports.read()
    return report if status == 0 else f"{report} (ended with status {status})"


def run_program(python, program, *arguments):
    """Runs a program in another interpreter; returns its exit status and its standard error."""
    done = subprocess.run([python, "-c", program, *arguments], capture_output=True, text=True, timeout=3 * TIMEOUT)
    return done.returncode, done.stderr
