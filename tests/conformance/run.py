#!/usr/bin/env python3
"""Runs the table of cases through PHP, C, Python and PHP's fake. See README.md."""

import argparse
import contextlib
import itertools
import os
import queue
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import table
from world import BUILD, PATIENCE_SECS, World

HERE = Path(__file__).resolve().parent
# The options of a client, in the order of the arguments of `open`.
OPTIONS = {"timeout": "20", "max_staleness": "0"}
SIGNALS = {"*kill": signal.SIGKILL, "*stall": signal.SIGSTOP, "*continue": signal.SIGCONT}
# Cases use the processor until their first fault, and mostly wait afterwards.
STARTING = threading.Semaphore(os.cpu_count() or 1)


@dataclass(frozen=True)
class Language:
    name: str
    command: list[str]
    missing_setups: tuple[str, ...] = ()
    is_fake: bool = False

    def runs(self, case: table.Case, setup: str) -> bool:
        if self.name in case.without or setup in self.missing_setups:
            return False
        # The fake uses no server, so one setup is as good as another.
        return not self.is_fake or (setup == case.setups[0] and not case.has_far_host() and not case.strikes_agent())


def languages(scratch: str) -> list[Language]:
    program = f"{scratch}/interpreter"
    strict = ["-std=c99", "-Wall", "-Wextra", "-Wpedantic", "-Werror"]
    library = [f"-I{BUILD}", f"-L{BUILD}", "-lcfgstore", f"-Wl,-rpath,{BUILD}"]
    subprocess.run(["cc", *strict, "-o", program, HERE / "interpreter.c", *library], check=True)
    php = ["php", "-n", "-d", f"extension={BUILD}/cfgstore.so", "-d", "display_errors=stderr"]
    return [
        # PHP always uses an agent.
        Language("php", [*php, f"{HERE}/interpreter.php"], missing_setups=("direct",)),
        Language("c", [program]),
        Language("python", [sys.executable, "-B", "-S", f"{HERE}/interpreter.py"]),
        Language("fake", ["php", "-n", "-d", "display_errors=stderr", f"{HERE}/interpreter.php", "fake"], is_fake=True),
    ]


class Process:
    """A running interpreter."""

    def __init__(self, language: Language, world: World) -> None:
        pipe = subprocess.PIPE
        self.child = subprocess.Popen(
            language.command, stdin=pipe, stdout=pipe, env=world.environment(), encoding="utf-8", errors="replace"
        )
        world.cleanup.callback(self.child.wait)
        world.cleanup.callback(self.child.kill)
        self.results: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        assert self.child.stdout
        with self.child.stdout as lines:
            for line in lines:
                self.results.put(line.removesuffix("\n"))
        self.results.put("the process has exited")

    def send(self, words: list[str]) -> None:
        assert self.child.stdin
        print(*words, sep="\t", file=self.child.stdin, flush=True)

    def result(self) -> str:
        try:
            return self.results.get(timeout=PATIENCE_SECS)
        except queue.Empty:
            return "no response"


class Lane:
    """One variant of a case in one language. The lanes of a case share its servers, and have their own prefixes."""

    def __init__(self, case: table.Case, language: Language, variant: dict[str, str], index: int) -> None:
        self.name = " ".join([language.name, *itertools.islice(variant.values(), 1)])
        self.language = language
        self.variables = {**variant, "release": str(index + 1)}
        self.settings = [f"/{index}/", *(OPTIONS | case.options).values()]
        self.processes: dict[str, Process] = {}
        self.failure = ""

    def process(self, name: str, world: World) -> Process:
        if name not in self.processes:
            process = self.processes[name] = Process(self.language, world)
            address = world.far if name.startswith("far") else world.near
            process.send(["open", str(world.directory / "fake") if self.language.is_fake else address, *self.settings])
            if not (result := process.result()).startswith("ok"):
                raise AssertionError(f"open: {result}")
        return self.processes[name]

    def run(self, lines: list[table.Line], world: World) -> None:
        for line in lines:
            if self.failure:
                return
            try:
                self.take(table.step(line, self.variables), world)
            except (AssertionError, OSError, ValueError) as error:
                self.failure = f"line {line.number}: {line.text}\n    got: {str(error)[:600]}"

    def take(self, step: table.Step, world: World) -> None:
        process = self.process(step.process, world)
        if step.words[0] in SIGNALS:
            process.child.send_signal(SIGNALS[step.words[0]])
            return
        deadline = time.monotonic() + PATIENCE_SECS
        while True:
            if step.words != ["..."]:
                process.send(step.words)
            if step.in_background or table.matches(step.expected, result := process.result(), self.variables):
                return
            # On a busy machine, an agent may fail to reach its member in time. Such a call had no effect.
            is_transient = result.lower().startswith("error\tunavailable\tretryable") and step.words != ["..."]
            if not (step.repeats or is_transient) or time.monotonic() > deadline:
                raise AssertionError(result)
            time.sleep(0.1)


def run(case: table.Case, setup: str, chosen: list[Language]) -> list[bool]:
    """Runs all lanes side by side. Each fault waits until every lane has reached it."""
    combinations = itertools.product([one for one in chosen if one.runs(case, setup)], case.variants)
    lanes = [Lane(case, language, variant, index) for index, (language, variant) in enumerate(combinations)]
    if not lanes:
        return []
    try:
        with contextlib.ExitStack() as cleanup, ThreadPoolExecutor(len(lanes)) as pool:
            turn = cleanup.enter_context(contextlib.ExitStack())
            turn.enter_context(STARTING)
            world = World(setup, case.has_far_host(), [lane.settings[0] for lane in lanes], cleanup)
            for are_faults, group in itertools.groupby(case.lines, table.Line.is_fault):
                lines = list(group)
                if are_faults:
                    turn.close()
                    for line in lines:
                        world.fault(*line.text.split()[1:])
                else:
                    list(pool.map(Lane.run, lanes, itertools.repeat(lines), itertools.repeat(world)))
    except (OSError, subprocess.SubprocessError) as error:
        for lane in lanes:
            lane.failure = lane.failure or f"its servers failed: {error}"
    report = [f"FAIL {case.name} [{setup}, {lane.name}] {lane.failure}\n" for lane in lanes if lane.failure]
    print("".join(report) or f"ok   {case.name} [{setup}]\n", end="", flush=True)
    return [not lane.failure for lane in lanes]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("filter", nargs="?", default="", help="run only the cases whose name contains this text")
    parser.add_argument("--language", action="append", help="run only this language")
    parser.add_argument("--jobs", type=int, default=16, help="number of cases that run at a time")
    arguments = parser.parse_args()
    # An interrupted run must still end its servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    cases = [case for case in table.read(HERE / "cases.txt") if arguments.filter in case.name]
    with tempfile.TemporaryDirectory() as scratch, ThreadPoolExecutor(arguments.jobs) as pool:
        chosen = [one for one in languages(scratch) if one.name in (arguments.language or [one.name])]
        # Cases with faults wait for leases, so they start first.
        cases.sort(key=lambda case: not any(line.is_fault() for line in case.lines))
        running = [pool.submit(run, case, setup, chosen) for case in cases for setup in case.setups]
        try:
            outcomes = [outcome for future in running for outcome in future.result()]
        finally:
            pool.shutdown(cancel_futures=True)
    print(f"{outcomes.count(True)} passed, {outcomes.count(False)} failed")
    return 0 if outcomes and all(outcomes) else 1


if __name__ == "__main__":
    sys.exit(main())
