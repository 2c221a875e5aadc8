"""A container holds on to the values that a restore displaces, and keeps them in its volume."""

import json
import shutil

import pytest
from features.environments.saved import BEFORE_RESTORE, lose_and_restore
from features.environments.status import holders, until_held
from harness import eventually

from operations.containers.containers import WWW_DATA, folder
from operations.containers.test_copies import password, with_copy
from operations.containers.test_entrypoint import IDLE, TOKEN, job, shop, start

pytestmark = pytest.mark.root
FILES = "*/private-copies/mirror/*"


@pytest.mark.parametrize(("user", "is_running"), [(0, True), (1234, False)])
def test_a_container_that_joined_after_the_backup_keeps_the_rotated_password(world, user, is_running):
    member, volume = shop(world), folder(world)
    backup = shutil.copy(member.ctl("backup", "create").strip(), world.dir)
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=rotated")
    options = {"env": member.settings, "volume": volume, "user": user}
    container = start(world, *IDLE, **options)
    assert password(container) == "rotated"
    if not is_running:
        container.stop()

    lose_and_restore(member, backup)
    if not is_running:
        container = start(world, *IDLE, **options)
    assert "`cfgctl env export shop/prod --before-restore" in until_held(member)
    assert password(container) == "rotated"
    assert "rotated" not in container.exec("cfgctl", *BEFORE_RESTORE, user=WWW_DATA, check=False)
    files = [f"/var/lib/cfgstore/{file.relative_to(volume)}" for file in volume.glob(FILES)]
    assert container.exec("cat", *files, user=WWW_DATA, check=False).count("Permission denied") == 2

    kept = container.exec("cfgctl", *BEFORE_RESTORE)
    member.ctl("env", "import", "shop/prod", "-", "--reader=laravel", "--overwrite", stdin=kept)
    eventually(lambda: not holders(member), "the end of the hold", pause=0.2)
    assert password(container) == "rotated"

    member.ctl("token", "revoke", member.settings[TOKEN])
    member.ctl("cluster", "remove", json.loads(next(volume.glob("*/cluster/node.json")).read_text())["name"])
    eventually(lambda: not list(volume.glob(FILES)), "the removal of the values")


@pytest.mark.parametrize("history", ["none", "an older volume", "an earlier restore"])
def test_a_container_on_the_exported_copy_keeps_its_values(world, history):
    member, volume = shop(world), folder(world)
    backup = shutil.copy(member.ctl("backup", "create").strip(), world.dir)
    if history == "an older volume":
        job(world, "true", env=member.settings, volume=volume)
    if history == "an earlier restore":
        member.ctl("backup", "restore", backup, "--yes")
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=rotated")
    env = with_copy(world, member)
    member.ctl("env", "recovery-key", f"{member.dir}.key")
    member.stop()
    container = start(world, *IDLE, env=env, volume=volume).until("starting with the exported copy")
    assert password(container) == "rotated"

    lose_and_restore(member, backup)
    assert password(container.until("no longer used")) == "rotated"
    assert "for DB_PASSWORD;" in until_held(member)
    assert "rotated" in container.exec("cfgctl", *BEFORE_RESTORE)
