"""Chooses the tests of a run. The summary names each one that this machine cannot run."""

import fnmatch
import os

import pytest

from . import ROOT

NEEDS_ROOT = "it needs root"
LIST = "tests/needs-root.txt"


def pytest_addoption(parser):
    parser.addoption("--long", action="store_true", help="also run the long tests, and the others at their full size")


def pytest_configure(config):
    os.environ["CFGSTORE_TEST_LONG"] = "1" if config.getoption("long") else ""


def needing_root(path, names):
    """Returns those of a Rust program's tests that the list names."""
    found, source = set(), None
    for line in (ROOT / LIST).read_text().splitlines():
        if line[:1].isalpha():
            source = ROOT / line
            assert source.exists(), f"{LIST} names {line}, which does not exist"
        elif line.startswith(" ") and source == path:
            matching = fnmatch.filter(names, line.strip())
            assert matching, f"{line.strip()} in {LIST} matches no test of {path}"
            found.update(matching)
    return found


def pytest_collection_modifyitems(config, items):
    if not config.getoption("long"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("long")])
        items[:] = [item for item in items if not item.get_closest_marker("long")]
    for item in items:
        if os.geteuid() != 0 and any(map(item.get_closest_marker, ("root", "isolated"))):
            item.add_marker(pytest.mark.skipif(True, reason=NEEDS_ROOT))


def cpu_secs():
    return sum(os.times()[:4])


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    item.cpu_secs_before = cpu_secs()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    if call.when == "teardown" and hasattr(item, "cpu_secs_before"):
        item.user_properties.append(("cpu_secs", round(cpu_secs() - item.cpu_secs_before, 2)))
    report = yield
    if report.skipped and not any(reason in str(report.longrepr) for reason in (NEEDS_ROOT, "micromamba")):
        report.outcome, report.longrepr = "failed", f"only the lack of root or micromamba may skip: {report.longrepr}"
    return report


def pytest_terminal_summary(terminalreporter):
    for report in terminalreporter.stats.get("skipped", []):
        terminalreporter.line(f"NOT CHECKED {report.nodeid}: {report.longrepr[2].removeprefix('Skipped: ')}")
    for report in terminalreporter.stats.get("passed", []):
        for name, text in report.user_properties:
            if name == "not checked":
                terminalreporter.line(f"NOT CHECKED {text}")
