#!/usr/bin/env python3
"""Measures warm requests of a linked Laravel beside config:cache without cfgstore, in instructions and CPU time.

The build directory needs an optimised php-8.4/cfgstore.so, which `make bench-links` builds.
"""

import argparse
import json
import os
import random
import re
import shutil
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import harness
from features.environments import bench_applications as applications
from harness import fpm

# This suite has Debian's newest Laravel, which needs this PHP. The Makefile names the version too.
SUITE = "forky"
PHP_VERSION = "8.4"
EXTENSION = harness.BUILD / f"php-{PHP_VERSION}/cfgstore.so"
SETTINGS = [
    *(f"extension={name}" for name in "ctype dom fileinfo iconv mbstring pdo pdo_sqlite tokenizer".split()),
    "zend_extension=opcache", "opcache.file_update_protection=0", "opcache.validate_timestamps=0",
    "register_argc_argv=0", "variables_order=GPCS", "zend.assertions=-1",
]
ROUTES = {"JSON": "/api/name", "page": "/"}
WARM_UP_REQUESTS = 3
COUNTED_REQUESTS = 5
TIMED_ROUNDS = 200


@dataclass(frozen=True)
class Row:
    name: str
    # The words after the environment's name in the file of links, or None for a site without a link.
    link_options: str | None
    # Whether Laravel must report a cached configuration. The measurement waits for that.
    is_cached: bool
    has_package: bool = False
    # Otherwise, a linked site's .env has everything but the secrets.
    has_short_dotenv: bool = False
    # The number of sites that its worker serves, each with its own link, environment and cache.
    sites: int = 1

    @property
    def is_linked(self) -> bool:
        return self.link_options is not None


BASELINE = Row("config:cache, without cfgstore", None, is_cached=True)
ROWS = [
    Row("linked", "", is_cached=False),
    Row("linked, no variables in .env", "", is_cached=False, has_short_dotenv=True),
    Row("cache-config", "cache-config", is_cached=True),
    Row("cache-config, 5 sites", "cache-config", is_cached=True, sites=5),
    Row("cache-config, 50 sites", "cache-config", is_cached=True, sites=50),
    Row("keep-config-cache", "keep-config-cache", is_cached=True),
    Row("package, linked", "", is_cached=False, has_package=True),
    Row("package, cache-config", "cache-config", is_cached=True, has_package=True),
    Row("package, keep-config-cache", "keep-config-cache", is_cached=True, has_package=True),
]


def remove_caches(folder: Path) -> None:
    for record in Path(f"/dev/shm/cfgstore.config.{os.geteuid()}").glob("*"):
        if f'"{folder}/' in record.read_text():
            record.unlink()


class Site:
    """A deployed copy of an installed application, with the store, link and php.ini of its row."""

    def __init__(self, world: harness.World, php: Path, installed: Path, variables: dict[str, str], row: Row):
        self.php, self.row = php, row
        # The length of a path changes the count, so all sites have the same.
        folder = world.dir / f"site{next(world.numbers):03}"
        self.root = folder / "shop"
        shutil.copytree(installed, self.root, copy_function=os.link)
        applications.create_database(self.root)
        self.env = harness.environment(PHPRC=str(folder), PHP_INI_SCAN_DIR="", CFGSTORE_LINKS=str(folder / "links"))
        settings = list(SETTINGS)
        if row.is_linked or row.has_package:
            host = world.store()
            settings += [f"extension={EXTENSION}", f"cfgstore.data_dir={host.dir}", "cfgstore.autostart=0"]
        lines = [f"{name}={value}" for name, value in variables.items()]
        if row.is_linked:
            host.ctl("env", "create", "shop/prod")
            host.ctl("env", "set", "shop/prod", "ONLY_IN_STORE=1", *lines)
            (folder / "links").write_text(f"{self.root} = shop/prod {row.link_options}\n")
            world.callback(remove_caches, folder)
            lines = [line for line in lines if line.partition("=")[0] not in applications.SECRETS]
        if row.has_short_dotenv:
            lines = ["# See cfgctl env."]
        if row.has_package:
            lines.append("CFGSTORE_PREFIX=/shop/settings/")
        (self.root / ".env").write_text("\n".join(lines))
        (folder / "php.ini").write_text("\n".join(settings))
        self.artisan("optimize")
        self.neighbours = [self.add_neighbour(host, folder / f"other{it}") for it in range(row.sites - 1)]

    def add_neighbour(self, host: harness.Host, root: Path) -> Path:
        """It shares this site's vendor/, because more scripts in opcache would also slow a site without cfgstore."""
        shutil.copytree(self.root, root, ignore=shutil.ignore_patterns("vendor"))
        (root / "vendor").symlink_to(self.root / "vendor")
        host.ctl("env", "create", environment := f"{root.name}/prod")
        host.ctl("env", "set", environment, "APP_ENV=production")
        with open(root.parent / "links", "a") as links:
            print(root, "=", environment, self.row.link_options, file=links)
        return root

    def artisan(self, command: str) -> str:
        return harness.run(self.php, self.root / "artisan", command, cwd=self.root, env=self.env).stdout.strip()


