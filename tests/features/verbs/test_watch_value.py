"""What is particular to watchValue() in PHP and in Python. tests/conformance has the values that it yields."""

import shutil
import signal

import pytest
from features.verbs.programs import Programs
from harness import ROOT, Fpm, eventually, run

FAKE = f"""
    require '{ROOT}/bindings/php/autoload.php';
    $config = new Cfgstore\\Fake\\FakeClient(['db' => ['host' => 'db1']]);
"""
PHP_DAEMON = """
    $watch = $config->watchValue('db.host');
    pcntl_signal(SIGTERM, fn () => $watch->close());
    foreach ($watch as $host) say($host, $config->get('db.host'));
    say('stopped', $watch->value());
"""
PYTHON_DAEMONS = {
    "signal": """
        import signal
        watch = config.watch_value('db.host')
        signal.signal(signal.SIGTERM, lambda *_: watch.close())
        for host in watch: say(host, config.get('db.host'))
        say('stopped', watch.value())
    """,
    "thread": """
        import signal, threading
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        with config.watch_value('db.host') as watch:
            thread = threading.Thread(target=lambda: [say(host, config.get('db.host')) for host in watch])
            thread.start()
            signal.sigwait([signal.SIGTERM])
        thread.join()
        say('stopped', watch.value())
    """,
    "cancelled task": """
        import asyncio, signal
        async def main():
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
            try:
                async for host in (watch := config.watch_value('db.host')): say(host, config.get('db.host'))
            except asyncio.CancelledError:
                say('stopped', await watch.aio.value())
        asyncio.run(main())
    """,
    "closed in a task": """
        import asyncio, signal
        async def main():
            async with await config.aio.watch_value('db.host') as watch:
                asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, watch.close)
                async for host in watch: say(host, config.get('db.host'))
            say('stopped', watch.value())
        asyncio.run(main())
    """,
}


def follow_and_stop(programs, command):
    daemon = programs.start(command)
    assert daemon.line() == '"db1" "db1"'
    programs.ctl("set", "db.host", "db2")
    assert daemon.line() == '"db2" "db2"'
    daemon.process.send_signal(signal.SIGTERM)
    assert daemon.end() == ['"stopped" "db2"']


@pytest.mark.parametrize("start", ["", "pcntl_async_signals(true);"])
def test_a_handler_stops_a_php_daemon(programs, start):
    follow_and_stop(programs, programs.php(start + PHP_DAEMON))


def test_a_handler_stops_a_php_worker_that_only_polls(programs):
    worker = """
        $watch = $config->watchValue('db.host');
        $runs = true;
        pcntl_signal(SIGTERM, function () use (&$runs) { $runs = false; });
        while ($runs) {
            if ($watch->poll()) say($watch->value(), $config->get('db.host'));
            usleep(10_000);
        }
        say('stopped', $watch->value());
    """
    follow_and_stop(programs, programs.php(worker))


@pytest.mark.parametrize("has_mirror", [True, False])
@pytest.mark.parametrize("way", PYTHON_DAEMONS)
def test_a_python_daemon_stops(programs, host, way, has_mirror):
    follow_and_stop(programs, programs.python(PYTHON_DAEMONS[way], None if has_mirror else host.url))


@pytest.mark.parametrize("client", ["", FAKE], ids=["extension", "fake"])
def test_php_loops(programs, client):
    done = programs.run(programs.php(client + """
        // The timeout ends a loop even if the value changes in each turn.
        $turns = 0;
        foreach ($config->watchValue('n', 0, timeout: 0.05) as $n) $config->put('n', ++$turns);
        say($turns > 0);

        $watch = $config->watchValue('db.host', timeout: 0.0);
        say(array_values(iterator_to_array($watch)), iterator_to_array($watch));
        $config->remove('db.host');
        try { foreach ($watch as $host) say($host); }
        catch (Cfgstore\\Exception\\KeyNotFoundException) { say('missing', iterator_to_array($watch)); }
        $revision = $config->set('db.host', 'db2');
        say(iterator_to_array($watch) === [$revision => 'db2']);

        // value() uses up no change, and a return to the reported value is one.
        $config->set('db.host', 'db3');
        say($watch->value());
        $config->set('db.host', 'db2');
        say($watch->poll(), $watch->value(), $watch->poll());

        $default = new ArrayObject([NAN]);
        $default[] = $watch = $config->watchValue('missing', $default);
        say($watch->value() === $default, $config->watchValue('missing', null)->value());
        $weak = WeakReference::create($watch);
        unset($default, $watch);
        gc_collect_cycles();
        say($weak->get());

        $config->putBytes('tree/a/raw', "\\xff");
        $watch = $config->watchValue('tree/');
        say($watch->poll(), $watch->value() === $config->tree('tree/'));
        $config->putBytes('tree/a/raw', "\\xfe");
        say($watch->poll(), $watch->value() === $config->tree('tree/'));
    """))
    assert done.stdout.splitlines() == [
        "true", '["db1"] []', '"missing" []', "true", '"db3"', 'true "db2" false', "true null", "null",
        "true true", "true true",
    ]


