"""Runs the unmodified test suites of other projects. An empty list of tests selects all of them."""
import os
import re
import subprocess
import sys
from xml.etree import ElementTree

from harness import report
from paths import FETCHED, HERE, class_path, java

ADAPTERS = FETCHED / "junit/adapters"


def kazoo(module, tests):
    path = FETCHED / f"kazoo/kazoo/tests/{module}.py"
    selection = [f"{path}::{test.replace('.', '::')}" for test in tests] or [path]
    status = subprocess.call(
        [sys.executable, "-m", "pytest", "-pno:cacheprovider", "--timeout=180", "--junitxml=out.xml", *selection],
        env=os.environ | {
            "PATH": f"{HERE / 'bin'}:{os.environ['PATH']}", "PYTHONPATH": FETCHED / "kazoo", "CI": "",
            "ZOOKEEPER_VERSION": "3.9.3", "ZOOKEEPER_CLASSPATH": "unused",
        },
    )
    assert status in (0, 1), f"pytest did not run all tests (status {status})"
    for case in ElementTree.parse("out.xml").iter("testcase"):
        tags = {child.tag for child in case}
        outcome = "failed" if tags & {"failure", "error"} else "skipped" if "skipped" in tags else "passed"
        report(f"{case.get('classname')}.{case.get('name')}".partition(f"{module}.")[2], outcome)


def go_zookeeper(tests):
    program = FETCHED / "go-zookeeper/zk.test"
    environment = os.environ | {"ZOOKEEPER_BIN_PATH": HERE / "bin", "ZK_VERSION": "3.6.4"}
    # Each test has its own process, because a panic would end the others.
    for test in tests or subprocess.check_output([program, "-test.list=^Test"], text=True).split():
        command = [program, "-test.v", "-test.timeout=5m", f"-test.run=^{test}$"]
        done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, errors="replace")
        print(done.stdout)
        passed = re.search("^--- PASS", done.stdout, re.MULTILINE)
        report(test, "failed" if done.returncode else "passed" if passed else "skipped")


def compile_adapters():
    sources = (HERE / "junit").glob("*.java")
    subprocess.check_call(["javac", "-proc:none", "-d", ADAPTERS, "-cp", class_path("zookeeper", "junit"), *sources])


def junit(test_class, tests):
    subprocess.check_call(java(
        f"{ADAPTERS}:{class_path('zookeeper', 'junit')}", "-ea", f"-Dserver.command={HERE / 'server.py'}",
        "-Djunit.jupiter.execution.timeout.default=5m",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
        # ZooKeeper's build sets these two properties for its tests.
        f"-Dbuild.test.dir={os.getcwd()}",
        "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
        "external.Runner", test_class, *tests,
    ))
