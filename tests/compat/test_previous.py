"""Runs the last release's own tests, from git's history, against this build."""

import dataclasses
import itertools
import os
import re
import shlex
import shutil
import sys
import tomllib
from collections import Counter
from pathlib import Path

import pytest
from compat.workspace import RELEASES
from conformance import table
from harness import BUILD, ROOT, native, run, rust

COMMIT = list(RELEASES)[-1]
# The parts of the product that the tests take from the source instead of the build, and the scripts that package them.
PRODUCT = [
    *(path.relative_to(ROOT) for path in ROOT.glob("bindings/*/*") if path.name != "tests"),
    *(path.relative_to(ROOT) for path in ROOT.glob("docs/*") if path.is_dir()),
    "php-ext/tracing", "php-ext/cfgstore.stub.php", "Cargo.toml", "CHANGELOG.md", "scripts",
    "deploy", "core/os/src/data_dir/mod.rs",
]
# The release shares the unpacked frameworks with today's tests, and other lists would replace them.
PACKAGE_LISTS = "tests/features/applications/packages.txt", "tests/features/environments/packages.txt"
# The tests of cfgctl, each with the files that hold its expectations.
CFGCTL = {
    "tests/features/flags/test_cfgctl.py": [],
    "tests/features/discovery/test_cfgctl.py": [],
    "tests/features/environments/test_promote.py": ["tests/features/environments/cases.json"],
    "tests/features/values/test_every_tool.py": [],
    "tests/features/test_error_messages.py": ["tests/features/transcripts/*.txt"],
    "tests/features/test_other_programs.py": [],
}
SUITES = {
    "Phpt": ["php-ext/tests", "-k", "not valgrind"],
    "Python": ["bindings/python/tests"],
    "Conformance": ["tests/conformance"],
    "Terminal": ["tests/features/terminal"],
    "Cfgctl": list(CFGCTL),
    **{name: [f"bindings/php/tests/{name}"] for name in ("Package", "Laravel", "Symfony", "WordPress")},
}
# Of the others, CI runs at most what has changed since the release.
IN_EVERY_RUN = ("Package",)
# These compare the package with all names of the extension, which may have gained some.
SAME_VERSION_ONLY = [f"--ignore=bindings/php/tests/Package/{name}Test.php" for name in ("Interfaces", "Polyfill")]
LONG_SUITES = {
    "environments": ["--long", "tests/features/environments"],
    "containers": ["--long", "tests/operations/containers"],
    "join": ["--long", "tests/operations/join"],
    "composer": ["bindings/php/tests", *SAME_VERSION_ONLY],
}
if selected := shlex.split(os.environ.get("CFGSTORE_PREVIOUS_TESTS", "")):
    LONG_SUITES = {"selected": [*selected, *SAME_VERSION_ONLY]}
# The release's own pytest bounds each of its tests.
pytestmark = pytest.mark.timeout(0)


def as_in(source, path):
    """Returns today's path of a test as a release has it. Up to 0.5.0, the areas lie directly in `tests`."""
    if (source / "tests/features").exists():
        return path
    return re.sub(r"\btests/(features|operations)/", "tests/", path)


def unpack(world, package):
    """Returns the release's source, with today's product and with the expected differences in its tests.

    `package` chooses the Composer package: "current" or "released".
    """
    product = [path for path in PRODUCT if package == "current" or not Path(path).is_relative_to("bindings/php")]
    archive = run("git", "archive", COMMIT, cwd=ROOT, stdin=b"", check=False)
    assert archive.returncode == 0, f"{COMMIT} is not in git's history. In a shallow clone, run `git fetch --unshallow`"
    folder = world.dir / COMMIT
    folder.mkdir()
    run("tar", "-x", cwd=folder, stdin=archive.stdout)
    for path in product:
        shutil.rmtree(folder / path, ignore_errors=True)
    run("cp", "-a", "--parents", *product, folder, cwd=ROOT)
    for path in PACKAGE_LISTS:
        shutil.copy(ROOT / path, folder / as_in(folder, path))
    for difference in tomllib.loads((ROOT / "tests/compat/differences.toml").read_text()).get(COMMIT, []):
        if difference.get("package", package) != package:
            continue
        file = folder / difference["file"]
        assert difference["reason"] and file.read_text().count(difference["was"]) == 1, difference
        file.write_text(file.read_text().replace(difference["was"], difference["now"]))
    return folder


