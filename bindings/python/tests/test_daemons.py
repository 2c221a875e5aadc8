"""Programs that close their descriptors, change their directory or their user, or exit while threads run."""

import os
import subprocess
import sys
import time
import unittest

import cfgstore
import pytest
from .support import TIMEOUT, StoreTest, in_child, new_directory, run_program, start_server

NOBODY = 65534


class Daemons(StoreTest):
    def test_a_child_may_close_its_descriptors(self):
        self.config.put("k", "parent")
        watch = self.config.watch()
        self.addCleanup(watch.close)
        socket = "unix://" + self.config.status().data_dir + "/cfgstore.sock"
        files = new_directory(self)

        def daemon():
            os.closerange(3, 1024)
            own = [os.open(f"{files}/{number}", os.O_RDWR | os.O_CREAT) for number in range(100)]
            for client in [self.config, cfgstore.open(socket)]:
                client.put("k", "daemon")
                assert client.get("k") == "daemon"
                client.close()
            assert watch.next(TIMEOUT).value == "daemon"
            watch.close()
            assert [os.fstat(fd).st_size for fd in own] == [0] * len(own)

        self.assertEqual(in_child(daemon), "")

    def test_a_client_stays_with_its_store_in_another_working_directory(self):
        first, second = new_directory(self), new_directory(self)
        with cfgstore.open(data_dir=first + "/data") as config:
            config.put("k", 1)

        def daemon():
            os.chdir(first)
            os.environ["CFGSTORE_DATA_DIR"] = "data"
            clients = [cfgstore.open(data_dir="data", autostart=False), cfgstore.open(autostart=False)]
            os.chdir(second)
            os.environ["CFGSTORE_DATA_DIR"] = second
            for client in clients:
                assert client.get("k") == 1
                client.put("other", 2)

        self.assertEqual(in_child(daemon), "")


@pytest.mark.root
class Workers(unittest.TestCase):
    """Root opens a client with a password, and a forked worker uses it as another user."""

    def setUp(self):
        self.server = start_server(self)
        self.directory = new_directory(self)
        os.chmod(self.directory, 0o755)
        # The worker may be unable to reach the built server.
        self.binary = self.directory + "/cfgstored"
        subprocess.run(["install", os.environ["CFGSTORE_CFGSTORED"], self.binary], check=True)

    def open(self, directory):
        options = {"user": "shop", "password": "secret", "cfgstored": self.binary, "call_timeout": TIMEOUT}
        client = cfgstore.open("agent:" + self.server.url, data_dir=directory, **options)
        self.addCleanup(client.close)
        return client

    def in_worker(self, check):
        config = self.open(self.directory)
        config.put("k", "root")
        self.assertEqual(config.get("k"), "root")

        def worker():
            os.setgroups([])
            os.setgid(NOBODY)
            os.setuid(NOBODY)
            assert config.get("k") == "root"
            with config.lock("l"):
                config.put("k", "worker")
            deadline = time.monotonic() + TIMEOUT
            while config.get("k") == "worker" and not check(config.mirror_status()) and time.monotonic() < deadline:
                time.sleep(0.05)
            assert config.get("k") == "worker" and check(config.mirror_status()), config.mirror_status()

        self.assertEqual(in_child(worker), "")

    def test_a_worker_without_a_directory_uses_the_members(self):
        self.in_worker(lambda mirror: not mirror.synced and f"DIR/agents-{NOBODY}" in mirror.last_error)

    def test_a_worker_with_the_advised_directory_gets_its_own_mirror(self):
        os.mkdir(f"{self.directory}/agents-{NOBODY}", 0o700)
        os.chown(f"{self.directory}/agents-{NOBODY}", NOBODY, NOBODY)
        self.in_worker(lambda mirror: mirror.synced and os.stat(f"/proc/{mirror.agent_pid}").st_uid == NOBODY)

    def test_root_gets_the_same_advice_in_a_directory_of_the_worker(self):
        os.mkdir(self.directory + "/theirs")
        os.chown(self.directory + "/theirs", NOBODY, NOBODY)
        with self.assertRaisesRegex(cfgstore.Denied, f"-o {NOBODY} DIR/agents-{NOBODY}"):
            self.open(self.directory + "/theirs").put("k", 1)


class Exit(unittest.TestCase):
    # A thread stops inside a call of the module. It asks for the GIL again while the interpreter finalizes.
    PROGRAM = """
import json, os, select, sys, threading, time
inside, (resumed, resume) = threading.Event(), os.pipe()

def pause(*_, **__):
    if threading.current_thread().daemon:
        inside.set()
        os.read(resumed, 1)
    return "1"

class Pausing:
    get = __float__ = pause

class Last:
    def __del__(self, write=os.write, sleep=time.sleep, resume=resume):
        write(resume, b".")
        # A thread that hangs cannot report it, so this only gives an abort the time to happen.
        sleep(0.3)

json.JSONDecoder.decode = json.JSONEncoder.encode = pause
import cfgstore
config = cfgstore.open(sys.argv[1])
config.put("k", 1)
holder = config.lock(sys.argv[2])

def traced():
    cfgstore.trace_headers.set(Pausing())
    config.sync()

def watching():
    select.poll = pause
    config.watch().next()

def waiting():
    inside.set()
    config.lock(sys.argv[2], wait=600)

calls = {
    "all": config.all,
    "get": lambda: config.get("k"),
    "put": lambda: config.put("k", 2**64),  # the module encodes smaller numbers itself
    "argument": lambda: config.lock("other", wait=Pausing()),
    "tracer": traced,
    "watch": watching,
    "lock": waiting,
}
threading.Thread(target=calls[sys.argv[2]], daemon=True).start()
inside.wait()
sys.modules["last"] = Last()
"""

    def test_a_daemon_thread_inside_a_call_does_not_abort_the_exit(self):
        server = start_server(self)
        for call in ["all", "get", "put", "argument", "tracer", "watch", "lock"]:
            with self.subTest(call=call):
                self.assertEqual(run_program(sys.executable, self.PROGRAM, server.socket, call), (0, ""))
