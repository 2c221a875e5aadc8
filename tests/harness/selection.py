"""Chooses the tests of a run. The summary names each one that this machine cannot run."""

import fnmatch
import os

import pytest

from . import BUILD, ROOT, repetitions, suites

NEEDS_ROOT = "it needs root"
PHP_LACKS = "this PHP lacks"
# No registry has FrankenPHP.
MAY_SKIP = NEEDS_ROOT, PHP_LACKS, "micromamba", "CFGSTORE_TEST_FRANKENPHP"
LIST = "tests/needs-root.txt"


def pytest_addoption(parser):
    parser.addoption("--quick", action="store_true", help="run only the tests of `make test`")
    parser.addoption("--long", action="store_true", help="also run the long tests, and the others at their full size")


def pytest_configure(config):
    os.environ["CFGSTORE_TEST_LONG"] = "1" if config.getoption("long") else ""
    if config.getoption("quick") and config.args_source != config.ArgsSource.ARGS:
        # Other suites import packages that `make test` does not install.
        config.args = [str(ROOT / path) for path in suites.QUICK]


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


def deselect(config, items, condition):
    config.hook.pytest_deselected(items=list(filter(condition, items)))
    items[:] = [item for item in items if not condition(item)]


def mark_repetitions(config, items):
    groups = repetitions.read((ROOT / repetitions.LIST).read_text())
    repeated = repetitions.among(groups, [item.nodeid for item in items])
    for item in items:
        if item.nodeid in repeated:
            item.add_marker("repetition")
            item.add_marker("long")

    # Only a run without paths, on the build of `make test-full`, collects every test.
    is_whole = config.args_source == config.ArgsSource.TESTPATHS and not config.getoption("quick")
    if is_whole and (BUILD / "compiler.log").exists() and any(".rs::" in item.nodeid for item in items):
        in_ci = {item.nodeid for item in items if not item.get_closest_marker("long")}
        if mistakes := repetitions.mistakes(groups, in_ci, repeated):
            raise pytest.UsageError("\n".join(mistakes))


# pytest's own hook applies -m, and must see the marker `quick`.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    mark_repetitions(config, items)
    for item in items:
        if any(map(item.get_closest_marker, ("root", "isolated"))):
            if os.geteuid() != 0:
                item.add_marker(pytest.mark.skipif(True, reason=NEEDS_ROOT))
        elif suites.is_quick(item.nodeid):
            item.add_marker("quick")
    if not config.getoption("long"):
        deselect(config, items, lambda item: item.get_closest_marker("long"))
    if config.getoption("quick"):
        deselect(config, items, lambda item: not item.get_closest_marker("quick"))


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
    if report.skipped and not any(reason in str(report.longrepr) for reason in MAY_SKIP):
        report.outcome, report.longrepr = "failed", f"this is no reason to skip: {report.longrepr}"
    return report


def pytest_terminal_summary(terminalreporter, exitstatus, config):
    if config.getoption("quick") and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        terminalreporter.line("No such test belongs to `make test`. Try without --quick.")
    elif exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and not config.getoption("long"):
        terminalreporter.line("Long tests were left out. Try with --long.")
    for report in terminalreporter.stats.get("skipped", []):
        terminalreporter.line(f"NOT CHECKED {report.nodeid}: {report.longrepr[2].removeprefix('Skipped: ')}")
    for report in terminalreporter.stats.get("passed", []):
        for name, text in report.user_properties:
            if name == "not checked":
                terminalreporter.line(f"NOT CHECKED {text}")
