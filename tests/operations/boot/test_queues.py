"""Runs real queue workers as services with systemd's defaults, which restart nothing.

systemd boots in a container, on an overlay of this machine. In qemu, the streams of jobs would take an hour.
"""

import tempfile
from pathlib import Path

import pytest
from features.environments.frameworks import FETCH, copy_libraries
from features.environments.queues import change_twenty_times, install_all
from harness import BUILD, native, run
from operations.packages import machine

pytestmark = [pytest.mark.long, pytest.mark.isolated, pytest.mark.fetches(*FETCH)]


@pytest.fixture
def folder():
    with machine.host(), tempfile.TemporaryDirectory(prefix="cfgstore-boot-") as folder:
        yield Path(folder)


def test_twenty_changes_under_systemd_with_its_defaults(folder):
    # The applications have absolute paths, so the container unpacks them at the same place.
    packages, shop = folder / "dist", folder / "shop"
    native.run("scripts/package.py", "--fast", "--only=deb", BUILD, packages)
    libraries = copy_libraries(folder / "libraries")
    queues, servers = install_all(shop, libraries)
    run("tar", "-cPf", packages / "shop.tar", shop, libraries)

    with machine.Machine(Path("/"), {"/mnt": packages}, systemd=True) as guest:
        # A machine that was made from a container's image forbids packages to start their services.
        guest.run("rm -f /usr/sbin/policy-rc.d")
        guest.run("""tar -xPf /mnt/shop.tar; dpkg -i /mnt/{cfgstore_,php}*.deb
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
