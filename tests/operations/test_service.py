"""The server's side of its systemd unit. tests/operations/boot has the unit itself."""

import socket
import uuid
from pathlib import Path

import pytest
from harness import PATIENCE_SECS, eventually, free_port, run
from operations.join.joining import create, token

pytestmark = pytest.mark.isolated

STARTED = Path("/run/cfgstored/started")


@pytest.fixture
def service(world):
    """Returns a server with the unit's variables, which has not been started."""
    run("mount", "-t", "tmpfs", "none", "/run")
    STARTED.parent.mkdir()
    variables = {"RUNTIME_DIRECTORY": str(STARTED.parent), "INVOCATION_ID": uuid.uuid4().hex}
    return world.host("service", variables=variables)


def check_started(service):
    service.start(wait=False)
    eventually(STARTED.exists)
    assert STARTED.read_text() == service.variables["INVOCATION_ID"]


def check_refused(service, cause):
    assert service.start(wait=False).process.wait(PATIENCE_SECS) == 1
    assert cause in service.log() and not STARTED.exists()
    service.kill()


@pytest.mark.parametrize("flag", ["--listen-client-urls", "--listen-peer-urls"])
def test_a_start_counts_only_once_the_ports_are_free(service, flag):
    port = free_port()
    service.flags = [f"{flag}=http://127.0.0.1:{port}"]
    with socket.create_server(("127.0.0.1", port)):
        check_refused(service, str(port))
    check_started(service)


@pytest.mark.parametrize("state", ["new", "existing"])
def test_a_start_does_not_wait_for_other_members(service, state):
    own, other = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    service.flags = ["--name=a", f"--listen-peer-urls={own}", f"--initial-cluster=a={own},b={other}"]
    service.flags.append(f"--initial-cluster-state={state}")
    check_started(service)


@pytest.mark.parametrize("kind", ["host", "member"])
def test_a_start_checks_the_flags_but_does_not_wait_for_a_join(world, service, kind):
    member = create(world.store())
    service.variables["CFGSTORE_JOIN_TOKEN"] = token(member, kind)
    member.stop()
    service.flags = ["--listen-metrics-urls=typo://"]
    check_refused(service, "--listen-metrics-urls")
    service.flags = []
    check_started(service)


@pytest.mark.parametrize(
    ("mode", "given", "expected"), [("ro", "", "hook-tmp"), ("rw", "", "tmp"), ("ro", "TMPDIR=/run", "run")]
)
def test_a_hook_can_create_a_temporary_file(world, mode, given, expected):
    run("mount", "-t", "tmpfs", "none", "/run")
    (hook := world.dir / "hook").write_text('file=$(mktemp) && rm "$file" && ln -s "$file" /run/created')
    mounts = f'mount --bind "$0" "$0"; mount --rbind /tmp /tmp; mount -o remount,bind,{mode} /tmp'
    sandbox = ["unshare", "--mount", "sh", "-ec", f'{mounts}; exec env -u TMPDIR {given} "$@"', world.dir]
    flags = f"--on-change=/=sh {hook}", "--on-change-at-start"
    world.host("host", *flags, program=[*sandbox, world.build / "cfgstored"]).start()
    eventually(Path("/run/created").is_symlink)
    assert Path("/run/created").readlink().parent.name == expected


def test_a_misspelt_setting_is_named(service):
    service.variables |= {"ETCD_ON_BAKUP": "true", "ETCD_SERVICE_HOST": "127.0.0.1"}
    service.start()
    for text in service.log(), service.try_ctl("doctor").stdout:
        assert "ignores ETCD_ON_BAKUP" in text and "ETCD_ON_BACKUP" in text and "ETCD_SERVICE_HOST" not in text


def test_a_read_only_folder_for_backups_leads_to_the_sandbox(service):
    run("mount", "--mkdir", "-t", "tmpfs", "-o", "ro", "none", "/run/backups")
    service.flags = ["--backup-dir=/run/backups"]
    assert "ReadWritePaths=" in service.start().try_ctl("backup", "create").stderr


def test_a_taken_port_for_metrics_names_its_own_flag(service):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        service.flags = [f"--listen-metrics-urls=http://127.0.0.1:{taken.getsockname()[1]}"]
        check_refused(service, "--listen-metrics-urls")
