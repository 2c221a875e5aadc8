"""Runs the table of cases through PHP, C, Python and PHP's fake. See README.md."""

import itertools
import os
import queue
import re
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest
from conformance import table
from conformance.servers import Servers
from harness import BUILD, PATIENCE_SECS, World

HERE = Path(__file__).resolve().parent
# The options of a client, in the order of the arguments of `open`.
OPTIONS = {"timeout": "20", "max_staleness": "0"}
SIGNALS = {"*kill": signal.SIGKILL, "*stall": signal.SIGSTOP, "*continue": signal.SIGCONT}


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


@pytest.fixture(scope="module")
def languages(shared_world: World) -> list[Language]:
    program = f"{shared_world.dir}/interpreter"
    strict = ["-std=c99", "-Wall", "-Wextra", "-Wpedantic", "-Werror"]
    library = [f"-I{BUILD}", f"-L{BUILD}", "-lcfgstore", f"-Wl,-rpath,{BUILD}"]
    subprocess.run(["cc", *strict, "-o", program, HERE / "interpreter.c", *library], check=True)
    php = ["php", "-n", "-d", f"extension={BUILD}/cfgstore.so", "-d", "display_errors=stderr"]
    return [
        # PHP always uses an agent.
        Language("php", [*php, f"{HERE}/interpreter.php"], missing_setups=("direct",)),
        Language("c", [program]),
        Language("python", [os.environ.get("CFGSTORE_PYTHON", sys.executable), "-B", "-S", f"{HERE}/interpreter.py"]),
        Language("fake", ["php", "-n", "-d", "display_errors=stderr", f"{HERE}/interpreter.php", "fake"], is_fake=True),
    ]


class Process:
    """A running interpreter."""

    def __init__(self, language: Language, servers: Servers) -> None:
        pipe = subprocess.PIPE
        self.child = servers.world.spawn(
            *language.command, stdin=pipe, stdout=pipe, stderr=None, env=servers.env, encoding="utf-8", errors="replace"
        )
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

    def process(self, name: str, servers: Servers) -> Process:
        if name not in self.processes:
            process = self.processes[name] = Process(self.language, servers)
            address = servers.far if name.startswith("far") else servers.near
            process.send(["open", f"{servers.world.dir}/fake" if self.language.is_fake else address, *self.settings])
            if not (result := process.result()).startswith("ok"):
                raise AssertionError(f"open: {result}")
        return self.processes[name]

    def run(self, lines: list[table.Line], servers: Servers) -> None:
        for line in lines:
            if self.failure:
                return
            try:
                self.take(table.step(line, self.variables), servers)
            except (AssertionError, OSError, ValueError) as error:
                self.failure = f"line {line.number}: {line.text}\n    got: {str(error)[:600]}"

    def take(self, step: table.Step, servers: Servers) -> None:
        process = self.process(step.process, servers)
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


def run(case: table.Case, setup: str, languages: list[Language], world: World) -> None:
    """Runs all lanes side by side. Each fault waits until every lane has reached it."""
    combinations = itertools.product([one for one in languages if one.runs(case, setup)], case.variants)
    lanes = [Lane(case, language, variant, index) for index, (language, variant) in enumerate(combinations)]
    servers = Servers(world, setup, case.has_far_host(), [lane.settings[0] for lane in lanes])
    with ThreadPoolExecutor(len(lanes)) as pool:
        for are_faults, group in itertools.groupby(case.lines, table.Line.is_fault):
            lines = list(group)
            if are_faults:
                for line in lines:
                    servers.fault(*line.text.split()[1:])
            else:
                list(pool.map(Lane.run, lanes, itertools.repeat(lines), itertools.repeat(servers)))
            if report := [f"[{lane.name}] {lane.failure}" for lane in lanes if lane.failure]:
                pytest.fail("\n".join(report), pytrace=False)


def class_for(cases: list[table.Case]) -> type:
    runs = {re.sub(r"\W+", "_", case.name) + f"-{setup}": (case, setup) for case in cases for setup in case.setups}
    assert len(runs) == sum(len(case.setups) for case in cases), "two cases have the same name"

    class Section:
        @pytest.mark.parametrize("name", runs)
        def test(self, name, languages, world):
            run(*runs[name], languages, world)

    return Section


# Each section of the table is a class, so that several workers share the waiting for leases.
for title, cases in (table.read(HERE / "cases.txt") | table.read(HERE / "names.txt")).items():
    globals()["Test" + re.sub(r"\W", "", title.title())] = class_for(cases)
