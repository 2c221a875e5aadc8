"""What the Debian package's purge deletes. Its script runs on a temporary folder in place of the system's."""

import re
import shutil
from pathlib import Path

from harness import eventually, run

SCRIPTS = Path(__file__).parents[2] / "deploy/packages"


def test_a_purge_keeps_the_data_while_a_link_or_an_unsaved_key_needs_it(world):
    root, store = world.dir / "root", world.store()
    data, links = root / "var/lib/cfgstore", root / "etc/cfgstore/links"
    links.parent.mkdir(parents=True)
    for name in "cfgstore.postrm", "links.sh":
        script = (SCRIPTS / name).read_text()
        (root / name).write_text(re.sub(r"(?<=[ =\"])/(var|etc|run|usr)/", rf"{root}/\1/", script))

    def purge():
        """Purges a copy of the store's keys, and returns the command for what was kept, if anything."""
        shutil.rmtree(data, ignore_errors=True)
        for folder in store.dir.glob("**/*key*"):
            if folder.is_dir():
                shutil.copytree(folder, data / folder.relative_to(store.dir))
        data.mkdir(parents=True, exist_ok=True)
        command = re.search("rm -rf .*", run("sh", "cfgstore.postrm", "purge", cwd=root).stdout)
        assert bool(command) == data.exists()
        return command and command[0]

    assert not purge()
    store.ctl("env", "import", "shop/prod", "-", stdin="DB_PASSWORD=swordfish\n")
    run("sh", "-c", purge())
    assert not data.exists()

    store.ctl("env", "recovery-key", world.dir / "recovery.key")
    eventually(lambda: not purge())
    links.write_text("/srv/shop = shop/prod\n")
    assert purge()
    links.write_text("# /srv/shop = shop/prod\n")
    assert not purge()

    # The recovery key covers neither an earlier store's key, nor one that replaces a lost key.
    shutil.copytree(store.dir / "master-keys", store.dir / "set-aside/1/master-keys")
    assert purge()
    store.stop()
    run("rm", "-r", "set-aside", "master-keys", cwd=store.dir)
    store.start().ctl("env", "rotate", "shop/prod", "--recovery-key-lost")
    assert purge()