class Worker:
    """The warm worker of a site's own php-fpm. Other sites in the same opcache would add to its instructions."""

    def __init__(self, world: harness.World, site: Site, *launcher: str):
        self.site = site
        config = world.dir / f"fpm{next(world.numbers)}.conf"
        self.address = config.with_suffix(".sock")
        pool = f"[shop]\nlisten = {self.address}\npm = static\npm.max_children = 1\n"
        config.write_text(f"error_log = {config}.log\n{pool}")
        program = site.php.with_name("php-fpm")
        if not program.exists():
            # The machine has installed this version itself.
            program = Path(f"/usr/sbin/php-fpm{PHP_VERSION}")
        world.spawn(*launcher, program, "-FRy", config, env=site.env)
        self.pid = harness.eventually(self.checked_pid, "php-fpm")
        for root in site.neighbours:
            harness.eventually(lambda root=root: json.loads(self.respond("/api/state", root))["is_cached"], pause=0.2)
        for path in list(ROUTES.values()) * WARM_UP_REQUESTS:
            self.request(path)

    def respond(self, path: str, root: Path | None = None) -> str:
        fields = {"REQUEST_URI": path, "SCRIPT_NAME": "/index.php", "HTTP_HOST": "localhost"}
        head, body = fpm.receive(fpm.send(self.address, (root or self.site.root) / "public/index.php", **fields))
        assert body and "Status:" not in head, f"{self.site.row.name}: {path} failed: {head}\n{body[:1000]}"
        return body

    def checked_pid(self) -> int:
        """Returns the worker's process ID if the site runs as its row says."""
        row = self.site.row
        state = json.loads(self.respond("/api/state"))
        pid = state.pop("pid")
        expected = {"key": applications.SECRETS["APP_KEY"], "is_opcache_full": False}
        expected |= {"is_cached": row.is_cached, "is_linked": row.is_linked, "has_package": row.has_package}
        assert state == expected, f"{row.name}: the site reports {state}, not {expected}"
        return pid

    def request(self, path: str) -> None:
        assert applications.APP_NAME in self.respond(path), f"{self.site.row.name}: {path} lacks the configured name"

    def cpu_ms(self) -> float:
        """Returns the CPU time so far. Laravel works on after its response, so this waits until the worker sleeps."""
        deadline = time.monotonic() + harness.PATIENCE_SECS
        while re.search(r"State:\s+[RD]", Path(f"/proc/{self.pid}/status").read_text()):
            assert time.monotonic() < deadline, "the worker does not come to rest"
            time.sleep(0.0005)
        return int(Path(f"/proc/{self.pid}/schedstat").read_text().split()[0]) / 1e6


