"""Runs the unmodified test suites of other projects.

Each function yields (outcome, test). An empty list of tests selects all of them.
"""
import contextlib
import os
import re
import signal
from xml.etree import ElementTree

from foreign.zookeeper.ensemble import FETCHED, HERE, class_path, java, server_env
from harness import run

LIMIT_SECS = 900


def execute(world, command, env):
    """Returns the status and the output."""
    process = world.spawn(*command, env=env | {"TMPDIR": world.dir, "PYTHONDONTWRITEBYTECODE": ""})
    try:
        return process.wait(LIMIT_SECS), process.log()
    finally:
        print(process.log())
        # A failed test may leave its servers on the ports of the next one.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


def kazoo(world, module, tests):
    path = FETCHED / f"kazoo/kazoo/tests/{module}.py"
    selection = [f"{path}::{test.replace('.', '::')}" for test in tests] or [path]
    # Without -c, pytest would find this project's pytest.ini above the module.
    options = "-c/dev/null", f"--rootdir={FETCHED}", f"--confcutdir={FETCHED}", "-pno:cacheprovider", "--timeout=180"
    status, _ = execute(
        world, ["/usr/bin/python3", "-m", "pytest", *options, "--junitxml=out.xml", *selection],
        server_env() | {
            "PATH": f"{HERE / 'bin'}:{os.environ['PATH']}", "PYTHONPATH": FETCHED / "kazoo", "CI": "",
            "ZOOKEEPER_VERSION": "3.9.3", "ZOOKEEPER_CLASSPATH": "unused",
        },
    )
    assert status in (0, 1), f"pytest did not run all tests (status {status})"
    for case in ElementTree.parse(world.dir / "out.xml").iter("testcase"):
        tags = {child.tag for child in case}
        outcome = "failed" if tags & {"failure", "error"} else "skipped" if "skipped" in tags else "passed"
        yield outcome, f"{case.get('classname')}.{case.get('name')}".partition(f"{module}.")[2]


def go_zookeeper(world, _package, tests):
    program = FETCHED / "go-zookeeper/zk.test"
    environment = server_env(profile="zookeeper-3.6") | {"ZOOKEEPER_BIN_PATH": HERE / "bin", "ZK_VERSION": "3.6.4"}
    # Each test has its own process, because a panic would end the others.
    for test in tests or run(program, "-test.list=^Test").stdout.split():
        command = [program, "-test.v", "-test.timeout=5m", f"-test.run=^{test}$"]
        status, output = execute(world, command, environment)
        yield "failed" if status else "passed" if re.search("^--- PASS", output, re.MULTILINE) else "skipped", test


def junit(world, test_class, tests):
    status, output = execute(world, java(
        f"{FETCHED}/adapters:{class_path('zookeeper', 'junit')}", "-ea", f"-Dserver.command={HERE / 'server.py'}",
        "-Djunit.jupiter.execution.timeout.default=5m", f"-Djava.io.tmpdir={world.dir}",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
        # ZooKeeper's build sets these two properties for its tests.
        f"-Dbuild.test.dir={world.dir}",
        "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
        "external.Runner", test_class, *tests,
    ), server_env())
    assert status == 0, f"JUnit did not run all tests (status {status})"
    yield from re.findall(r"^RESULT (\w+) (\S+)$", output, re.MULTILINE)
