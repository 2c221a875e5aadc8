"""A call that cannot do what its caller expects keeps its result, and logs the cure once. Correct use logs nothing."""

import pytest
from features.verbs.programs import Programs
from harness import eventually

MOVE = "ctl('set', 'db.host', 'db2')"
# Each mistake has a part of its line, and the program in PHP and in Python.
MISTAKES = {
    "a watch of a field": ("use watch", "$config->watch('db.host')", "config.watch('db.host')"),
    "a subscription of a field": ("use watch", "$config->subscribe('db.host', 1)", None),
    "a watch of all fields": ("is a field", "$config->watch('db.')", "config.watch('db.')"),
    "a watch of a field to come": (
        "is a field",
        "$config->get('db.user', null); $config->watch('db.user')",
        "config.get('db.user', None); config.watch('db.user')",
    ),
    "a deletion of a field": ('use remove("db.host")', "$config->delete('db.host')", "config.delete('db.host')"),
    "an unset field": ("use remove", "unset($config['db.host'])", None),
    "a field in a transaction": (
        "use remove",
        "$config->transaction()->delete('db.host')->commit()",
        "config.transaction().delete('db.host').commit()",
    ),
    "the history of a field": ("has no history", "$config->history('db.host')", "config.history('db.host')"),
    "a rollback of a field": (
        "has no history",
        "$config->rollback('db.host', $config->revision())",
        "config.rollback('db.host', config.revision())",
    ),
    "a watch in each turn": (
        "repeats changes",
        f"$config->get('db'); {MOVE}; foreach ([1, 2] as $_) foreach ($config->watch('db') as $_) break",
        None,
    ),
    "a change between two watches": (
        '"db" has changed',
        f"$config->watch('db'); {MOVE}; $config->has('other'); $config->watch('db')",
        f"config.watch('db').close(); {MOVE}; config.watch('db')",
    ),
    "a change between two reads": (
        '"db" has changed',
        f"$config->get('db.host'); {MOVE}; $config->get('db.port'); $config->watch('db')",
        f"config.get('db.host'); {MOVE}; config.get('db.port'); config.watch('db')",
    ),
    "a change after a listing, and a write of another key": (
        '"db" has changed',
        f"$config->tree(); {MOVE}; $config->put('k', 1); $config->has('k'); $config->watch()",
        f"config.tree(); {MOVE}; config.put('k', 1); config.watch()",
    ),
    "a deletion between two reads": (
        '"db" has changed',
        "$config->get('db', 0); ctl('del', 'db'); $config->has('k'); $config->watch('db')",
        "config.get('db', 0); ctl('del', 'db'); config.watch('db')",
    ),
    "a creation between two reads": (
        '"k" has changed',
        "$config->get('k', 0); ctl('put', 'k', '1'); $config->get('db'); $config->watch('k')",
        "config.get('k', 0); ctl('put', 'k', '1'); config.watch('k')",
    ),
    "a tested lock": ("protects nothing", "if ($config->lock('l', wait: 60)) {}", "if config.lock('l', wait=60): pass"),
    "a negated lock": (
        "protects nothing",
        "if (!$config->writeLock('l', wait: 60)) exit(1)",
        "if not config.write_lock('l', wait=60): exit(1)",
    ),
    "a compared lock": (
        "protects nothing",
        "$has = $config->readLock('l') !== null",
        "if config.read_lock('l') is None: exit(1)",
    ),
    "a dropped lock": ("protects nothing", "$config->semaphore('l', 9)", "config.semaphore('l', 9)"),
    "a lock from a function": (
        "protects nothing",
        "$take = fn (): object => $config->lock('l', wait: 60); $take() or exit(1)",
        "take = lambda: config.lock('l', wait=60)\nif not take(): exit(1)",
    ),
    "a lock that is only asked": (
        "protects nothing",
        "if ($config->lock('l', wait: 60)->isHeld()) {}",
        "if config.lock('l', wait=60).is_held(): pass",
    ),
    "an awaited lock": (
        "protects nothing",
        None,
        "import asyncio\nasync def main():\n  if await config.aio.lock('l', wait=60): pass\nasyncio.run(main())",
    ),
    "a blocking wait in a coroutine": (
        "blocks the event loop",
        None,
        "import asyncio\nasync def main():\n  async with config.lock('l', wait=60): pass\nasyncio.run(main())",
    ),
    "an address as the prefix": ("endpoints:", "new Cfgstore\\Client('http://user:secret@10.0.0.1:2379')", None),
}
CORRECT_PHP = f"""
    $config->put('db.own', 1); $config->watch('db.own'); $config->delete('db.own'); $config->delete('db.gone');
    $config->history('db.gone'); $config->watch('db.later'); $config->history('db.', prefix: true);
    $config->get('db.host'); {MOVE}; $config->watch('db');
    $config->get('db.host'); $config->watch('db');
    ctl('set', 'db.host', 'db3'); $config->all(); $config->watch('db');
    $config->set('db.host', 'db4'); $config->has('other'); $config->watch('db');
    $config->get('db'); ctl('set', 'db.host', 'db5');
    foreach ($watch = $config->watch('db') as $change) break;
    $config->has('other'); $config->watch('db'); unset($watch);
    foreach ($config->watch('db', fromRevision: $change->revision) as $_) break;

    if ($lock = $config->lock('a')) $lock->release();
    $config->lock('b')->release();
    $locks = [(fn () => $config->lock('c'))()];
    (function () use ($config) {{ $lock = $config->lock('d'); }})();
    $config->withLock('e', fn () => 1);
    new Cfgstore\\Client('tenant:42');
"""
CORRECT_PYTHON = f"""
    config.put('db.own', 1); config.watch('db.own'); config.delete('db.own'); config.delete('db.gone')
    config.history('db.gone'); config.watch('db.later'); config.history('db.', prefix=True)
    config.get('db.host'); {MOVE}; config.get('db.host'); config.watch('db')
    ctl('set', 'db.host', 'db3'); config.all(); config.watch('db')
    config.set('db.host', 'db4'); config.watch('db')
    with config.watch('db') as watch:
        ctl('set', 'db.host', 'db5'); change = watch.next()
    config.watch('db')
    ctl('set', 'db.host', 'db6'); config.watch('db', from_revision=change.revision)

    with config.lock('a'): pass
    if lock := config.lock('b'): lock.release()
    config.lock('c').release()
    locks = []
    locks.append((lambda: config.lock('d'))())
    locks.append(config.lock('e'))
    either = config.lock('f') or None
    import asyncio
    async def take(name): return await config.aio.lock(name)
    async def main():
        async with await config.aio.lock('g'): pass
        held = await take('h'), await asyncio.create_task(take('i')), await asyncio.create_task(config.aio.lock('j'))
    asyncio.run(main())
"""


