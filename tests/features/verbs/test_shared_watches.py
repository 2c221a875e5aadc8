"""A client's value watches share one connection, and an unrelated write costs them no read."""

import re
import signal
import socket
import socketserver
import threading
import urllib.request
from contextlib import suppress

import pytest
from features.verbs.programs import Programs
from harness import eventually

PYTHON_START = """
        count = lambda: len(os.listdir('/proc/self/fd'))
        config.put('first', config.get('first', 1))
"""
PYTHON_WAYS = {
    "polls": """
        before = count()
        watches = [config.watch_value(f'tenants/{number}', None) for number in range(100)]
        assert all(watch.poll() for watch in watches)
        for number, watch in enumerate(watches):
            config.put(f'tenants/{number}', number)
            assert watch.poll() and watch.value() == number
        say(count() - before)
    """,
    "threads": """
        from concurrent.futures import ThreadPoolExecutor
        before, most = count(), 0
        watches = [config.watch_value(f'tenants/{number}', None) for number in range(100)]
        assert all(watch.poll() for watch in watches)
        with ThreadPoolExecutor(100) as pool:
            for number, value in enumerate([pool.submit(next, watch) for watch in watches]):
                config.put(f'tenants/{number}', number)
                assert value.result() == number
                most = max(most, count())
        say(most - before)
    """,
    "tasks": """
        import asyncio
        async def main():
            before, most = count(), 0
            watches = [config.watch_value(f'tenants/{number}', None) for number in range(100)]
            assert all(watch.poll() for watch in watches)
            for number, task in enumerate([asyncio.ensure_future(watch.__anext__()) for watch in watches]):
                await config.aio.put(f'tenants/{number}', number)
                assert await task == number
                most = max(most, count())
            say(most - before)
        asyncio.run(main())
    """,
}


def test_a_hundred_watches_in_php_need_few_descriptors(programs):
    done = programs.run(programs.php("""
        $count = fn () => count(scandir('/proc/self/fd'));
        $config->put('first', $config->get('first', 1));
        $before = $count();
        $watches = array_map(fn ($number) => $config->watchValue("tenants/$number", null), range(0, 99));
        foreach ($watches as $watch) $watch->poll() && !$watch->poll(0.001) or exit(1);
        foreach ($watches as $number => $watch) {
            $config->put("tenants/$number", $number);
            $watch->poll(60) && $watch->value() === $number or exit(1);
        }
        say($count() - $before, count(scandir('/proc/self/task')) - 2);
        unset($watches, $watch);
        say($count() - $before);
    """))
    descriptors, threads, left = map(int, done.stdout.split())
    assert descriptors < 20 and (threads, left) == (1, 0)


@pytest.mark.parametrize("has_mirror", [True, False])
@pytest.mark.parametrize("way", PYTHON_WAYS)
def test_a_hundred_watches_in_python_need_few_descriptors(programs, host, way, has_mirror):
    done = programs.run(programs.python(PYTHON_START + PYTHON_WAYS[way], None if has_mirror else host.url))
    assert int(done.stdout) < 20


def test_each_stream_wakes_although_another_watch_has_taken_its_news(programs):
    done = programs.run(programs.php("""
        $watches = ['a' => $config->watchValue('a', 0), 'b' => $config->watchValue('b', 0)];
        $streams = array_map(fn ($watch) => $watch->stream(), $watches);
        foreach ($watches as $watch) $watch->poll();
        $config->transaction()->put('a', 1)->put('b', 2)->commit();
        foreach ($watches as $name => $watch) {
            do {
                [$read, $none] = [[$streams[$name]], null];
                stream_select($read, $none, $none, null);
            } while (!$watch->poll());
            say($watch->value());
        }
    """))
    assert done.stdout.split() == ["1", "2"]


def test_an_unrelated_write_costs_no_read(world):
    """Without a mirror, the server counts the reads. A busy machine may cause a few."""
    host = world.store("--listen-client-urls=http://127.0.0.1:0")
    programs = Programs(world, host)
    code = """
        import signal
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
        watches = [config.watch_value(name, None) for name in ('tree/', 'db.host')]
        for value in range(3):
            config.transaction().put('tree/a', value).put('db', {'host': value}).commit()
            assert all(watch.poll(60) for watch in watches)
        say('ready')
        signal.sigwait([signal.SIGUSR1])
        for value in range(50):
            config.put('other', value)
            assert not any(watch.poll() for watch in watches)
    """

    def reads():
        page = urllib.request.urlopen(f"{host.url}/metrics").read().decode()
        return int(re.search(r'grpc_server_started_total\{[^}]*"Range"[^}]*\} (\d+)', page)[1])

    daemon = programs.start(programs.python(code, host.url))
    assert daemon.line() == '"ready"'
    before = reads()
    daemon.process.send_signal(signal.SIGUSR1)
    daemon.end()
    assert reads() - before < 50


def test_watches_of_etcd_come_and_go(world, host):
    programs = Programs(world, host)
    code = """
        kept = config.watch_value('kept', 0)
        for value in range(1, 4):
            with config.watch_value('db.host', None) as watch:
                watch.poll(), kept.poll()
                other = cfgstore.open(ADDRESS, prefix=PREFIX, call_timeout=60)
                other.transaction().put('db', {'host': value}).put('kept', value).commit()
                say(next(watch), next(kept))
    """
    assert programs.run(programs.python(code, world.etcd())).stdout.splitlines() == ["1 1", "2 2", "3 3"]


def without_progress_requests(world, url):
    """Returns the URL of a relay that turns each progress request into one of an unknown kind, which etcd ignores."""
    progress_request, unknown_request = b"\0\0\0\0\2\x1a\0", b"\0\0\0\0\2\x7a\0"

    def forward(source, target):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                target.sendall(data.replace(progress_request, unknown_request))
            target.shutdown(socket.SHUT_WR)

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2]))) as etcd:
                threading.Thread(target=forward, args=(self.request, etcd), daemon=True).start()
                forward(etcd, self.request)

    relay = world.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay))
    relay.daemon_threads = True
    threading.Thread(target=relay.serve_forever, daemon=True).start()
    world.callback(relay.shutdown)
    return f"http://127.0.0.1:{relay.server_address[1]}"


def test_watches_need_no_answer_to_a_progress_request(world, host):
    """From 3.5.8 on, etcd ignores one in several cases, such as on a stream without watches."""
    etcd, programs = world.etcd(), Programs(world, host)

    def watchers():
        page = urllib.request.urlopen(f"{etcd}/metrics").read().decode()
        return int(re.search(r"^etcd_debugging_mvcc_watcher_total (\d+)", page, re.MULTILINE)[1])

    eventually(lambda: watchers() == 0)
    code = """
        first, second = config.watch_value('first', 0), config.watch_value('second', 0)
        first.poll(), second.poll()
        say(next(first))
        config.put('second', 2)
        say(second.poll(), second.value())
    """
    daemon = programs.start(programs.python(code, without_progress_requests(world, etcd)))
    eventually(lambda: watchers() == 2)
    programs.run(programs.python("config.put('first', 1)", etcd))
    assert daemon.end() == ["1", "true 2"]
