"""Two applications that know nothing of cfgstore, and the usual commands of their frameworks.

The page and `shop:report` print the same report. `shop:enqueue FILE` queues a job that writes it to a file.
"""

import shutil
from dataclasses import dataclass
from pathlib import Path

from harness import FOREIGN, run

FETCH = "scripts/fetch/get-framework.sh", "environments", "trixie"
LIBRARIES = FOREIGN / "frameworks/environments-trixie"
AUTOLOAD = """<?php
require_once '%s/autoload.php';
foreach (%r as $library) {
    require_once "$library/autoload.php";
}
spl_autoload_register(function ($class) {
    if (str_starts_with($class, 'App') && is_file($file = __DIR__ . '/../%s/' . substr($class, 4) . '.php')) {
        require $file;
    }
});
"""


def copy_libraries(copy: Path) -> Path:
    """The checkout may be closed to other users. Debian's autoloaders have absolute paths."""
    run("cp", "-r", LIBRARIES, copy)
    run("sed", "-i", f"s#{LIBRARIES}#{copy}#g", *run("grep", "-rlF", LIBRARIES, copy).stdout.splitlines())
    return copy


@dataclass
class Framework:
    name: str
    libraries: list[str]
    classes: str
    console: str
    # The server's own file, and the lines that only this framework has there.
    dotenv: str
    variables: str
    key_name: str
    # The copy of the variables that `deploy` leaves on disk.
    cache: str
    refresh_cache: str
    deploy: list[str]
    worker: str
    cron: str
    tests: list[str]

    def install(self, folder: Path, libraries: Path = LIBRARIES) -> None:
        """Does the work of `git clone` and `composer install`."""
        shutil.copytree(Path(__file__).parent / self.name, folder)
        vendor = folder / "vendor"
        for path in "bin", "phpunit/phpunit":
            (vendor / path).mkdir(parents=True)
            shutil.copy(shutil.which("phpunit"), vendor / path)
        (vendor / "autoload.php").write_text(AUTOLOAD % (libraries, self.libraries, self.classes))
        if self is LARAVEL:
            for path in "bootstrap/cache", "storage/framework", "storage/logs":
                (folder / path).mkdir(parents=True)
        else:
            template = libraries / "usr/share/php/Symfony/Component/Runtime/Internal/autoload_runtime.template"
            code = template.read_text().replace("%runtime_class%", r"'Symfony\Component\Runtime\SymfonyRuntime'")
            code = code.replace("%runtime_options%", "['project_dir' => dirname(__DIR__)]")
            (vendor / "autoload_runtime.php").write_text(code)


LARAVEL = Framework(
    name="laravel",
    libraries=["Illuminate"],
    classes="app",
    console="artisan",
    dotenv=".env",
    variables="APP_ENV=production\nAPP_DEBUG=false\nDB_CONNECTION=mysql\n",
    key_name="APP_KEY",
    cache="bootstrap/cache/config.php",
    refresh_cache="config:clear",
    deploy=["migrate --force", "config:cache", "optimize"],
    worker="queue:work --sleep=0.2 --timeout=0",
    cron="php {root}/artisan schedule:run >/dev/null && cat {root}/storage/scheduled",
    tests=["vendor/bin/phpunit", "phpunit", "php artisan test"],
)
SYMFONY = Framework(
    name="symfony",
    libraries=[
        "Doctrine/DBAL",
        "Symfony/Bundle/FrameworkBundle",
        *(f"Symfony/Component/{it}" for it in ("Console", "Dotenv", "Messenger/Bridge/Doctrine", "Runtime", "Yaml")),
    ],
    classes="src",
    console="bin/console",
    dotenv=".env.local",
    variables='APP_ENV=prod\nDATABASE_URL="mysql://${DB_USERNAME}:${DB_PASSWORD}@${DB_HOST}/${DB_DATABASE}"\n',
    key_name="APP_SECRET",
    cache=".env.local.php",
    refresh_cache="dotenv:dump prod",
    deploy=["dotenv:dump prod", "cache:clear", "messenger:setup-transports"],
    worker="messenger:consume jobs --sleep=0.2",
    cron="php {root}/bin/console shop:report",
    tests=["vendor/bin/phpunit", "phpunit", "php bin/phpunit"],
)
