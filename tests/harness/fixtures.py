"""The fixtures that every test can use."""

import contextvars
import functools
import sys

import pytest

from . import BUILD, World, fetch

# `import cfgstore` must find the module under test, and not an installed one.
sys.path.insert(0, str(BUILD / "python"))


@pytest.fixture
def world():
    with World() as world:
        yield world


@pytest.fixture(scope="module")
def shared_world():
    """The world for the fixtures of a module or of its classes."""
    with World() as world:
        yield world


@pytest.fixture(autouse=True)
def _own_caller():
    """Makes each test a new caller for the Python module, which the locks that earlier tests left do not concern."""
    for variable in contextvars.copy_context():
        if variable.name == "cfgstore.caller":
            variable.set(None)


@functools.cache
def fetch_error(command):
    try:
        fetch(*command)
    except (AssertionError, OSError) as error:
        return str(error)
    return None


def fetch_errors(item):
    return [error for marker in item.iter_markers("fetches") if (error := fetch_error(marker.args))]


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item):
    # Isolated tests start together with their siblings, and reach no registry.
    if item.get_closest_marker("isolated") and not item.get_closest_marker("skipif"):
        for test in item.session.items:
            if test.parent is item.parent:
                for error in fetch_errors(test):
                    print(error, file=sys.stderr)
    return (yield)


def pytest_runtest_setup(item):
    for error in fetch_errors(item):
        pytest.fail(error, pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Adds the ends of the logs to a failure, because they vanish with their world."""
    report = yield
    for value in (getattr(item, "funcargs", None) or {}).values():
        if report.failed and isinstance(value, World):
            for log in sorted(value.dir.glob("*.log")):
                report.sections.append((log.name, "\n".join(log.read_text(errors="replace").splitlines()[-10:])))
    return report
