"""Shared fixtures: an in-process store and a server process."""

import glob
import os
import select
import shutil
import signal
import subprocess
import tempfile
import unittest

import cfgstore

# A timeout that no passing test reaches.
TIMEOUT = 20.0


def new_directory(test):
    """Creates a directory for a store. It is removed after the test, together with its mirror."""
    directory = tempfile.mkdtemp(prefix="cfgstore-")

    def clean_up():
        # The mirror outlives its publisher, for readers that still have it.
        for link in glob.glob(directory + "/**/mirror", recursive=True):
            shutil.rmtree(os.path.realpath(link), ignore_errors=True)
        shutil.rmtree(directory)

    test.addCleanup(clean_up)
    return directory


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

        previous = signal.signal(signal.SIGALRM, interrupt)
        self.addCleanup(signal.signal, signal.SIGALRM, previous)


class ServerProcess:
    """A cfgstored with a port and a data directory."""

    def __init__(self, test, *flags, log=subprocess.DEVNULL):
        self.process = subprocess.Popen(
            [
                os.environ["CFGSTORE_CFGSTORED"],
                "--data-dir=" + new_directory(test),
                "--listen-client-urls=http://127.0.0.1:0",
                *flags,
            ],
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
        )
        test.addCleanup(self.stop)
        line = self.process.stdout.readline()
        facts = dict(word.split("=", 1) for word in line.split() if "=" in word)
        self.url = facts["urls"]
        self.socket = "unix://" + facts["socket"]

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.send_signal(signal.SIGCONT)
        self.process.terminate()
        try:
            self.process.wait(TIMEOUT)
        finally:
            self.process.kill()
            self.process.wait()
            self.process.stdout.close()


def stop_process(pid, number=signal.SIGTERM):
    """Signals a process that need not be a child of this one, and waits until it has exited."""
    try:
        with os.fdopen(os.pidfd_open(pid), "rb") as process:
            os.kill(pid, number)
            select.select([process], [], [], TIMEOUT)
    except ProcessLookupError:
        pass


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
