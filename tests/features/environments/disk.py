"""Power cuts."""

from features.environments.keys import switch_off
from harness import run


class Disk:
    """A host on a file system of its own, whose image has only what was synced."""

    def __init__(self, world, name, *options):
        self.image, self.folder = world.dir / f"{name}.img", world.dir / name
        self.folder.mkdir()
        run("mkfs.ext4", "-q", "-Elazy_journal_init", *options, self.image, "1G")
        self.mount()
        world.callback(run, "umount", self.folder)
        self.host = world.host(f"{name}/{name}", variables={"CFGSTORE_LINKS": str(world.dir / f"{name}.links")})
        self.host.log_file = world.dir / f"{name}.log"
        self.host.start()

    def mount(self):
        run("mount", "-oloop,commit=600,noauto_da_alloc,noinit_itable", self.image, self.folder)

    def cut_power(self):
        switch_off(self.host)
        (self.folder / "unsynced").touch()
        run("cp", "--sparse=always", self.image, self.image.with_suffix(".cut"))
        run("umount", self.folder)
        self.image.with_suffix(".cut").replace(self.image)
        self.mount()
        assert not (self.folder / "unsynced").exists()