def test_the_error_for_a_missing_name_is_that_of_get(programs):
    done = programs.run(programs.php("""
        foreach ([fn () => $config->get('db.hots'), fn () => $config->watchValue('db.hots')->value()] as $read) {
            try { $read(); } catch (Exception $error) { say($error::class, $error->getMessage()); }
        }
    """))
    of_get, of_watch = done.stdout.splitlines()
    assert of_get == of_watch and "db.host" in of_watch


def test_an_event_loop_and_a_forked_child(programs):
    php = programs.php("""
        function await_value($watch) {
            $stream = $watch->stream();
            do {
                [$read, $none] = [[$stream], null];
                stream_select($read, $none, $none, null);
            } while (!$watch->poll());
            say($watch->value());
        }
        await_value($watch = $config->watchValue('db.host'));
        if (pcntl_fork() === 0) { await_value($watch); $watch->close(); exit; }
        pcntl_wait($status);
        await_value($watch);
    """)
    python = programs.python("""
        import select
        def await_value():
            while not (select.select([watch], [], []) and watch.poll()): pass
            say(watch.value())
        watch = config.watch_value('db.host')
        await_value()
        if os.fork() == 0:
            await_value(); watch.close(); os._exit(0)
        os.wait()
        await_value()
    """)
    daemons = [programs.start(command) for command in (php, [word for word in python if word != "-Werror"])]
    assert [daemon.line() for daemon in daemons] == ['"db1"'] * 2
    programs.ctl("set", "db.host", "db2")
    assert [[daemon.line(), daemon.line()] for daemon in daemons] == [['"db2"'] * 2] * 2


def test_a_web_request_keeps_its_revision(programs, world, host):
    page = world.dir / "page.php"
    page.write_text("<?php " + programs.php("""
        say($config->get('db.host'));
        foreach ($config->watchValue('db.host') as $host) {
            if ($host === 'db2') break;
            ctl('set', 'db.host', 'db2');
        }
        say($host, $config->get('db.host'));
    """)[-1])
    pool = Fpm(world, f"cfgstore.data_dir={host.dir}", workers=1, config="clear_env = no", env=programs.env)
    assert pool.respond(page)[1].splitlines() == ['"db1"', '"db2" "db1"']


def test_a_secret_is_opened_or_fails_as_in_get(programs, world, host):
    keyring = world.dir / "keyring"
    run(host.build / "cfgctl", "--keyring", keyring, "keys", "new", "--pattern", f"{programs.prefix}*")
    write = f"cfgstore.open(ADDRESS, prefix=PREFIX, keyring={str(keyring)!r}).put('db', {{'host': %r}})"
    programs.run(programs.python(write % "db1"))
    loop = "foreach ($config->watchValue('db.host') as $host) say($host);"
    reader = programs.start(programs.php(loop, f"cfgstore.keyring={keyring}"))
    assert reader.line() == '"db1"'
    programs.run(programs.python(write % "db2"))
    assert reader.line() == '"db2"'

    code = f"try {{ {loop} }} catch (Cfgstore\\Exception\\SealedException) {{ say('sealed'); }}"
    assert programs.run(programs.php(code)).stdout == '"sealed"\n'


@pytest.mark.parametrize("has_mirror", [True, False])
def test_a_secret_arrives_with_its_key(programs, world, host, has_mirror):
    new, old = world.dir / "new", world.dir / "old"
    cfgctl = host.build / "cfgctl", "--keyring"
    run(*cfgctl, new, "keys", "new", "--id=first", "--pattern", f"{programs.prefix}*")
    run(*cfgctl, old, "keys", "new", "--id=other", "--pattern", f"{programs.prefix}*")
    host.ctl("--keyring", new, "put", f"{programs.prefix}secret", '"open"')
    code = f"""
        watch = cfgstore.open(ADDRESS, prefix=PREFIX, keyring={str(old)!r}, call_timeout=60).watch_value('secret')
        try: next(watch)
        except cfgstore.Sealed: os.replace({str(new)!r}, {str(old)!r}); say(next(watch))
    """
    assert programs.run(programs.python(code, None if has_mirror else host.url)).stdout == '"open"\n'


