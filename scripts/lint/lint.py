#!/usr/bin/env python3
"""Runs the linter of each language on the files that are not in older-files.txt, and the type checker on their source.

usage: lint.py [ROOT]

ROOT is a git work tree (default: this one). Rust has clippy and rustfmt instead.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
TOOLS = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")).resolve() / "lint"
TEST = re.compile(r"(^|/)(tests?/|test[-_][^/]*$)|\.(test|spec)\.[^/]+$")
SCRIPT_SUFFIXES = {"bash": ".sh", "sh": ".sh", "python3": ".py", "php": ".php", "node": ".js"}
# The Debian suite of each framework, and the folder with its declarations.
FRAMEWORKS = {
    "laravel": ("trixie", "usr/share/php"),
    "symfony": ("forky", "usr/share/php"),
    "wordpress": ("trixie", "usr/share/wordpress"),
}


@dataclass
class Check:
    name: str
    command: list[str | Path]
    directory: Path = Path()
    input: str = ""


def installed(manifest: str, *commands: list[str | Path]) -> Path:
    """Returns the directory with the tools that `manifest` pins, after running `commands` in it if that has changed."""
    directory = TOOLS / Path(manifest).stem
    wanted, done = (HERE / manifest).read_text(), directory / "made-from"
    if not done.exists() or done.read_text() != wanted:
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        shutil.copy(HERE / manifest, directory)
        for command in commands:
            subprocess.run(command, cwd=directory, check=True)
        done.write_text(wanted)
    return directory


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).strip()


def nearest(name: str, file: Path) -> Path | None:
    """Returns the closest directory above `file` that has the project file `name`."""
    return next((parent for parent in file.parents if (parent / name).exists()), None)


def source(files: list[Path]) -> list[Path]:
    return [file for file in files if not TEST.search(str(file))]


def python(files: list[Path]) -> Iterator[Check]:
    pip: list[str | Path] = ["bin/pip", "install", "-q", "--no-compile", "--disable-pip-version-check"]
    pip += ["-r", "requirements.txt"]
    tools = installed("requirements.txt", [sys.executable, "-m", "venv", "."], pip) / "bin"
    yield Check("ruff", [tools / "ruff", "check", "--no-cache", "--config", HERE / "ruff.toml", *files])
    # Scripts of different directories may have the same name, which one run of mypy refuses.
    mypy: list[str | Path] = [tools / "mypy", "--strict", "--follow-imports=silent", "--cache-dir", TOOLS / "mypy"]
    mypy.append("--follow-untyped-imports")
    # A stub stands for its module.
    typed = [file for file in source(files) if file.suffix == ".pyi" or not file.with_suffix(".pyi").exists()]
    for directory in sorted({file.parent for file in typed}):
        yield Check(f"mypy {directory}", [*mypy, *(file for file in typed if file.parent == directory)])


def shell(files: list[Path]) -> Iterator[Check]:
    yield Check("shellcheck", ["shellcheck", "--external-sources", "--source-path=SCRIPTDIR", *files])


def php(files: list[Path]) -> Iterator[Check]:
    # PSR-1 forbids a file to declare functions and also to run code, as every script does.
    phpcs: list[str | Path] = ["phpcs", "-q", "-s", "--standard=PSR12", "--exclude=PSR1.Files.SideEffects"]
    if plain := [file for file in files if file.suffix != ".phpt"]:
        yield Check("phpcs", [*phpcs, *plain])
    for test in (file for file in files if file.suffix == ".phpt"):
        code = re.search(r"^--FILE--\n(.*?)(^--[A-Z_]+--$|\Z)", test.read_text(), re.MULTILINE | re.DOTALL)
        yield Check(f"phpcs {test}", [*phpcs, "-"], input=code[1] if code else "")


def php_types(files: list[Path]) -> Iterator[Check]:
    mago = output(REPOSITORY / "scripts/fetch/mago.sh")
    older = (HERE / "untyped-php.txt").read_text().splitlines()
    # The polyfill is generated from the extension's stub, which is older.
    typed = [str(file) for file in source(files) if str(file) not in older and "polyfill" not in file.parts]
    # The frameworks bring different versions of the same libraries, so each has its own run.
    frameworks = {file: next((name for name in FRAMEWORKS if name in file.lower()), "") for file in typed}
    for framework in sorted(set(frameworks.values())):
        includes = [f"{REPOSITORY}/bindings/php/{name}" for name in ("src", "polyfill", "stubs")]
        if framework:
            suite, folder = FRAMEWORKS[framework]
            includes.append(f"{output(REPOSITORY / 'scripts/fetch/get-framework.sh', framework, suite)}/{folder}")
            # The scripts of `env setup` for both frameworks use this one.
            includes.append(f"{REPOSITORY}/core/site/src/setup/change.php")
        else:
            includes += ["/usr/share/php/Psr", f"{REPOSITORY}/php-ext/bench/targets.inc"]
        if framework == "symfony":
            # `env setup` uses this component, which the bundle's tests do without.
            includes.append("/usr/share/php/Symfony/Component/Dotenv")
        paths = [file for file in typed if frameworks[file] == framework]
        settings = {
            "php-version": "8.2",
            "source": {"paths": paths, "includes": includes, "extensions": ["php", "inc"]},
            "analyzer": {"check-missing-type-hints": True, "minimum-fail-level": "Warning"},
        }
        with tempfile.NamedTemporaryFile("w", suffix=".json") as config:
            Path(config.name).write_text(json.dumps(settings))
            yield Check(f"mago {framework}".strip(), [mago, "--config", config.name, "analyze"])


def c(files: list[Path]) -> Iterator[Check]:
    yield Check("cppcheck", ["cppcheck", "--quiet", "--enable=warning,portability", "--error-exitcode=1", *files])


def go(files: list[Path]) -> Iterator[Check]:
    for package in sorted({file.parent for file in files}):
        yield Check(f"go vet {package}", [REPOSITORY / "scripts/fetch/go.sh", "vet", "."], package)


def typescript(files: list[Path]) -> Iterator[Check]:
    tools = installed("package.json", ["npm", "install", "--silent", "--no-audit", "--no-fund"]) / "node_modules/.bin"
    yield Check("biome", [tools / "biome", "lint", "--error-on-warnings", *files])
    tsc: list[str | Path] = [tools / "tsc", "--noEmit", "--strict"]
    projects = {file: nearest("tsconfig.json", file) for file in source(files) if file.suffix in (".ts", ".tsx")}
    for project in sorted({project for project in projects.values() if project}):
        if project.resolve() == REPOSITORY / "core/console/web":
            yield Check("the console's build", [REPOSITORY / "scripts/build-console.sh", "--with-tools"])
        yield Check(f"tsc {project}", [*tsc, "--project", project])
    if loose := [file for file, project in projects.items() if not project]:
        yield Check("tsc", [*tsc, *loose])


LANGUAGES = {
    python: (".py", ".pyi"),
    shell: (".sh",),
    php: (".php", ".phpt", ".inc"),
    php_types: (".php", ".inc"),
    c: (".c",),
    go: (".go",),
    typescript: (".ts", ".tsx", ".js", ".jsx", ".mjs"),
}


def suffix(file: Path) -> str:
    """Returns the file's suffix. A script without one has that of its interpreter."""
    if file.suffix:
        return file.suffix
    with file.open(errors="replace") as text:
        interpreter = re.match(r"#!\S*/(?:env )?(\w+)", text.readline(200))
    return SCRIPT_SUFFIXES.get(interpreter[1], "") if interpreter else ""


def new_files() -> list[Path]:
    older = set((HERE / "older-files.txt").read_text().splitlines())
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], text=True)
    return [Path(name) for name in listed.split("\0") if name not in older and Path(name).is_file()]


def passes(check: Check) -> bool:
    result = subprocess.run(check.command, cwd=check.directory, input=check.input, text=True, capture_output=True)
    if result.returncode != 0:
        print(f"FAIL {check.name}\n{result.stdout}{result.stderr}", flush=True)
    return result.returncode == 0


def main() -> int:
    os.chdir(sys.argv[1] if len(sys.argv) > 1 else REPOSITORY)
    files = new_files()
    results: list[bool] = []
    for checks, suffixes in LANGUAGES.items():
        if chosen := [file for file in files if suffix(file) in suffixes]:
            results += map(passes, checks(chosen))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
