"""Small sites of each framework on one store, for the tests of `env setup` and `env clean`."""

import json

import harness
from features.environments import extensions
from features.environments.frameworks import copy_libraries
from features.environments.keys import PROD
from features.environments.unix_users import SHOP, Users
from operations.join.joining import confirm_backup

PASSWORD = "correct-horse-4711"
# The files by which each is recognised, and its last dotenv file.
SKELETONS = {
    "laravel": ({"artisan": ""}, ".env"),
    "symfony": ({"bin/console": "", ".env": "APP_ENV=dev\nDB_HOST=localhost\n"}, ".env.local"),
    "bedrock": ({"web/wp-config.php": "", "config/application.php": "['.env.local']", ".env": "A=1\n"}, ".env.local"),
    "drupal": ({"web/sites/default/settings.php": "", "composer.json": "vlucas/phpdotenv"}, ".env"),
    "codeigniter": ({"spark": "", "app/Config/App.php": ""}, ".env"),
    "cakephp": ({"bin/cake.php": "", "webroot/index.php": "", "config/bootstrap.php": "new Dotenv"}, "config/.env"),
}


class Move:
    def __init__(self, world):
        self.world, self.users, self.dir = world, Users(world), world.dir / "shop"
        self.host = self.users.store(f"--backup-dir={world.dir}/backups")
        self.host.variables["PHP_INI_SCAN_DIR"] = extensions.scan_path(world)
        self.links = world.dir / f"{self.host.name}.links"
        self.write({"../ini/cfgstore.ini": f"extension={world.dir}/cfgstore.so\ncfgstore.timeout=60\n"})

    def write(self, files):
        for name, text in files.items():
            file = (self.dir / name).resolve()
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(text if isinstance(text, bytes) else text.encode())
        return self

    def install(self, framework):
        """Installs a real application for the site's user."""
        copy = copy_libraries(self.world.dir / "libraries")
        framework.install(self.dir, copy)
        harness.run("chown", "-R", SHOP, self.dir, copy)
        return self

    def setup(self, *options, environment=PROD):
        return self.host.try_ctl("env", "setup", environment, self.dir, "--yes", *options)

    def plan(self, *options):
        """Sets the site up, and returns the plan."""
        done = self.setup("--json", *options)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout.splitlines()[0])

    def refusal(self, *options):
        done = self.setup(*options)
        assert done.returncode and not self.links.exists() and PASSWORD not in done.stderr, done.stdout
        return done.stderr

    def allow_cleaning(self):
        self.host.ctl("env", "recovery-key", self.world.dir / f"{next(self.world.numbers)}.key")
        confirm_backup(self.host)

    def clean(self):
        self.allow_cleaning()
        return self.host.ctl("env", "clean", self.dir, "--yes")

    def sh(self, line):
        env = self.host.env() | {"PATH": f"{harness.BUILD}:{self.host.env()['PATH']}"}
        return harness.run("sh", "-ec", line, env=env, cwd=self.dir).stdout
