"""Collects FILE.phpt::plain and FILE.phpt::valgrind. PHP_CONFIG names the PHP for which the extension was built."""

import harness
from harness import native

# These tests are about the lifetime of values and objects.
QUICK_IN_VALGRIND = """hazards_immutable hazards_refcounted json_immutable layers memory_limit path read reentrant
    requests watch_lifetime""".split()
# These start many processes, which takes minutes under valgrind, so only `make soak` runs them there.
NOT_IN_VALGRIND = "agent amp autostart endpoints expiring frankenphp mirror_full rights signals".split()


def run(*arguments):
    native.run("php-ext/run-tests.sh", *arguments, env=harness.environment(CFGSTORE_BUILD_DIR=str(harness.BUILD)))


class Phpt(native.File):
    def collect(self):
        name, file = self.path.stem, f"tests/{self.path.name}"
        yield self.test("plain", run, file, root=name == "mirror_full")
        if name not in NOT_IN_VALGRIND:
            yield self.test("valgrind", run, "--valgrind", file, long=name not in QUICK_IN_VALGRIND)


def pytest_collect_file(file_path, parent):
    return Phpt.from_parent(parent, path=file_path) if file_path.suffix == ".phpt" else None
