"""Collects each file of PHPUnit as FILE::all[SUITE], and on request one method as FILE::METHOD[SUITE].

SUITE is the suite of Debian whose version of the framework is tested. All but one version of each need --long.
"""

import functools
import os
import tempfile
from pathlib import Path

import harness
from harness import BUILD, FOREIGN, ROOT, native

HERE = Path(__file__).parent
SUITES = ["bookworm", "trixie", "forky"]
QUICK_SUITES = {"Laravel": "trixie", "Symfony": "forky", "WordPress": "trixie"}
# The other suites' Messenger does not deduplicate.
ONLY_IN = {"DeduplicationTest": ["forky"]}
PHP_VERSIONS = {("Laravel", "forky"): "8.4"}
EXTENSIONS = """ctype dom fileinfo iconv intl mbstring mysqlnd mysqli pdo pdo_sqlite phar posix simplexml sqlite3
    tokenizer xml xmlwriter""".split()
SETTINGS = "error_reporting=E_ALL display_errors=stderr log_errors=0 html_errors=0 memory_limit=512M".split()


def php_and_extension(version):
    if not version:
        return harness.run(ROOT / "scripts/find-program.sh", "php").stdout.strip(), BUILD / "cfgstore.so"
    config = harness.fetch("scripts/get-php.sh", version).stdout.strip()
    php = harness.run(config, "--php-binary").stdout.strip()
    if (extension := BUILD / f"php-{version}/cfgstore.so").exists():
        return php, extension
    target = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
    extension = target / f"php-versions/{version}/build/cfgstore.so"
    # With -C, an unchanged file stays in place for the tests that are using it.
    build = 'cargo build --locked -p cfgstore-php && install -CD "$0/debug/libcfgstore_php.so" "$1"'
    harness.fetch("env", f"PHP_CONFIG={config}", f"PHP={php}", "sh", "-c", build, target, extension)
    return php, extension


@functools.cache
def compiled_code(_php):
    """Returns a folder for opcache that all files of tests share. It is removed when pytest ends."""
    return tempfile.TemporaryDirectory(prefix="cfgstore-opcache-")


def cache_compiled_code(ini, scratch, php):
    """Keeps each command and each php-fpm from compiling the framework again."""
    def write(sapi, *lines):
        # The optimiser would put one process's settings and extensions into the code of all.
        cache = [f"file_cache={compiled_code(php).name}", "optimization_level=0", "file_cache_consistency_checks=0"]
        (ini / f"php-{sapi}.ini").write_text("\n".join([*SETTINGS, *lines, *(f"opcache.{line}" for line in cache)]))

    # The tests' own files change too fast for the cache of a command.
    (ini / "uncached").write_text(f"{scratch}/\n")
    write("cli", "zend_extension=opcache", "opcache.enable_cli=1", "opcache.file_cache_only=1",
          f"opcache.blacklist_filename={ini}/uncached")
    # A long run has php-fpm's defaults, which include the optimiser.
    if not harness.LONG:
        write("fpm-fcgi")


def run(file, method, part, suite=""):
    framework = suite and harness.fetch("scripts/fetch/get-framework.sh", part.lower(), suite).stdout.strip()
    php, extension = php_and_extension(PHP_VERSIONS.get((part, suite)))
    with harness.World() as world:
        world.dir.chmod(0o755)
        # Settings come from these files and not from the machine's, also in the processes that a framework starts.
        ini, results = world.dir / "ini", world.dir / "results.xml"
        for folder, lines in {
            ini: SETTINGS,
            ini / "php": [f"extension={name}" for name in EXTENSIONS],
            ini / "ours": [f"extension={extension}", f"cfgstore.cfgstored={BUILD}/cfgstored", "cfgstore.timeout=30"],
        }.items():
            folder.mkdir()
            (folder / "php.ini").write_text("\n".join(lines))
        if framework:
            cache_compiled_code(ini, world.dir.resolve(), php)
        env = harness.environment(
            PHPRC=ini, PHP_INI_SCAN_DIR=f"{ini}/php:{ini}/ours", CFGSTORE_PHP=php, CFGSTORE_SO=extension,
            CFGSTORE_BUILD_DIR=BUILD, CFGSTORE_FOREIGN_DIR=FOREIGN, CFGSTORE_FRAMEWORK=framework,
            CFGSTORE_TEST_DIR=world.dir, CFGSTORE_DATA_DIR=world.dir / "store",
            # Otherwise each command asks stty for the terminal's size, and Composer asks four programs for a version.
            COLUMNS="80", LINES="50", COMPOSER_ROOT_VERSION="1.0.0",
        )
        options = ["--no-configuration", "--do-not-cache-result", "--bootstrap", HERE / "Support/bootstrap.php"]
        options += [f"--fail-on-{kind}" for kind in ("warning", "risky", "skipped", "incomplete")]
        options += [] if method == "all" else ["--filter", rf"/::{method}\b/"]
        native.run(php, "/usr/bin/phpunit", *options, "--log-junit", results, file, env=env)
        assert results.read_text(), "PHPUnit ended early"
        assert "<testcase " in results.read_text(), f"{file.name} has no test {method}"


class PhpUnit(native.File):
    def collect(self):
        part = self.path.relative_to(HERE).parts[0]
        for name in self.wanted():
            if part not in QUICK_SUITES:
                yield self.test(name, run, self.path, name, part)
                continue
            for suite in ONLY_IN.get(self.path.stem, SUITES):
                yield self.test(f"{name}[{suite}]", run, self.path, name, part, suite, long=suite != QUICK_SUITES[part])


def pytest_collect_file(file_path, parent):
    return PhpUnit.from_parent(parent, path=file_path) if file_path.name.endswith("Test.php") else None
