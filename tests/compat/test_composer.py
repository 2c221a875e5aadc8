"""An upgrade of a host leaves each application's vendor/ as it was, so the last release's package must keep working."""

import os
import sys

import pytest

from compat import release
from compat.observe import NEEDS
from harness import ROOT, native, run

# The release's own tests of the parts that call the extension. Those of the fake have nothing to do with this build.
TESTS = [
    *(f"Package/{name}Test.php" for name in ("Connection", "Flags", "OwnedLock", "SimpleCache")),
    *(f"Laravel/{name}Test.php" for name in ("Config", "Hosts")),
    *(f"Symfony/{name}Test.php" for name in ("Hosts", "Unit")),
]
# The changelog announces these breaks. Without a keyring, a listing now throws, and with it the whole section.
ANNOUNCED = {"Laravel/ConfigTest.php": "testWithoutAKeyringASealedDocumentGivesNoValueOfTheFile"}
HARNESS = "tests/harness", "tests/needs-root.txt", "tests/repetitions.txt", "tests/suites.txt"
pytestmark = NEEDS


@pytest.mark.timeout(0)  # The release's own pytest bounds each of its tests.
def test_the_released_package_works_with_this_build(world):
    source = release.unpack(world.dir / "release", "bindings/php", "examples", "pytest.ini", "scripts", *HARNESS)
    # The release shares the unpacked frameworks with today's tests, and other lists of packages would replace them.
    lists = [path.relative_to(ROOT) for path in ROOT.glob("bindings/php/tests/*/packages.txt")]
    run("cp", "-a", "--parents", "scripts/fetch", *lists, source, cwd=ROOT)
    for name, method in ANNOUNCED.items():
        file = source / "bindings/php/tests" / name
        assert method in file.read_text(), f"the last release has no {method}; remove it from ANNOUNCED"
        file.write_text(file.read_text().replace(method, "leftOut"))
    env = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    tests = [f"bindings/php/tests/{test}" for test in TESTS]
    native.run("env", "-C", source, sys.executable, "-m", "pytest", "-q", *tests, env=env)
