"""Runs real queue workers as services with systemd's defaults, which restart nothing."""

import contextlib
import shutil
import tempfile
from pathlib import Path

import pytest
from features.environments.frameworks import FETCH, copy_libraries
from features.environments.queues import change_twenty_times, install_all
from harness import BUILD, native, run
from operations.boot.guest import Guest

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.timeout(14400), pytest.mark.fetches(*FETCH)]


@pytest.fixture
def folder():
    with tempfile.TemporaryDirectory(prefix="cfgstore-boot-") as folder:
        yield Path(folder)


def test_twenty_changes_under_systemd_with_its_defaults(folder):
    # The applications have absolute paths, so the guest unpacks them at the same place.
    packages, shop = folder / "dist", folder / "shop"
    native.run("scripts/package.py", "--fast", "--only=deb", BUILD, packages)
    libraries = copy_libraries(folder / "libraries")
    shutil.copytree("/usr/share/php/Composer", libraries / "usr/share/php/Composer", dirs_exist_ok=True)
    queues, servers = install_all(shop, libraries)
    run("tar", "-cPf", packages / "shop.tar", shop, libraries)

    with contextlib.closing(Guest(folder, packages)) as guest:
        guest.boot()
        guest.finish_boot()
        guest.run("""tar -xPf /mnt/shop.tar; apt-get install -y /mnt/{cfgstore_,php}*.deb
            cfgctl env create shop/prod
            cfgctl env set shop/prod APP_ENV=prod MAIL_FROM_NAME=v0 APP_SECRET=correct-horse-0815""")
        for server in servers:
            guest.run(f"systemd-run {server}")
        for queue in queues:
            guest.run(f"""cfgctl env link shop/prod {queue.dir} --force; {queue.first_job()}
                systemd-run --unit=queue-{queue.dir.name} {queue.console(queue.worker)}""")

        units = " ".join(f"queue-{queue.dir.name}" for queue in queues)
        change_twenty_times(queues, guest.run, guest.wait, lambda: guest.run(f"systemctl show -P MainPID {units}"))
        guest.run(f"systemctl stop {units}; ! systemctl is-failed {units}")
