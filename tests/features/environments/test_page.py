"""Moves an application, follows docs/env/variables.md and undoes the move on one host, and compares each output."""

import os
import re

from guides.pages import blocks, matches
from harness import BUILD, run

DOTENV = "HEADLINE=Welcome\nDB_HOST=db1\nDB_USERNAME=shop1\nDB_PASSWORD=hunter2\n"
# test_journey.py has a cluster for the first of these sections, and test_applications.py has traffic for the second.
NOT_ON_THIS_HOST = "Add a host", "Try a change", "Give the variables to Node.js"


def test_the_examples(world):
    (world.dir / "cfgstore.ini").write_text(f'extension="{BUILD}/cfgstore.so"')
    path = f"{BUILD}:{os.environ['PATH']}"
    variables = {"CFGSTORE_LINKS": str(world.dir / "links")}
    store = world.host("store", f"--backup-dir={world.dir}/backups", variables=variables).start()
    env = store.env(PATH=path, PHP_INI_SCAN_DIR=world.dir)
    for folder in "shop", "staging":
        (world.dir / folder).mkdir()
    (world.dir / "shop/.env").write_text(DOTENV)

    def enter(line, check):
        line = line.replace("sudo ", "").replace("/var/www", str(world.dir))
        line = re.sub(" env (setup|clean)", r"\g<0> --yes", line)
        done = run("sh", "-c", f"exec 2>&1; {line}", stdin="typed-password\n", env=env, cwd=world.dir, check=check)
        return done.stdout.replace(str(world.dir), "/var/www")

    move, undo = (blocks(f"docs/env/move.md#{anchor}")[0] for anchor in ("move-an-application", "undo-the-move"))
    for heading, language, text in move, *blocks("docs/env/variables.md"), undo:
        if language == "console":
            for line, output in re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", text, re.MULTILINE):
                printed = enter(line, check=not output.startswith("cfgctl:"))
                assert matches(re.sub(r"\S+T[\d:]+Z|uid=0", "…", output), printed), f"{line}\n{printed}"
        elif not heading.startswith(NOT_ON_THIS_HOST):
            # test_move.py has a second machine for the backup.
            text = re.sub(r"\| ssh .*'", ">backup.tar.gz", text)
            for line in re.sub(r"&& *(#.*)?\n", "&&", text).splitlines():
                enter(line, check=True)
    assert "typed-password" in (world.dir / "shop/.env").read_text()
