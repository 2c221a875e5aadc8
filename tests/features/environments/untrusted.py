"""Two sites of different users on one host, and the bait with which one of them tries to steer root."""

import os
import pwd
import struct

import harness
from features.environments.moving import Move
from features.environments.unix_users import BLOG, SHOP

SECRET_OF_BLOG, SECRET_OF_ROOT = "secret-of-the-blog", "secret-of-root"
OWN_DOTENV = "APP_ENV=prod\nDB_PASSWORD=secret-of-the-shop\n"
PAGE = '<?php echo getenv("DB_PASSWORD");'
LIBRARY = """
#include <stdio.h>
#include <unistd.h>
__attribute__((constructor)) static void mark(void) {
    char name[4096];
    snprintf(name, sizeof name, "%s/%d", MARKS, (int)geteuid());
    FILE *file = fopen(name, "w");
    if (file) fclose(file);
}
"""
POOL = """
[{user}]
user = {user}
listen = {top}/{user}.sock
pm = static
pm.max_children = 1
env[TMP] = {top}/uploads
php_admin_value[cfgstore.data_dir] = {store}
"""
HOST = """
mount -t overlay -o lowerdir={top}/etc:/etc overlay /etc
mount --bind {top}/etc/cfgstore /etc/cfgstore
touch {links}; cp {links} /etc/cfgstore/links; unset CFGSTORE_LINKS
trap 'cp /etc/cfgstore/links {links}' EXIT
{fpm} -n -D -y {top}/fpm.conf -dextension={top}/cfgstore.so -dcfgstore.autostart=0
{commands}
"""


def let_read(file, user):
    """Does what `setfacl -m u:USER:r` does to a file with mode 600."""
    owner, named, group, mask, others, no_id = 1, 2, 4, 16, 32, 0xFFFFFFFF
    entries = (owner, 6, no_id), (named, 4, pwd.getpwnam(user).pw_uid), (group, 0, no_id), (mask, 4, no_id)
    packed = b"".join(struct.pack("<HHI", *entry) for entry in (*entries, (others, 0, no_id)))
    os.setxattr(file, "system.posix_acl_access", struct.pack("<I", 2) + packed)


class Neighbours(Move):
    """`dir` is the shop, whose user is hostile. `blog` is its neighbour, and `roots_file` is closed to both."""

    def __init__(self, world):
        super().__init__(world)
        self.blog, self.marks, self.roots_file = world.dir / "blog", world.dir / "marks", world.dir / "private/.env"
        self.write({".env": OWN_DOTENV, "index.php": PAGE, "../blog/index.php": PAGE})
        self.write({"../blog/.env": f"APP_ENV=prod\nDB_PASSWORD={SECRET_OF_BLOG}\n"})
        self.write({"../private/.env": f"DB_PASSWORD={SECRET_OF_ROOT}\n", "../mark.c": LIBRARY})
        self.write({"../mark": f'#!/bin/sh\ntouch "{self.marks}/$(id -u)"\n'})
        self.uploads = world.dir / "uploads"
        self.program, self.library = world.dir / "mark", world.dir / "mark.so"
        self.sh(f"""
            cd ..; mkdir -m 1777 marks uploads; chmod 755 mark; chmod 600 */.env; chmod 700 private
            cc -shared -fPIC -DMARKS='"{self.marks}"' -o mark.so mark.c
            chown -R {SHOP} shop mark mark.so; chown -R {BLOG} blog
        """)

    def as_user(self, user, commands, folder=None):
        """Runs shell commands as a site's user, in its folder."""
        folder = folder or (self.blog if user == BLOG else self.dir)
        return harness.run(*self.users.become(user), "sh", "-ec", commands, cwd=folder, env=self.host.env()).stdout

    def ctl(self, *arguments):
        """Runs a command that may fail, and returns all that it prints."""
        done = self.host.try_ctl(*arguments)
        assert done.returncode >= 0 and "panicked" not in done.stderr, done.stderr
        return done.stdout + done.stderr

    def link_blog(self, directory=None):
        self.host.ctl("env", "import", "blog/prod", self.blog / ".env")
        self.host.ctl("env", "link", "blog/prod", directory or self.blog, "--unix-user", BLOG)

    def password_of(self, script, user="root"):
        """Returns what a script prints for a user, or PHP's error."""
        command = self.users.php_command(user, script)
        done = harness.run(*command, env=self.host.env(), check=False, cwd="/")
        return done.stdout + done.stderr

    def who_ran_the_bait(self):
        return {pwd.getpwuid(int(mark.name)).pw_name for mark in self.marks.iterdir()}

    def on_host_with_pools(self, commands):
        """Runs commands where the links have their usual path, and the only php-fpm has a pool for each site's user."""
        top = self.world.dir
        pools = "".join(POOL.format(user=user, top=top, store=self.host.dir) for user in (SHOP, BLOG))
        self.write({"../fpm.conf": f"[global]\nerror_log = {top}/fpm.log\n{pools}", "../etc/cfgstore/.keep": ""})
        self.write({"../host.sh": HOST.format(top=top, links=self.links, fpm=harness.fpm.program(), commands=commands)})
        return self.sh(f"unshare --mount --pid --fork --kill-child --mount-proc sh -e {top}/host.sh 2>&1")
