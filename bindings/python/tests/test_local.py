"""Reads from shared memory: freshness, caching, and failures of the agent."""

import concurrent.futures
import os
import shutil
import signal
import subprocess
import sys
import threading
import time

import cfgstore
from harness import end_process, eventually
from .support import TIMEOUT, StoreTest, in_child, new_directory, start_server


class Cache(StoreTest):
    def test_each_read_returns_its_own_copy(self):
        document = {"a": [1, {"b": []}], "c": "text"}
        self.config.put("k", document)
        for _ in range(3):
            copy = self.config.get("k")
            self.assertEqual(copy, document)
            copy["a"][1]["b"].append(1)
            copy.clear()

    def test_a_frozen_value_is_read_only_and_shared_until_it_changes(self):
        self.config.put("k", {"a": [{"b": 1}]})
        frozen = self.config.get("k", frozen=True)
        for container in [frozen, frozen["a"], frozen["a"][0]]:
            with self.assertRaises(TypeError):
                container[0] = 1
        self.config.put("other", 1)
        self.assertEqual(self.config.get("k"), {"a": [{"b": 1}]})
        self.assertIs(self.config.get("k", frozen=True), frozen)
        self.config.put("k", [2])
        self.assertEqual((frozen, self.config.get("k", frozen=True)), ({"a": ({"b": 1},)}, (2,)))

    def test_a_copy_keeps_each_container_in_its_place(self):
        value = {"a": [[1], 2, {"b": [3], "c": {}}], "d": 4, "e": [[[5], [6]]] + [[number] for number in range(40)]}
        self.config.put("k", value)
        first, second = self.config.get("k"), self.config.get("k")
        self.assertEqual((repr(first), repr(second)), (repr(value), repr(value)))
        self.assertIsNot(first["e"][0][1], second["e"][0][1])

    def test_an_interrupted_decoding_is_not_cached_as_text(self):
        def interrupt(_frame, _event, _argument):
            raise ValueError("raised inside the decoder, as a signal handler can")

        self.config.put("k", [1])
        self.assertEqual(self.config.all(), {"k": [1]})
        with self.assertRaisesRegex(ValueError, "inside the decoder"):
            sys.settrace(interrupt)
            self.config.get("k")
        self.assertEqual(self.config.get("k"), [1])

    def test_the_garbage_collector_may_read_during_the_first_read(self):
        self.config.put("k", [[1]])
        program = """if True:
            import cfgstore, gc, sys
            config = cfgstore.open(sys.argv[1])
            def read(*_):
                if sys._getframe(1).f_globals is not globals():
                    config.get("k")
            gc.callbacks.append(read)
            gc.set_threshold(1)
            assert config.get("k") == [[1]]
            gc.callbacks.clear()
        """
        socket = self.address.replace("embedded:", "unix://") + "/cfgstore.sock"
        subprocess.run([sys.executable, "-c", program, socket], check=True, timeout=TIMEOUT)

    def count_cached(self, count):
        values = [self.config.get(str(n)) for n in range(count)] + [object()]
        *references, uncached = map(sys.getrefcount, values)
        return sum(number > uncached for number in references)

    def test_the_size_is_bounded(self):
        for n in range(18):
            self.config.put(str(n), "x" * 2**20)
        self.assertIn(self.count_cached(18), range(1, 17))

    def test_the_number_of_entries_is_bounded(self):
        for first in range(0, 16_500, 125):
            transaction = self.config.transaction()
            for n in range(first, first + 125):
                transaction.put(str(n), "text")
            transaction.commit()
        self.assertIn(self.count_cached(16_500), range(1, 16_385))

    def test_keys_of_any_length_below_a_prefix(self):
        config = self.open(self.address, prefix="/p/")
        for length in [125, 126, 65_533]:
            config.put("k" * length, length)
            self.assertEqual(config.get("k" * length), length)


class Freshness(StoreTest):
    def test_a_pinned_client_keeps_its_revision(self):
        for linearizable in [False, True]:
            config = self.open(self.address, linearizable=linearizable)
            revision = config.put("k", 1)
            with config.pinned() as view:
                config.put("k", 2)
                self.assertEqual((config["k"], view["k"], view.all(), view.revision()), (2, 1, {"k": 1}, revision))
                self.assertRaises(cfgstore.Conflict, view.put, "k", 9, if_revision=revision)
                self.assertEqual(view["k"], 2)
                self.assertEqual(config.put("k", 3), view.refresh())
                view.unpin()
                self.assertEqual(config.put("k", 4), view.pin())
            self.assertEqual(config.mirror_status().synced, not linearizable)

    def open_agent(self, server, **options):
        config = self.open("agent:" + server.url, data_dir=new_directory(self), call_timeout=TIMEOUT, **options)
        config.revision()
        return config

    def test_reads_include_remote_writes_after_a_watch_event_or_sync(self):
        server = start_server(self)
        remote, config = self.open(server.url), self.open_agent(server)
        with config.watch("watched") as watch:
            for n in range(50):
                remote.put("watched", n)
                self.assertEqual(watch.next(TIMEOUT).value, config["watched"])
                remote.put("synced", n)
                config.sync()
                self.assertEqual(config["synced"], n)

    def test_a_lock_holder_sees_the_writes_of_earlier_holders(self):
        server = start_server(self)
        clients = [self.open_agent(server), self.open_agent(server), self.open(server.socket)]
        # A pinned client would certainly read an old value if the lock did not move it.
        clients[0].pin()

        def increment(config):
            for _ in range(15):
                with config.lock("counter", wait=TIMEOUT):
                    config.put("n", config.get("n", 0) + 1)

        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            list(pool.map(increment, clients))
        for config in clients:
            config.sync()
            self.assertEqual(config["n"], 45)
            self.assertTrue(config.mirror_status().synced)

    def test_reserved_keys_are_read_from_the_server(self):
        with self.config.lock("l"):
            (key,) = self.config.all("/_cfgstore/lock/")
            self.assertTrue(self.config.has(key))

    def test_a_seed_is_served_without_members(self):
        server = start_server(self)
        config = self.open_agent(server)
        config.put("k", "seeded")
        status = config.status()
        end_process(status.agent_pid)
        server.kill()
        seeded = self.open_agent(server, seed=status.data_dir + "/last.snap")
        self.assertEqual(seeded["k"], "seeded")
        self.assertTrue(seeded.mirror_status().restored)

    def test_a_fork_while_other_threads_read(self):
        config = self.open(start_server(self).socket)
        config.put("k", [0])
        config.get("k")
        done = threading.Event()

        def read():
            while not done.is_set():
                config.get("k")
                config.refresh()

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            readers = [pool.submit(read) for _ in range(2)]
            try:
                for n in range(20):
                    config.put("k", [n])
                    self.assertEqual(in_child(lambda: self.assertEqual(config["k"], [n])), "")
            finally:
                done.set()
        for reader in readers:
            reader.result()


