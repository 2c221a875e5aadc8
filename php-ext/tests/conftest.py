"""Collects FILE.phpt::plain and FILE.phpt::valgrind. PHP_CONFIG names the PHP for which the extension was built."""

import functools
import os
import re

import harness
import pytest
from harness import native
from harness.selection import PHP_LACKS

# These tests are about the lifetime of values and objects.
QUICK_IN_VALGRIND = "hazards_immutable hazards_refcounted watch_lifetime".split()
# These start many processes, which takes minutes under valgrind, so only `make soak` runs them there.
NOT_IN_VALGRIND = "agent amp autostart endpoints env_errors expiring frankenphp mirror_full rights signals".split()
# Functions that a supported PHP may lack, and the text that shows their use in a test.
OPTIONAL = {
    "pcntl_fork": "pcntl_|SIG[A-Z]{3}", "apcu_store": "apcu_", "sodium_bin2base64": "_by_hand",
    "opcache_get_status": "opcache", "session_id": "session_", "memory_reset_peak_usage": "memory_reset_peak_usage",
}


@functools.cache
def functions():
    # The tests read no php.ini, and load these two themselves.
    php = "php", "-n", "-dextension=apcu", "-dzend_extension=opcache"
    return harness.run(*php, "-r", "echo ' ', implode(' ', get_defined_functions()['internal']);").stdout.split()


def run(file, *options):
    for function, use in OPTIONAL.items():
        if function not in functions() and re.search(use, file.read_text(errors="replace")):
            (pytest.fail if "CFGSTORE_TEST_COMPLETE_PHP" in os.environ else pytest.skip)(f"{PHP_LACKS} {function}()")
    env = harness.environment(CFGSTORE_BUILD_DIR=str(harness.BUILD))
    native.run("php-ext/run-tests.sh", *options, f"tests/{file.name}", env=env)


class Phpt(native.File):
    def collect(self):
        name, file = self.path.stem, self.path
        yield self.test("plain", run, file, root=name == "mirror_full")
        if name not in NOT_IN_VALGRIND:
            yield self.test("valgrind", run, file, "--valgrind", long=name not in QUICK_IN_VALGRIND)


def pytest_collect_file(file_path, parent):
    return Phpt.from_parent(parent, path=file_path) if file_path.suffix == ".phpt" else None