def assert_logs_once(done, part):
    assert done.stdout == ""
    [line] = done.stderr.splitlines()
    assert line.startswith("cfgstore: ") and part in line and "secret" not in line


@pytest.mark.parametrize("mistake", [name for name, (_, code, _) in MISTAKES.items() if code])
def test_php_logs(programs, mistake):
    part, code, _ = MISTAKES[mistake]
    again = f"ctl('put', 'db', '{{\"host\":\"db1\",\"port\":1}}'); $config->all(); {code};"
    assert_logs_once(programs.run(programs.php(f"{code}; {again}")), part)


@pytest.mark.parametrize("mistake", [name for name, (*_, code) in MISTAKES.items() if code])
def test_python_logs(programs, mistake):
    part, _, code = MISTAKES[mistake]
    assert_logs_once(programs.run(programs.python(f"{code}\n{code}")), part)


@pytest.mark.parametrize("mistake", ["a watch of a field", "a deletion of a field", "a change between two reads"])
def test_python_logs_without_a_mirror(programs, host, mistake):
    part, _, code = MISTAKES[mistake]
    assert_logs_once(programs.run(programs.python(code, host.url)), part)


@pytest.mark.parametrize("language", ["php", "python", "python without a mirror"])
def test_correct_use_logs_nothing(programs, host, language):
    address = host.url if "without" in language else None
    done = programs.run(programs.php(CORRECT_PHP) if language == "php" else programs.python(CORRECT_PYTHON, address))
    assert done.stdout + done.stderr == ""


@pytest.mark.parametrize("language", ["php", "python"])
def test_a_flag_that_may_not_be_read_logs(world, language):
    member = world.store("--listen-client-urls=http://127.0.0.1:0", "--bcrypt-cost=4")
    member.enable_auth({"web": {"/other/": "read"}})
    programs = Programs(world, world.agent(member.url, *world.login("web")))
    if language == "php":
        program = programs.php("foreach ([1, 2] as $_) $config->flag('checkout', true) or exit(1);")
    else:
        program = programs.python("for _ in 1, 2: assert config.flag('checkout', True)")
    assert_logs_once(programs.run(program), 'the flag "checkout" always has its default')


def test_cfgctl_names_the_document_of_a_watched_field(programs, host):
    watch = programs.start([host.build / "cfgctl", "watch", f"{programs.prefix}db.host"])
    eventually(lambda: f"is a field; watch {programs.prefix}db instead" in watch.process.log())


def test_the_line_goes_to_the_log_of_php_and_of_logging(programs, world):
    log = world.dir / "php.log"
    done = programs.run(programs.php("set_error_handler(fn () => exit(1)); $config->lock('l');", f"error_log={log}"))
    assert (done.stderr, "protects nothing" in log.read_text()) == ("", True)

    code = "import logging; logging.basicConfig(); config.lock('m')"
    assert programs.run(programs.python(code)).stderr.startswith("WARNING:cfgstore:")
