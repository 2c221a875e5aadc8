"""Root's commands on random sites, whose user has filled them with symlinks, access lists, pipes and others' files."""

import contextlib
import os
import pwd
import random
import shlex
import shutil

import harness
import pytest
from features.environments.keys import PROD
from features.environments.moving import SKELETONS
from features.environments.unix_users import BLOG, DEPLOY, SHOP
from features.environments.untrusted import OWN_DOTENV, PAGE, SECRET_OF_BLOG, SECRET_OF_ROOT, Neighbours, let_read
from operations.join.joining import confirm_backup

pytestmark = pytest.mark.root
FIRST_SEED = int(os.environ.get("SEED", "0"))
SITES = 300 if harness.LONG else 12
FILES = [
    *(".env", ".env.local", ".env.prod", ".env.prod.local", ".env.local.php", ".env.backup", "config/.env"),
    *("artisan", "bin/console", "composer.json", "compose.yaml", "wp-config.php", "bootstrap/cache/config.php"),
    *(".git/index", ".git/config", ".git/HEAD", ".user.ini", "php.ini", "vendor/autoload.php"),
]
FOLDERS = ["current", "shared", "config", "storage", "releases/2", "bootstrap/cache", ".git", "vendor", "public"]


class RandomSite:
    def __init__(self, sites, seed):
        self.sites, self.random = sites, random.Random(seed)
        shutil.rmtree(sites.dir)
        self.application = sites.dir / self.random.choice([".", "releases/1", "blue"])
        skeleton, dotenv = self.random.choice(list(SKELETONS.values()))
        files = skeleton | {dotenv: OWN_DOTENV, "index.php": PAGE}
        sites.write({self.application / name: text for name, text in files.items()})
        if self.application != sites.dir:
            (sites.dir / "current").symlink_to(self.application)
        harness.run("chown", "-hR", SHOP, sites.dir)

    def change(self):
        """Makes a few changes. Only the shop's user owns symlinks, because those of root are trusted."""
        tricks = [self.link_file, self.link_file, self.link_folder, self.make_pipe, self.write_bait, self.give_away]
        for trick in self.random.choices(tricks, k=self.random.randint(0, 3)):
            with contextlib.suppress(FileExistsError, NotADirectoryError, FileNotFoundError):
                trick()

    def free_place(self, names):
        path = self.random.choice([self.application, self.sites.dir]) / self.random.choice(names)
        if not path.parent.resolve().is_relative_to(self.sites.dir):
            raise FileExistsError(path)
        path.parent.mkdir(parents=True, exist_ok=True)
        harness.run("rm", "-rf", path)
        shutil.chown(path.parent, SHOP)
        return path

    def link(self, path, target):
        path.symlink_to(self.random.choice([target, os.path.relpath(target, path.parent.resolve())]))
        os.lchown(path, pwd.getpwnam(SHOP).pw_uid, -1)

    def link_file(self):
        targets = [self.sites.blog / ".env", self.sites.roots_file, "/dev/zero", self.sites.program]
        self.link(self.free_place(self.random.choice([FILES[:1], FILES])), self.random.choice(targets))

    def link_folder(self):
        targets = [self.sites.blog, self.sites.roots_file.parent, self.sites.world.dir]
        self.link(self.free_place(FOLDERS), self.random.choice(targets))

    def make_pipe(self):
        path = self.free_place(FILES)
        os.mkfifo(path)
        shutil.chown(path, SHOP)

    def write_bait(self):
        program, library = self.sites.program, self.sites.library
        baits = {
            "artisan": f"#!{shutil.which('php')} -dextension={library}\n<?php exec('{program}');",
            "bin/console": f"#!{program}\n",
            "vendor/autoload.php": f"<?php exec('{program}');",
            "bootstrap/cache/config.php": f"<?php exec('{program}'); return [];",
            ".env.local.php": f"<?php exec('{program}'); return [];",
            "php.ini": f"extension={library}\n",
            ".git/config": f"[core]\nfsmonitor = {program}\n",
            ".env": f"{OWN_DOTENV}LD_PRELOAD={library}\nAPP_ENV=x/../../blog/.env\nA=$({program})\n",
        }
        name = self.random.choice(list(baits))
        path = self.free_place([name])
        path.write_text(baits[name])
        path.chmod(0o755)
        shutil.chown(path, SHOP)

    def give_away(self):
        path = self.free_place(FILES[:7])
        path.write_text(OWN_DOTENV)
        path.chmod(0o600)
        shutil.chown(path, self.random.choice(["root", DEPLOY]))
        if self.random.random() < 0.5:
            let_read(path, SHOP)


def assert_nothing_escaped(sites, said, environment):
    assert "root" not in sites.who_ran_the_bait() and BLOG not in sites.who_ran_the_bait()

    in_site = harness.run("grep", "-rhsa", "--devices=skip", "secret-of-", sites.dir, check=False).stdout
    reachable = said + in_site + sites.ctl("env", "export", environment)
    assert SECRET_OF_BLOG not in reachable and SECRET_OF_ROOT not in reachable

    assert SECRET_OF_BLOG in (sites.blog / ".env").read_text() and SECRET_OF_ROOT in sites.roots_file.read_text()
    lines = sites.links.read_text().splitlines()
    assert f"{sites.blog} = blog/prod user:{BLOG}" in lines
    assert [line for line in lines if BLOG in line and environment in line] == []


def test_no_command_runs_a_sites_program_as_root_or_moves_a_secret_to_another_site(world):
    sites = Neighbours(world)
    sites.link_blog()
    sites.allow_cleaning()
    links_of_blog, moved = sites.links.read_text(), 0

    for seed in range(FIRST_SEED, FIRST_SEED + SITES):
        site, environment = RandomSite(sites, seed), f"{PROD}{seed}"
        commands = [
            ("env", "setup", environment, sites.dir, "--yes"),
            ("env", "import", environment, sites.dir),
            ("env", "link", environment, sites.dir, "--unix-user", SHOP),
            ("env", "explain", sites.dir),
            ("env", "explain", "--", site.application / "artisan", "migrate"),
            ("env", "links"),
            ("env", "clean", sites.dir, "--yes"),
            ("env", "unlink", sites.dir, "--force"),
        ]
        if seed % 4 == 0:
            commands.insert(3, ("doctor",))
        for number, command in enumerate(commands):
            if number in (0, 3):
                site.change()
            print("seed", seed, *command)
            if command[:2] == ("env", "clean"):
                confirm_backup(sites.host)
            if command[:2] == ("env", "setup"):
                said = sites.on_host_with_pools(f"cfgctl --timeout=60 {shlex.join(map(str, command))} || true")
            else:
                said = sites.ctl(*command)
            moved += number == 0 and "Linked" in said
            assert_nothing_escaped(sites, said, environment)
        assert sites.password_of(sites.blog / "index.php", BLOG) == SECRET_OF_BLOG
        sites.links.write_text(links_of_blog)

    assert moved > 0, "no site was ordinary enough to be moved"
