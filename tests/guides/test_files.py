"""Runs the first example of each language, and checks the files in deploy/ against the flags of the programs."""

import pathlib
import re
import shutil
import subprocess
import tempfile

import harness
import pytest
from guides.pages import Failed, example, matches
from harness import BUILD, ROOT

DEPLOY = ROOT / "deploy"


def test_first_examples(world):
    """Runs the first PHP, Python and C examples in order, against one fresh store."""
    php = 'php -d extension="$BUILD/cfgstore.so" -d cfgstore.data_dir="$CFGSTORE_DATA_DIR"'
    c = 'cc -Wall -Werror -xc - -I"$BUILD" -L"$BUILD" -lcfgstore -Wl,-rpath,"$BUILD" && ./a.out'
    checks = {
        "php": (php, "db1"),
        "python": ("python3", "db1"),
        "c": (c, '{"host":"db1","port":5432}'),
    }
    env = world.host("store").env(BUILD=BUILD)
    for language, (command, expected) in checks.items():
        done = harness.run("sh", "-c", command, stdin=example(language), cwd=world.dir, env=env)
        assert matches(expected, done.stdout)


def known_flags():
    text = subprocess.run([BUILD / "cfgstored", "--help"], capture_output=True, text=True, check=True).stdout
    return set(re.findall(r"^\s+(?:-\w, )?--([a-z0-9-]+)", text, re.MULTILINE))


def check_command(words, where, flags):
    if words[0] != "/usr/bin/cfgstored":
        raise Failed(f"{where}: {words[0]} is not the program")
    for word in words[1:]:
        if word.startswith("--") and word[2:].split("=")[0] not in flags:
            raise Failed(f"{where}: cfgstored has no {word}")


def check_variables(names, where, flags):
    for name in names:
        if name.startswith("ETCD_") and name[5:].lower().replace("_", "-") not in flags:
            raise Failed(f"{where}: no flag of cfgstored for {name}")


def test_units():
    flags, units = known_flags(), sorted((DEPLOY / "systemd").glob("*.service"))
    for unit in units:
        (command,) = re.findall(r"^ExecStart=(.*)$", unit.read_text(), re.MULTILINE)
        check_command(command.split(), unit.name, flags)
        # systemd looks for the program where the unit says: here it is in the build folder.
        with tempfile.TemporaryDirectory() as folder:
            copy = pathlib.Path(folder) / unit.name
            copy.write_text(unit.read_text().replace("/usr/bin/cfgstored", str(BUILD / "cfgstored")))
            verified = subprocess.run(["systemd-analyze", "verify", copy], capture_output=True, text=True, check=False)
        if verified.returncode != 0 or unit.name in verified.stderr:
            raise Failed(f"{unit.name}: {verified.stderr}")
    for file in sorted((DEPLOY / "systemd").glob("*.env")):
        lines = [line for line in file.read_text().splitlines() if line and not line.startswith("#")]
        check_variables([line.split("=", 1)[0] for line in lines], file.name, flags)


def test_compose():
    import yaml  # Debian's python3-yaml

    flags, compose = known_flags(), yaml.safe_load((DEPLOY / "compose.yaml").read_text())
    if sorted(compose["services"]) != ["a", "b", "c", "init"]:
        raise Failed("compose.yaml does not have three members")
    for name in "abc":
        where, service = f"compose.yaml, {name}", compose["services"][name]
        check_variables(service["environment"], where, flags)
        # tests/operations/packages/test_containers.py runs the check. The image has no other program that could do it.
        if service["healthcheck"]["test"][:2] != ["CMD", "/usr/bin/cfgctl"]:
            raise Failed(f"{where}: the health check does not use cfgctl")
        for volume in service["volumes"]:
            if volume["source"] not in compose["volumes"]:
                raise Failed(f"{where}: no volume {volume}")
    build = compose["services"]["a"]["build"]
    if not (DEPLOY / build["context"] / build["dockerfile"]).is_file():
        raise Failed(f"compose.yaml builds {build['dockerfile']}, which does not exist")


BACKUP = "cfgstore-20260102T030405.678Z-1a2b-scheduled.tar.gz"


@pytest.mark.root
@pytest.mark.parametrize(
    ("owner", "mode", "files", "is_taken"),
    [
        (None, 0, [], True),
        ("root", 0o755, [], True),
        ("www-data", 0o700, [BACKUP], True),
        ("backup", 0o700, [], False),
        ("backup", 0o700, [BACKUP], False),
        ("root", 0o770, [], False),
        ("root", 0o700, ["monday.db"], False),
        ("www-data", 0o700, ["cfgstore-monday.tar.gz"], False),
    ],
)
def test_the_service_takes_only_a_servers_backup_directory(
    tmp_path: pathlib.Path, owner: str | None, mode: int, files: list[str], is_taken: bool
) -> None:
    """The user daemon stands in for cfgstore, which only the package creates."""
    store, backups = tmp_path / "lib/cfgstore", tmp_path / "backups/cfgstore"
    store.mkdir(parents=True)
    shutil.chown(store, "daemon")
    paths = [backups, *(backups / name for name in files)]
    if owner:
        backups.mkdir(parents=True)
        for path in paths:
            path.touch()
            path.chmod(mode)
            shutil.chown(path, owner)
    unit = (DEPLOY / "systemd/cfgstored.service").read_text()
    for command in re.findall(r"^ExecStartPre=-\+(.*/var/backups.*)", unit, re.MULTILINE):
        harness.run("sh", "-c", command.replace("/var/", f"{tmp_path}/").replace(" cfgstore ", " daemon "))
    assert {path.owner() for path in paths} == {"daemon" if is_taken else owner}