class Failures(StoreTest):
    def test_reads_continue_without_the_server_unless_staleness_is_limited(self):
        server = start_server(self)
        config = self.open(server.socket)
        config.put("k", 1)
        self.assertEqual(config["k"], 1)
        server.kill()
        eventually(lambda: not config.mirror_status().agent_alive)
        self.assertEqual((config["k"], config.all(), config.has("x")), (1, {"k": 1}, False))
        with self.assertRaisesRegex(cfgstore.Unavailable, "staleness"):
            self.open(server.socket, max_staleness=2).get("k")
        direct = self.open(server.socket, linearizable=True, call_timeout=0.2)
        self.assertRaises(cfgstore.Unavailable, direct.get, "k")

    def test_reads_use_the_server_while_the_mirror_is_unusable(self):
        self.config.put("k", 1)
        mirror = self.config.status().mirror_dir
        mode = os.stat(mirror).st_mode
        # Readers do not trust a mirror that any user can modify.
        os.chmod(mirror, 0o777)
        self.assertEqual(self.config["k"], 1)
        status = self.config.mirror_status()
        self.assertTrue(status.last_error and not status.synced, status)
        os.chmod(mirror, mode)
        eventually(lambda: self.config["k"] == 1 and self.config.mirror_status().synced)

    def open_with_stopped_mirror(self):
        self.config.put("k", "mirror")
        directory = new_directory(self)
        os.symlink(self.config.status().mirror_dir, directory + "/mirror")
        os.symlink(start_server(self).socket.removeprefix("unix://"), directory + "/cfgstore.sock")
        config = self.open(f"unix://{directory}/cfgstore.sock")
        self.assertEqual(config["k"], "mirror")
        return config

    def test_writes_of_another_thread_do_not_prevent_the_switch_to_the_server(self):
        config = self.open_with_stopped_mirror()
        config.put("k", 1)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            read = pool.submit(config.get, "k")
            deadline = time.monotonic() + TIMEOUT
            while config.put("other", 1) and not read.done():
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.01)
        self.assertEqual((read.result(), config.mirror_status().synced), (1, False))

    def test_a_signal_cancels_a_read_that_checks_a_hung_agent(self):
        config = self.open("", data_dir=new_directory(self), call_timeout=TIMEOUT)
        config.revision()
        pid = config.status().agent_pid
        os.kill(pid, signal.SIGSTOP)
        eventually(lambda: not config.mirror_status().agent_alive)
        self.raise_on_alarm(ZeroDivisionError())
        with self.assertRaises(ZeroDivisionError):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            # This waits twice: for the agent's status, and then for the key.
            config.entry("/_cfgstore/k")

    def test_own_writes_are_read_from_the_server_if_the_mirror_never_shows_them(self):
        config = self.open_with_stopped_mirror()
        for n in range(3):
            config.put("k", n)
            self.assertEqual(config["k"], n)
        self.assertFalse(config.mirror_status().synced)

    def test_a_read_restarts_the_embedded_store(self):
        config = self.open("", data_dir=new_directory(self), call_timeout=TIMEOUT)
        config.put("k", 1)
        pid = config.status().agent_pid
        end_process(pid, signal.SIGKILL)
        eventually(lambda: config["k"] == 1 and config.mirror_status().agent_pid != pid)
        config.put("k", 2)
        self.assertEqual(config["k"], 2)

    def test_a_replaced_store(self):
        directory = new_directory(self)
        socket = f"unix://{directory}/cfgstore.sock"
        config, watchers = self.open(socket), [self.open(socket), self.open(socket, linearizable=True)]
        with cfgstore.open("embedded:" + directory):
            revision = config.put("k", "old")
            config.put("later", 1)
            self.assertEqual({client["k"] for client in [config, *watchers]}, {"old"})
        shutil.rmtree(os.path.realpath(directory + "/mirror"))
        shutil.rmtree(directory)
        self.open("embedded:" + directory)
        self.assertEqual(config.put("k", "new"), revision)
        self.assertEqual((config["k"], config.has("later")), ("new", False))
        for client in watchers:
            with client.watch(from_revision=revision) as watch:
                self.assertRaises(cfgstore.Compacted, watch.next, TIMEOUT)
            with client.watch(from_revision=client.sync()) as watch:
                self.assertEqual(watch.next(TIMEOUT).value, "new")
