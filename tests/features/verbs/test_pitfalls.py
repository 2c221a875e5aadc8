"""A call that cannot do what its caller expects keeps its result, and logs the cure once. Correct use logs nothing."""

import pytest

# Each mistake has a part of its line, and the program in PHP and in Python.
MISTAKES = {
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
}
CORRECT_PHP = """
    if ($lock = $config->lock('a')) $lock->release();
    $config->lock('b')->release();
    $locks = [(fn () => $config->lock('c'))()];
    (function () use ($config) { $lock = $config->lock('d'); })();
    $config->withLock('e', fn () => 1);
"""
CORRECT_PYTHON = """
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
    assert line.startswith("cfgstore: ") and part in line


@pytest.mark.parametrize("mistake", [name for name, (_, code, _) in MISTAKES.items() if code])
def test_php_logs(programs, mistake):
    part, code, _ = MISTAKES[mistake]
    assert_logs_once(programs.run(programs.php(f"{code}; {code};")), part)


@pytest.mark.parametrize("mistake", [name for name, (*_, code) in MISTAKES.items() if code])
def test_python_logs(programs, mistake):
    part, _, code = MISTAKES[mistake]
    assert_logs_once(programs.run(programs.python(f"{code}\n{code}")), part)


@pytest.mark.parametrize("language", ["php", "python", "python without a mirror"])
def test_correct_use_logs_nothing(programs, host, language):
    address = host.url if "without" in language else None
    done = programs.run(programs.php(CORRECT_PHP) if language == "php" else programs.python(CORRECT_PYTHON, address))
    assert done.stdout + done.stderr == ""


def test_the_line_goes_to_the_log_of_php_and_of_logging(programs, world):
    log = world.dir / "php.log"
    done = programs.run(programs.php("set_error_handler(fn () => exit(1)); $config->lock('l');", f"error_log={log}"))
    assert (done.stderr, "protects nothing" in log.read_text()) == ("", True)

    code = "import logging; logging.basicConfig(); config.lock('m')"
    assert programs.run(programs.python(code)).stderr.startswith("WARNING:cfgstore:")