def test_an_older_copy_of_the_data_directory_is_followed(world):
    """It has the same cluster id. Python has no mirror, and finds the store beyond its old revision."""
    host = world.store("--listen-client-urls=http://127.0.0.1:0")
    programs, copy = Programs(world, host), world.dir / "copy"
    programs.ctl("put", "k", "old")
    host.stop()
    shutil.copytree(host.dir, copy, symlinks=True)
    host.start()
    programs.ctl("put", "k", "lost")

    python = programs.start(programs.python("for value in config.watch_value('k'): say(value)", host.url))
    php = programs.start(programs.php("foreach ($config->watchValue('k') as $value) say($value, $config->get('k'));"))
    assert [python.line(), php.line()] == ['"lost"', '"lost" "lost"']

    python.process.send_signal(signal.SIGSTOP)
    host.remove()
    shutil.rmtree(host.dir)
    copy.rename(host.dir)
    host.start()
    assert php.line() == '"old" "old"'
    for number in "123":
        programs.ctl("put", "other", number)
    python.process.send_signal(signal.SIGCONT)
    assert python.line() == '"old"'


def test_no_empty_store_replaces_a_stopped_agent(world, host):
    agent = world.agent(host.url)
    programs = Programs(world, agent)
    programs.ctl("put", "limit", "5")
    autostart = "cfgstore.autostart=1", f"cfgstore.cfgstored={host.build}/cfgstored"
    daemon = programs.start(programs.php("foreach ($config->watchValue('limit', 60) as $n) say($n);", *autostart))
    assert daemon.line() == "5"
    eventually((agent.dir / "last.snap").exists)

    agent.stop()
    write = "try { $config->put('limit', 7); } catch (Exception $error) { echo $error->getMessage(); }"
    assert "start that agent again" in programs.run(programs.php(write, *autostart)).stdout

    agent.start()
    programs.ctl("put", "limit", "6")
    assert daemon.line() == "6"


def test_a_child_may_close_the_watch_of_a_busy_thread(programs):
    code = """
        import threading
        watch = config.watch_value('db.host')
        def poll():
            while not done: watch.poll()
        done, thread = False, threading.Thread(target=poll)
        thread.start()
        for _ in range(40):
            if os.fork() == 0: watch.close(); os._exit(0)
            assert os.wait()[1] == 0
        done = True
    """
    programs.run([word for word in programs.python(code) if word != "-Werror"])


def test_a_grant_for_one_key_suffices(world):
    """The server refuses to watch the key `db.host`."""
    member = world.store("--listen-client-urls=http://127.0.0.1:0", "--bcrypt-cost=4")
    programs = Programs(world, member)
    programs.ctl("put", "db", '{"host":"db1"}')
    member.enable_auth({"shop": {}})
    member.ctl("role", "grant-permission", "shop", "read", programs.prefix + "db")
    agent = world.agent(member.url, *world.login("shop"))
    daemon = programs.start(programs.python("for host in config.watch_value('db.host'): say(host)", agent.socket))
    assert daemon.line() == '"db1"'
    programs.ctl("set", "db.host", "db2")
    assert daemon.line() == '"db2"'


@pytest.mark.parametrize("watch", ["config.watch('none')", "config.services().watch('none')"])
def test_closing_an_older_kind_of_watch_ends_its_threads(programs, watch):
    done = programs.run(programs.python(f"""
        import select, threading
        # Each thread announces its sleep.
        asleep, poll = threading.Semaphore(0), select.poll
        select.poll = lambda: asleep.release() or poll()
        def loop(): list(watch); results.add('ended')
        def wait():
            try:
                while True: watch.next()
            except cfgstore.InvalidArgument: results.add('closed')
        watch, results = {watch}, set()
        threads = [threading.Thread(target=target) for target in (loop, wait)]
        for thread in threads: thread.start(); asleep.acquire()
        watch.close()
        for thread in threads: thread.join()
        say(sorted(results))
    """))
    assert done.stdout == '["closed","ended"]\n'
