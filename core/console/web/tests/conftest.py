"""Collects the browser tests as one test, harness/run.mjs, because they share the browser and the stores.

The command line may instead name FILE.test.ts or "FILE.test.ts::the start of a name". A `slow` test needs --long.
"""

import harness
import pytest
from harness import native


def run(*filters):
    native.run("scripts/build-console.sh", "--with-tools")
    native.run("node", "core/console/web/tests/harness/run.mjs", *["--all"] * harness.LONG, *filters)


class Browser(native.File):
    def collect(self):
        file = "" if self.path.name == "run.mjs" else self.path.name.replace(".test.ts", ": ")
        tests = [self.test(name, run, file if name == "all" else file + name) for name in self.wanted()]
        # On a slow machine, the whole suite outlasts the bound of one test. Each of its waits has a bound of its own.
        for test in tests if harness.LONG else []:
            test.add_marker(pytest.mark.timeout(0))
        return tests


def pytest_collect_file(file_path, parent):
    is_named = file_path.name.endswith(".test.ts") and parent.session.isinitpath(file_path)
    return Browser.from_parent(parent, path=file_path) if is_named or file_path.name == "run.mjs" else None