def count_instructions(site: Site) -> dict[str, float]:
    """Returns the median for each route, in millions."""
    with harness.World() as world:
        pipes = f"--vgdb-prefix={world.dir}/vgdb"
        # php-fpm may be a wrapper script. Compiling Laravel is several times quicker without instrumentation.
        callgrind = ["valgrind", "--tool=callgrind", "--trace-children=yes", "--instr-atstart=no", pipes]
        # The build of cache-config is no part of a request.
        callgrind += [f"--trace-children-skip={site.php}"]
        callgrind += ["--dump-before=php_request_startup", f"--callgrind-out-file={world.dir}/out.%p"]
        worker = Worker(world, site, *callgrind)
        # With this option, vgdb needs no ptrace, but only a busy worker notices its command.
        switch = world.spawn("vgdb", pipes, f"--pid={worker.pid}", "--max-invoke-ms=0", "instrumentation", "on")

        def has_switched() -> bool:
            worker.request(ROUTES["JSON"])
            return switch.poll() is not None

        harness.eventually(has_switched, "vgdb")
        assert switch.returncode == 0, switch.log()
        medians = {}
        for route, path in ROUTES.items():
            # The start of a request writes the count of the previous one.
            for _ in range(COUNTED_REQUESTS + 1):
                worker.request(path)
            dumps = sorted(world.dir.glob(f"out.{worker.pid}.*"), key=lambda file: int(file.suffix[1:]))
            totals = (re.findall(r"\ntotals: (\d+)", file.read_text())[0] for file in dumps[-COUNTED_REQUESTS:])
            medians[route] = median(map(int, totals)) / 1e6
        return medians


def measure_times(sites: list[Site], rounds: int) -> dict[Row, dict[str, float]]:
    """Returns the median CPU time of each route, in ms. The sites take turns, so other load affects them alike."""
    samples = {site.row: {route: [] for route in ROUTES} for site in sites}
    with harness.World() as world:
        workers = [Worker(world, site) for site in sites]
        for route, path in list(ROUTES.items()) * rounds:
            random.shuffle(workers)
            for worker in workers:
                before_ms = worker.cpu_ms()
                worker.request(path)
                samples[worker.site.row][route].append(worker.cpu_ms() - before_ms)
    return {row: {route: median(times) for route, times in routes.items()} for row, routes in samples.items()}


def print_table(title: str, results: dict[Row, dict[str, float]], digits: int) -> None:
    baseline = results[BASELINE]
    print(f"  {title:38}" + "".join(f"{route:>18}" for route in ROUTES))
    for row, values in results.items():
        cells = (f"{value:.{digits}f} ({value / baseline[route]:.{digits}f})" for route, value in values.items())
        print(f"    {row.name:36}" + "".join(f"{cell:>18}" for cell in cells), flush=True)


def measure(application: applications.Application, rows: list[Row], rounds: int) -> None:
    debian = Path(harness.fetch("scripts/fetch/get-framework.sh", "laravel", SUITE).stdout.strip())
    php_config = harness.fetch("scripts/get-php.sh", PHP_VERSION).stdout.strip()
    php = Path(harness.run(php_config, "--php-binary").stdout.strip())
    with harness.World() as world:
        framework = world.dir / "laravel/framework"
        applications.package_framework(debian, framework)
        variables = application.variables(framework)
        sites = []
        for row in rows:
            installed = world.dir / ("with-package" if row.has_package else "plain")
            if not installed.exists():
                application.install(installed, framework, row.has_package)
            sites.append(Site(world, php, installed, variables, row))
        calls = [file.read_text().count("env(") for file in sites[0].root.glob("config/*.php")]
        print(f"{sites[0].artisan('--version')}, PHP {harness.run(php_config, '--version').stdout.strip()}")
        print(f"{application.name}: {len(variables)} variables, {sum(calls)} env() calls in {len(calls)} files")
        print_table("million instructions (factor)", {site.row: count_instructions(site) for site in sites}, digits=3)
        if rounds:
            print_table("ms of the worker's CPU time (factor)", measure_times(sites, rounds), digits=2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--application", choices=[application.name for application in applications.APPLICATIONS])
    parser.add_argument("--rows", default="", metavar="TEXT", help="only the baseline and the rows with this text")
    parser.add_argument("--rounds", type=int, default=TIMED_ROUNDS, help="timed requests for each figure; 0 for none")
    arguments = parser.parse_args()
    rows = [row for row in ROWS if arguments.rows in row.name]
    if not rows:
        parser.error(f"no row's name contains '{arguments.rows}'")
    if not EXTENSION.exists():
        parser.error(f"{EXTENSION} is missing; run `make bench-links`")
    for application in applications.APPLICATIONS:
        if arguments.application in (None, application.name):
            measure(application, [BASELINE, *rows], arguments.rounds)


if __name__ == "__main__":
    main()
