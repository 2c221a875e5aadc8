"""Runs the programs of docs/start/quickstart.md and of the README, and compares their output with the page."""

import os
import shlex
import signal
import subprocess
import sys

import pytest
from features.verbs.programs import Running
from guides.pages import blocks, inline, matches
from harness import BUILD, run

PAGE = "docs/start/quickstart.md"


class Reader:
    """Has only `extension=cfgstore.so`, and no running store."""

    def __init__(self, world):
        self.world = world
        tools = world.dir / "bin"
        tools.mkdir()
        (world.dir / "cfgstore.ini").write_text(f'extension="{BUILD}/cfgstore.so"\ncfgstore.timeout=60')
        (tools / "python3").symlink_to(os.path.realpath(sys.executable))
        (tools / "pkg-config").write_text(f"#!/bin/sh\necho -Wall -Werror -I{BUILD} -L{BUILD} -lcfgstore")
        (tools / "pkg-config").chmod(0o755)
        path = f"{tools}:{BUILD}:{os.environ['PATH']}"
        self.env = world.host("store").env(PATH=path, PHP_INI_SCAN_DIR=world.dir, LD_LIBRARY_PATH=BUILD)

    def run(self, command):
        done = run("bash", "-c", command, env=self.env, cwd=self.world.dir)
        return done.stdout + done.stderr

    def start(self, command):
        """bash replaces itself with the last command, which so gets the signals."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        return Running(self.world.spawn("bash", "-c", command, env=self.env, **pipes))


@pytest.fixture
def reader(world):
    return Reader(world)


def test_the_quickstart(reader):
    sessions = []
    for _, language, text in blocks(PAGE):
        first_line, _, rest = text.partition("\n")
        if language == "console":
            sessions.append((first_line.removeprefix("$ "), rest))
        else:
            # Midnight must not fall between the two runs of the cron job.
            program = text.replace("gmdate('Y-m-d')", "gmdate('Y-m-d', 0)")
            (reader.world.dir / first_line.split()[-1]).write_text(program)

    # What the text tells the reader to run beside a program, and whether a signal or Enter ends that.
    beside = {
        "daemon.php": ("cfgctl set /shop/database.host", True),
        "follow.py": ("cfgctl put /shop/log_level", False),
        "server.c": ("cfgctl set /shop/database.port", True),
    }
    assert len(sessions) == 9
    for command, expected in sessions:
        if program := next((name for name in beside if name in command), None):
            change, needs_signal = beside[program]
            running = reader.start(command)
            lines = [running.line()]
            reader.run(inline(PAGE, change))
            lines.append(running.line())
            if needs_signal:
                running.process.send_signal(signal.SIGTERM)
            else:
                running.process.stdin.write(b"\n")
            printed = "\n".join(lines + running.end())
        elif "export.php" in command:
            # A busy machine could delay the second copy by more than the work takes.
            holder = "cfgctl lock /shop/export -- php export.php; php export.php"
            assert command == "php export.php & php export.php; wait"
            printed = reader.run(holder)
        else:
            printed = reader.run(command)
        assert matches(expected, printed), printed
    assert reader.run("cfgctl get /shop/exports") == "2\n"


def test_the_readme(reader):
    code = {"php": "", "python": "", "c": ""}
    for _, language, text in blocks("README.md"):
        if language in code:
            code[language] += text
    c_program = f'#include <stdio.h>\n#include "cfgstore.h"\nint main(void) {{ setbuf(stdout, NULL); {code["c"]} }}'
    compile_c = "cc -xc - $(pkg-config --cflags --libs cfgstore)"

    php = reader.start(f"php -r {shlex.quote(code['php'].removeprefix('<?php'))}")
    assert php.line() == "db1"
    python = reader.start(f"python3 -u -c {shlex.quote(code['python'])}")
    c = reader.start(f"{compile_c} <<<{shlex.quote(c_program)} && ./a.out")

    assert [program.line() for program in (php, python, c)] == ["connecting to db1"] * 3
    reader.run("cfgctl set /shop/database.host db2")
    assert [program.line() for program in (php, python, c)] == ["connecting to db2"] * 3
    assert reader.run("cfgctl get /shop/exports") == "2\n"