def run_pytest(source, *arguments):
    env = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    env.pop("UPDATE_TRANSCRIPTS", None)
    arguments = [as_in(source, argument) for argument in arguments]
    native.run("env", "-C", source, sys.executable, "-m", "pytest", "-q", *arguments, env=env)


@pytest.fixture
def source(world):
    return unpack(world, "current")


@pytest.mark.long
@pytest.mark.parametrize("suite", LONG_SUITES)
def test_with_the_released_package(world, suite):
    """An upgrade of a host leaves the Composer package in each application's vendor/ as it was."""
    run_pytest(unpack(world, "released"), "-n4", *LONG_SUITES[suite])


def test_conformance_cases_that_have_changed(source):
    """Today's table has the others. The first case always runs, and shows that the release's interpreters work."""

    def cases(root):
        for section in table.read(root / "tests/conformance/cases.txt").values():
            for case in section:
                yield dataclasses.replace(case, lines=[line.text for line in case.lines])

    today, (first, *others) = list(cases(ROOT)), cases(source)
    chosen = [first, *(case for case in others if case not in today)]
    run_pytest(source, "tests/conformance", "-k", " or ".join(re.sub(r"\W+", "_", case.name) for case in chosen))


def has_lost_a_line(source, pattern):
    """Returns whether today's files lack a line of the release's. A test that has only grown proves all that it did."""

    def lines(root, pattern):
        found = (line for file in root.glob(pattern) for line in file.read_text().splitlines())
        return Counter(line for line in found if not line.startswith(("from ", "import ")))

    released = lines(source, as_in(source, pattern))
    assert released, f"{COMMIT} has no {pattern}"
    return bool(released - lines(ROOT, pattern))


def test_cfgctl_tests_that_have_changed(source):
    """Today's tests cover the others. The first file always runs, and shows that the release's harness works."""
    first, *others = CFGCTL
    changed = [test for test in others if any(has_lost_a_line(source, file) for file in [test, *CFGCTL[test]])]
    run_pytest(source, first, *changed)


def test_c(world, source):
    """Each program has the release's header, like one that was not compiled again."""
    files = [*source.glob("ffi/tests/c/*.c*"), source / "examples/c/quickstart.c"]
    assert len(files) > 1
    # One program compares the library's version with the header's.
    header, version = source / "include/cfgstore.h", re.compile(r"(#define CFGSTORE_VERSION.*\n)+")
    header.write_text(version.sub(version.search((BUILD / "cfgstore.h").read_text())[0], header.read_text()))
    for file in files:
        program, library = world.dir / file.stem, [f"-L{BUILD}", "-lcfgstore", f"-Wl,-rpath,{BUILD}", "-lpthread"]
        run("cc" if file.suffix == ".c" else "c++", f"-I{source}/include", "-o", program, file, *library)
        run(program, f"embedded:{program}.data/store")
        if file.stem != "embedded":
            run(program, world.store().socket)
            run(program, world.store("--listen-client-urls", "http://127.0.0.1:0").url)


@pytest.mark.long
@pytest.mark.root
@pytest.mark.timeout(1800)
def test_cfgctl_in_rust(world, source):
    """Only the test program is compiled. It uses this build's libraries, whose paths checked-rustc.sh has recorded."""
    main, program, crate = "core/cli/tests/cli/main.rs", world.dir / "cli", source / "core/cli"
    assert ROOT / main in rust.programs(), f"{BUILD} lacks Rust's tests. Run this without CFGSTORE_BUILD_DIR"
    recorded = Path(rust.programs()[ROOT / main]["executable"]).parents[1] / "cfgctl-tests.args"
    pairs = itertools.pairwise(recorded.read_text().splitlines())
    libraries = [word for pair in pairs if pair[0] in ("--extern", "-L") for word in pair]
    env = os.environ | {"CARGO_BIN_EXE_cfgctl": str(BUILD / "cfgctl"), "CARGO_MANIFEST_DIR": str(crate)}
    native.run("rustc", "--edition=2024", "--test", "-Awarnings", "-o", program, source / main, *libraries, env=env)
    assert ": test" in run(program, "--list").stdout
    native.run("env", "-C", crate, program, "--test-threads=1")


def class_for(name, arguments):
    class Suite:
        pytestmark = [] if name in IN_EVERY_RUN else [pytest.mark.long]

        def test(self, source):
            run_pytest(source, *arguments)

    return Suite


# Each class can have its own worker.
globals().update({f"Test{name}": class_for(name, arguments) for name, arguments in SUITES.items()})
