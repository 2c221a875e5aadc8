"""Runs ZooKeeper's clients, their test suites and servers such as Kafka against cfgstored."""
import argparse
import os
import re
import signal
import subprocess
import sys
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor

import suites
from parts import DEFAULT, PARTS
from paths import BUILD, FETCHED, HERE, ROOT

sys.path.append(str(ROOT / "scripts"))
import needs_root

REQUIRED_SHARE = 0.95
PART_LIMIT_SECS = 900
# The result of a part that crashed or reached its time limit.
INCOMPLETE = "(incomplete)"


def parse_options():
    parser = argparse.ArgumentParser("test-zookeeper.sh", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="such as solr, java or java/StatTest/testBasic")
    parser.add_argument("--full", action="store_true", help="run everything instead of the default selection")
    parser.add_argument("--baseline", action="store_true", help="run against ZooKeeper instead of cfgstored")
    parser.add_argument("--fetch", action="store_true", help="only fetch what the selection needs")
    parser.add_argument("--jobs", type=int, default=2 * len(os.sched_getaffinity(0)), help="parts to run at once")
    return parser.parse_args()


def select(names):
    """Returns the selected tests by part. An empty list stands for the whole part."""
    selection = {}
    for name in names:
        parent, _, test = name.rpartition("/")
        if whole := [part for part in PARTS if name in (part, part.split("/")[0])]:
            selection |= {part: [] for part in whole}
        elif parent not in PARTS:
            sys.exit(f"{name} is unknown. The parts are: {', '.join(PARTS)}")
        elif selection.get(parent) != []:
            selection.setdefault(parent, []).append(test)
    return selection


def fetch(parts, baseline):
    needs = {need for part in parts for need in part.needs} | {part.baseline for part in parts if baseline}
    subprocess.check_call([HERE / "fetch.sh", *sorted(needs)])
    if "junit" in needs:
        suites.compile_adapters()


def documented(heading):
    """Returns the tests in the table below a heading of README.md."""
    guide = (HERE / "README.md").read_text()
    section = guide.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    rows = re.findall(r"^\| `(\S+)` \|(.*?)\|", section, re.MULTILINE)
    return {f"{part}/{test}" for part, tests in rows for test in re.findall("`(.*?)`", tests)}


class Run:
    def __init__(self, baseline):
        self.baseline = baseline
        self.logs = FETCHED / ("baseline-logs" if baseline else "logs")
        self.logs.mkdir(exist_ok=True)
        self.known = dict.fromkeys(documented("Tests that also fail against ZooKeeper"), "not applicable")
        if not baseline:
            self.known |= dict.fromkeys(documented("Exceptions"), "excepted")

    def execute(self, part, tests, log):
        """Returns whether the part ran to its end. The kernel ends all its processes with the first one."""
        command = [
            "setpriv", "--pdeathsig=KILL", "unshare", "--net", "--uts", "--pid", "--kill-child", "--mount-proc",
            sys.executable, "-u", HERE / "isolated.py", part, *tests,
        ]
        environment = os.environ | {
            "CFGSTORE_BUILD_DIR": BUILD, "CFGSTORE_FOREIGN_DIR": FETCHED.parent,
            "BASELINE_PROFILE": PARTS[part].baseline if self.baseline else "",
        }
        log.unlink(missing_ok=True)
        with log.open("a") as output:
            try:
                return 0 == subprocess.call(
                    command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment,
                    timeout=PART_LIMIT_SECS,
                )
            except subprocess.TimeoutExpired:
                print(f"The part did not end within {PART_LIMIT_SECS} s.", file=output)
                return False

    def attempt(self, part, tests, suffix=""):
        """Returns the outcome of each test. A test with parameters counts once, and fails if any variant fails."""
        log, started = self.logs / f"{part.replace('/', '-')}{suffix}.log", time.monotonic()
        complete = self.execute(part, tests, log)
        text = log.read_text(errors="replace")
        reported = re.findall(r"^RESULT (\w+) (\S+)$", text, re.MULTILINE)
        results = {test: outcome for outcome, test in reported}
        results |= {test: self.known.get(f"{part}/{test}", "failed") for o, test in reported if o == "failed"}
        if not complete or not results:
            results[INCOMPLETE] = "failed"
        lines = [f"{part}{suffix}: {describe(Counter(results.values()))} ({time.monotonic() - started:.0f} s)"]
        for test, outcome in results.items():
            if outcome == "failed":
                lines.append(f"FAIL {part}/{test}, see {log}")
            elif outcome == "passed" and f"{part}/{test}" in self.known:
                lines.append(f"NOTE {part}/{test} passed, although README.md lists it as failing")
        if not complete:
            lines += [f"    {line}" for line in text.splitlines()[-12:]]
        print("\n".join(lines) + "\n", end="", flush=True)
        return results

    def repeat_failures(self, part, results):
        """Gives upstream tests a second attempt, because many depend on sleeps and short deadlines."""
        failed = [test for test, outcome in results.items() if outcome == "failed"]
        if failed and PARTS[part].upstream and INCOMPLETE not in failed:
            results |= self.attempt(part, failed, "-again")


def describe(counts):
    return ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common())


def summarize(results, check_shares):
    """Prints the totals and returns the number of failures."""
    total, by_suite = Counter(), defaultdict(Counter)
    for part, outcomes in results.items():
        total.update(outcomes.values())
        if PARTS[part].upstream:
            by_suite[part.split("/")[0]].update(outcomes.values())
    for suite, counts in by_suite.items():
        share = counts["passed"] / max(1, counts["passed"] + counts["excepted"] + counts["failed"])
        print(f"Total of {suite}: {describe(counts)} ({share:.1%})")
        if check_shares and share < REQUIRED_SHARE:
            print(f"FAIL {suite} is below {REQUIRED_SHARE:.0%}")
            total["failed"] += 1
    print(f"{total['passed']} passed, {total['failed']} failed")
    return total["failed"]


def main():
    # An interrupt ends this process at once, and the parts with it.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    options = parse_options()
    selection = select(options.names or (PARTS if options.full else DEFAULT))
    if not options.fetch and not needs_root.select("tests/foreign/zookeeper/run.py", PARTS, selection):
        # The default selection is a step of `make test`, which names what was left out.
        sys.exit("test-zookeeper: every part needs root, for its namespaces" if options.full or options.names else 0)
    fetch([PARTS[part] for part in selection], options.baseline)
    if options.fetch:
        return
    if not options.baseline and not (BUILD / "cfgstored").exists():
        sys.exit(f"{BUILD} contains no cfgstored. Run `make build`.")
    run = Run(options.baseline)
    with ThreadPoolExecutor(options.jobs) as pool:
        results = dict(zip(selection, pool.map(run.attempt, selection, selection.values())))
    for part, outcomes in results.items():
        run.repeat_failures(part, outcomes)
    if summarize(results, check_shares=options.full):
        sys.exit(1)


main()
