"""Generates the Laravel applications of bench_laravel.py from bench_site/ and Debian's libraries."""

import base64
import json
import os
import re
import shutil
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import harness

APP_NAME = "Shop"
SECRETS = {
    "APP_KEY": "base64:" + base64.b64encode(bytes(range(32))).decode(),
    **dict.fromkeys(["AWS_SECRET_ACCESS_KEY", "MAIL_PASSWORD", "REDIS_PASSWORD"], "correct-horse"),
}
# A new project has its own copy of these files of the framework.
PUBLISHED_CONFIG = "app auth cache database filesystems logging mail queue services session".split()
STOCK_VARIABLES = 43
CALLS_PER_FILE = 5
CALLS_PER_PACKAGE = 8
# Like the welcome page, this page is mostly 80 KB of styles.
PAGE = "<title>{{ config('app.name') }}</title><style>" + "p { margin: 0 1em }\n" * 4000 + "</style>"
SESSIONS = "CREATE TABLE sessions (id TEXT PRIMARY KEY, user_id, ip_address, user_agent, payload, last_activity)"
PROVIDER = """<?php
class %s extends Illuminate\\Support\\ServiceProvider {
    public function register(): void { $this->mergeConfigFrom(__DIR__ . '/config.php', '%s'); }
}
"""


def write(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def config_file(section: str, calls: int) -> str:
    entries = (f"'option_{number}' => env('{section.upper()}_OPTION_{number}', 'none')" for number in range(calls))
    return f"<?php return [{', '.join(entries)}];"


def write_manifest(folder: Path, autoload: dict[str, list[str]], providers: list[str]) -> None:
    name = f"{folder.parent.name}/{folder.name}"
    manifest = {"name": name, "autoload": autoload, "extra": {"laravel": {"providers": providers}}}
    write(folder / "composer.json", json.dumps(manifest))


def package_framework(debian: Path, folder: Path) -> None:
    """Makes one Composer package of Laravel and its dependencies, without Debian's chain of autoloaders."""
    libraries = debian / "usr/share/php"
    shutil.copytree(libraries, folder / "src", ignore=shutil.ignore_patterns("autoload*.php"))
    # Laravel looks for its default configuration beside src/, and Debian has moved it.
    for name in "config", "config-stubs":
        (folder / "src/Illuminate" / name).rename(folder / name)
    functions = set()
    for autoloader in libraries.rglob("autoload*.php"):
        for name in re.findall(r"^require_once __DIR__ ?\. ?'/(?!.*autoload)(.+)';", autoloader.read_text(), re.M):
            functions.add(f"src/{autoloader.parent.relative_to(libraries)}/{name}")
    providers = [r"Carbon\Laravel\ServiceProvider", r"Termwind\Laravel\TermwindServiceProvider"]
    write_manifest(folder, {"classmap": ["src"], "files": sorted(functions)}, providers)


def dump_autoloader(root: Path) -> None:
    """Leaves what `composer install -o` leaves for the packages in vendor/, without a registry."""
    manifests = sorted(root.glob("vendor/*/*/composer.json"))
    packages = [json.loads(file.read_text()) | {"version": "1.0.0"} for file in manifests]
    write(root / "vendor/composer/installed.json", json.dumps({"packages": packages}))
    required = {package["name"]: "*" for package in packages}
    write(root / "composer.json", json.dumps({"require": required, "autoload": {"psr-4": {"App\\": "app/"}}}))
    env = harness.environment(COMPOSER_HOME=str(root.parent / "composer"), COMPOSER_DISABLE_NETWORK="1")
    harness.run("composer", "dump-autoload", "--optimize", "--no-dev", "--no-interaction", cwd=root, env=env)


def create_database(root: Path) -> None:
    with closing(sqlite3.connect(root / "database/database.sqlite")) as database:
        database.execute(SESSIONS)


@dataclass(frozen=True)
class Application:
    """A new project with additions."""

    name: str
    more_files: int = 0
    more_variables: int = 0
    packages: int = 0

    def variables(self, framework: Path) -> dict[str, str]:
        variables = {"APP_NAME": APP_NAME, "APP_ENV": "production", **SECRETS}
        # Most lines of a new project's .env repeat a default.
        config = "".join((framework / f"config/{name}.php").read_text() for name in PUBLISHED_CONFIG)
        for name, default in re.findall(r"env\('(?!DB_)(\w+)', '([\w.:/-]+)'\)", config):
            if len(variables) < STOCK_VARIABLES:
                variables.setdefault(name, default)
        assert len(variables) == STOCK_VARIABLES, f"Laravel's configuration gives only {len(variables)} variables"
        for number in range(self.more_variables):
            option, file = divmod(number, self.more_files)
            variables[f"PART{file}_OPTION_{option}"] = f"value-{number}"
        return variables

    def install(self, root: Path, framework: Path, has_package: bool) -> None:
        """Does the work of `git clone` and `composer install`. `has_package` adds cfgstore's Composer package."""
        shutil.copytree(Path(__file__).parent / "bench_site", root)
        shutil.copytree(framework, root / "vendor/laravel/framework", copy_function=os.link)
        for path in "app", "bootstrap/cache", "config", "database", "storage/framework/views", "storage/logs":
            (root / path).mkdir(parents=True)
        write(root / "resources/views/home.blade.php", PAGE)
        for name in PUBLISHED_CONFIG:
            stub = framework / f"config-stubs/{name}.php"
            shutil.copy(stub if stub.exists() else framework / f"config/{name}.php", root / "config")
        for number in range(self.more_files):
            write(root / f"config/part{number}.php", config_file(f"part{number}", CALLS_PER_FILE))
        for number in range(self.packages):
            folder = root / f"vendor/shop/addon{number}"
            provider = f"Addon{number}Provider"
            write(folder / "config.php", config_file(folder.name, CALLS_PER_PACKAGE))
            write(folder / "Provider.php", PROVIDER % (provider, folder.name))
            write_manifest(folder, {"classmap": ["Provider.php"]}, [provider])
        if has_package:
            tests = shutil.ignore_patterns("tests")
            shutil.copytree(harness.ROOT / "bindings/php", root / "vendor/cfgstore/cfgstore", ignore=tests)
        dump_autoloader(root)


APPLICATIONS = [Application("stock"), Application("large", more_files=30, more_variables=77, packages=15)]
