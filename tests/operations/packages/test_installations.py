"""Installs packages on disposable machines, and uses, upgrades and removes them. This machine does not change."""

import tempfile
from pathlib import Path

import pytest
from harness import BUILD, ROOT, native
from operations.packages import installations, machine


@pytest.mark.isolated
class TestBuild:
    """Installs the tests' build on an overlay of this machine, without systemd and cron."""

    @pytest.fixture(autouse=True)
    def host(self):
        with machine.host():
            yield

    def test_autostart(self):
        build, out = (Path(tempfile.mkdtemp(dir="/run")) for _ in range(2))
        out.chmod(0o755)
        # Stripping and linking the static library would be a third of the work. test_destdir and test_dist link it.
        (build / "libcfgstore.a").write_text("!<arch>\n")
        for path in BUILD.iterdir():
            if path.name != "libcfgstore.a":
                (build / path.name).symlink_to(path)
        native.run("scripts/package.py", "--fast", "--only=deb", build, out)
        installations.autostart(installations.Artefacts(out, {"bookworm": Path("/")}, BUILD / "python"))

    def test_destdir(self):
        installations.destdir(BUILD)


@pytest.fixture(scope="module")
def dist():
    assert (ROOT / "dist/SHA256SUMS").exists(), "dist has no packages: run `make packages` first"
    # Only this step uses the network. Each machine has a private one.
    roots = {suite: machine.clean_root(suite) for suite in machine.SUITES}
    with machine.host():
        yield installations.Artefacts((ROOT / "dist").resolve(), roots)


@pytest.mark.long
@pytest.mark.isolated(network=True)
@pytest.mark.parametrize("install", installations.FULL)
def test_dist(dist, install):
    """Installs the output of `make packages` on clean roots of Debian."""
    print(install(dist))
