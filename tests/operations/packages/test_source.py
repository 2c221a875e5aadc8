"""Runs the cases of php_source.sh and source_routes.sh. PIE and install-php-extensions themselves are not checked."""

import os

import harness
import pytest
from harness import native

PHP_SOURCE = "tests/operations/packages/php_source.sh"


def change_machine(world, *case, **variables):
    # Each case covers /usr and looks for the only server, so it cannot share the namespaces of `isolated`.
    unshare = ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc"]
    (world.dir / "scratch").mkdir()
    process = world.spawn(
        *unshare, PHP_SOURCE, "--case", world.dir / "scratch", *case, env=os.environ | variables, cwd=harness.ROOT
    )
    assert process.wait() == 0, process.log()[-8000:]


@pytest.mark.parametrize("case", ["package_xml", "pie_options", "wrong_php", "wrong_rust"])
def test_php_files(world, case):
    native.run(PHP_SOURCE, "--plain-case", world.dir, case)


@pytest.mark.root
@pytest.mark.parametrize("case", ["missing_tools", "finished_build"])
def test_php_without_compiling(world, case):
    # phpize refuses a path with a space, which that of the checkout may have.
    change_machine(world, case, harness.BUILD, CFGSTORE_TEST_SOURCES=world.dir / "all/sources")


@pytest.mark.long
@pytest.mark.timeout(4 * 3600)
class TestCompiling:
    @pytest.mark.root
    @pytest.mark.parametrize("case", ["pecl", "configure"])
    def test_php(self, world, case):
        harness.fetch("scripts/setup.sh", "php-source")
        change_machine(world, case)

    @pytest.mark.root
    @pytest.mark.parametrize("version", ["8.2", "8.1", "8.4", "8.4-zts", "8.5", "8.6"])
    def test_phpize(self, world, version):
        change_machine(world, "phpize", harness.fetch("scripts/get-php.sh", version).stdout.strip())

    @pytest.mark.parametrize(
        "route", ["pip_clone", "pip_git", "cargo_git", pytest.param("debian13", marks=pytest.mark.root)]
    )
    def test_route(self, route):
        native.run("tests/operations/packages/source_routes.sh", route)
