"""Runs the tests with the marker `isolated` in new namespaces, where they can mount and use fixed ports.

A process cannot move itself into a new namespace of process ids. So a second pytest runs the tests of one class or
module there, and this one repeats its reports. The kernel ends whatever they leave running.
"""

import json
import os
import subprocess
import sys
import tempfile

import pytest

REPORTS = os.environ.pop("CFGSTORE_TEST_REPORTS", None)
# The shell stays as process 1, which collects the orphans.
SET_UP = 'mount -t tmpfs tmpfs /dev/shm && "$@"; exit $?'
pending = {}


class Recorder:
    def __init__(self, config):
        # A test may mount something over the file.
        self.config, self.file = config, open(REPORTS, "w", buffering=1)

    def pytest_runtest_logreport(self, report):
        data = self.config.hook.pytest_report_to_serializable(config=self.config, report=report)
        print(json.dumps(data, default=str), file=self.file)

    def pytest_unconfigure(self):
        self.file.close()


def pytest_configure(config):
    if REPORTS:
        config.pluginmanager.register(Recorder(config))


def run_with_siblings(item, network=False):
    config = item.config
    tests = [test for test in item.session.items if test.parent is item.parent and test.get_closest_marker("isolated")]
    command = ["setpriv", "--pdeathsig=KILL", "unshare", "--uts", "--pid", "--kill-child", "--mount-proc"]
    command += ["bash", "-c", SET_UP] if network else ["--net", "bash", "-c", f"ip link set lo up && {SET_UP}"]
    command += ["-", sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *(test.nodeid for test in tests)]
    command += ["--long"] if config.getoption("long") else []
    with tempfile.NamedTemporaryFile("r") as file:
        done = subprocess.run(
            command, cwd=config.rootpath, env=os.environ | {"CFGSTORE_TEST_REPORTS": file.name},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
        )
        reports = [config.hook.pytest_report_from_serializable(config=config, data=json.loads(line)) for line in file]
    for test in tests:
        own = pending[test.nodeid] = [report for report in reports if report.nodeid == test.nodeid]
        for report in own:
            # JSON has no tuples.
            report.longrepr = tuple(report.longrepr) if report.skipped else report.longrepr
        if not own or own[-1].when != "teardown":
            text = f"pytest ended early in the namespaces, with the status {done.returncode}:\n{done.stdout}"
            own.append(pytest.TestReport(test.nodeid, test.location, {}, "failed", text, "teardown"))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item, nextitem):
    marker = item.get_closest_marker("isolated")
    if not marker or REPORTS or os.geteuid() != 0:
        return None
    # The second pytest bounds each test by itself.
    item.ihook.pytest_timeout_cancel_timer(item=item)
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    if item.nodeid not in pending:
        run_with_siblings(item, **marker.kwargs)
    for report in pending.pop(item.nodeid):
        item.ihook.pytest_runtest_logreport(report=report)
    # The previous test has left the fixtures that it shares with this one.
    item.session._setupstate.teardown_exact(nextitem)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True
