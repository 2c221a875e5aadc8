"""Programs that run as other unix users, against a server that root runs."""

import contextlib
import os
import shutil

import harness
from features.environments.keys import PROD

# These exist on every Debian, and are in no other group.
SHOP, BLOG, DEPLOY = "www-data", "nobody", "daemon"


def provide(program, path):
    """Puts a program at a path where it must not be changed, because it may be a hard link. A copy costs far more."""
    if program.stat().st_uid == os.geteuid():
        with contextlib.suppress(OSError):
            path.hardlink_to(program.resolve())
    if not path.exists():
        shutil.copy(program, path)


class Users:
    """Gives each host of a world its own links, and directories for sites."""

    def __init__(self, world):
        self.world = world
        world.dir.chmod(0o755)
        # The checkout may be closed to other users.
        for name in "cfgctl", "cfgstore.so":
            provide(harness.BUILD / name, world.dir / name)

    def store(self, *flags):
        name = f"host{next(self.world.numbers)}"
        variables = {"CFGSTORE_LINKS": str(self.world.dir / f"{name}.links")}
        return self.world.host(name, "--bcrypt-cost=4", *flags, variables=variables).start()

    def directory(self, environment):
        folder = self.world.dir / environment.replace("/", "-")
        folder.mkdir(exist_ok=True)
        (folder / "index.php").write_text('<?php echo getenv("DB_PASSWORD");')
        return folder

    def link(self, host, environment, *options):
        return host.ctl("env", "link", environment, self.directory(environment), *options)

    def become(self, user, groups=None):
        others = f"--groups={groups}" if groups else "--clear-groups"
        return "setpriv", f"--reuid={user}", "--regid=nogroup", others

    def ctl_command(self, host, user, *arguments, groups=None):
        cfgctl = self.world.dir / "cfgctl", f"--endpoints={host.socket}", "--timeout=60"
        return *self.become(user, groups), *cfgctl, *arguments

    def ctl(self, host, user, *arguments, groups=None):
        command = self.ctl_command(host, user, *arguments, groups=groups)
        return harness.run(*command, env=host.env(), check=False, cwd="/")

    def php_command(self, user, *arguments, groups=None):
        settings = f"-dextension={self.world.dir}/cfgstore.so", "-dcfgstore.autostart=0", "-dcfgstore.timeout=60"
        return *self.become(user, groups), "php", "-n", *settings, *arguments

    def password(self, host, user, environment=PROD, groups=None):
        """Returns what a PHP script of that user gets, or None if it fails."""
        script = f"-dcfgstore.environment={environment}", self.directory(environment) / "index.php"
        done = harness.run(*self.php_command(user, *script, groups=groups), env=host.env(), check=False, cwd="/")
        return None if done.returncode else done.stdout
