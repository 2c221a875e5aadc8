"""Containers that run on an exported copy or on that of their volume, through outages and restores."""

import json
import shutil
from pathlib import Path

import pytest
from harness import eventually, run
from operations.join.joining import add_host, create, placement, restore_after_loss

from operations.containers.containers import APP, BIN, WWW_DATA, Container, app_file, folder
from operations.containers.test_entrypoint import IDLE, NAME, PHP, TIMEOUT, TOKEN, job, new_token, shop, start

pytestmark = pytest.mark.root
COPY = "CFGSTORE_OUTAGE_COPY"
PASSWORD = *PHP, "-r", "echo getenv('DB_PASSWORD');"
EXPORT = "env", "export", "shop/prod", "--outage-copy"


def with_copy(world, member, text=None):
    text = member.ctl(*EXPORT) if text is None else text
    return member.settings | {COPY: app_file(world, f"copy{next(world.numbers)}", text)}


def password(container, **options):
    return container.until("started\n").exec(*PASSWORD, **options).splitlines()[-1]


def wipe(member):
    member.stop()
    shutil.rmtree(member.dir)
    shutil.rmtree(f"{member.dir}-backups", ignore_errors=True)
    return member.start()


def test_a_new_container_starts_from_the_copy_and_joins_later(world):
    member = shop(world)
    env = with_copy(world, member, "\ufeff" + member.ctl(*EXPORT).replace("\n", "\r\n"))
    assert "DB_PASSWORD" in member.ctl("env", "access", "shop/prod", "--reveals")
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=rotated")
    member.stop()
    of_root = start(world, *IDLE, env=env, volume=folder(world, 0o700, WWW_DATA))
    private = start(world, *IDLE, env=env, user=1234)
    output = job(world, "printenv", "DB_PASSWORD", env=env)
    assert " old\n" in output and "\nswordfish\n" in output
    assert password(of_root, user=1234, env={}) == password(private) == "swordfish"
    assert "swordfish" not in private.exec(*PASSWORD, user=WWW_DATA, check=False)
    member.start()
    for container in of_root, private:
        assert password(container.until("no longer used")) == "rotated"


def test_a_slow_agent_gets_more_time_while_a_member_answers(world):
    member = shop(world)
    env = with_copy(world, member)
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=rotated")
    gate = world.dir / "app/gate"
    slow = f'#!/bin/sh\nuntil [ -e {APP}/gate ]; do sleep 0.1; done\nexec {BIN}/cfgstored "$@"\n'
    env["CFGSTORE_CFGSTORED"] = app_file(world, "slow-cfgstored", slow)
    (world.dir / "app/slow-cfgstored").chmod(0o755)

    container = start(world, "printenv", "DB_PASSWORD", env=env).until("a member answers")
    gate.touch()
    assert container.wait() == 0 and container.log().endswith("rotated\n"), container.log()


def test_the_copy_in_the_volume_waits_too_but_serves_if_the_cluster_never_admits_the_container(world):
    member, volume = shop(world), folder(world)
    backup = shutil.copy(member.ctl("backup", "create").strip(), world.dir)
    env = member.settings | {TOKEN: new_token(member, "--env=shop/prod")}
    job(world, "true", env=env, volume=volume)
    restore_after_loss(member, backup)
    member.ctl("put", "/shop/n", "8")

    container = start(world, *IDLE, env=env, volume=volume).until("a member answers")
    assert password(container.until("starting with a stored copy")) == "swordfish"


def test_the_newer_of_the_volume_and_the_copy_serves(world):
    member, old, new = shop(world), folder(world), folder(world)
    job(world, "true", env=member.settings, volume=old)
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=exported")
    env, other = with_copy(world, member), {TOKEN: new_token(member, "--env=shop/prod"), TIMEOUT: "0.1"}
    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=newest")
    job(world, "true", env=member.settings, volume=new)
    member.stop()
    both = [start(world, *IDLE, env=env, volume=it) for it in (old, new)]
    assert [password(it) for it in both] == ["exported", "newest"]
    assert "copy of another token" in job(world, "true", env=member.settings | other, volume=new, code=3)


def test_a_wrong_copy_is_refused_but_stops_no_container_with_a_cluster(world):
    member = shop(world)
    cases = {
        "another cluster": with_copy(world, member, shop(world).ctl(*EXPORT)),
        "damaged": with_copy(world, member, member.ctl(*EXPORT).replace("swordfish", "swordfist")),
        "empty": with_copy(world, member, ""),
        "another kind": with_copy(world, member, "A=1"),
        "No such file": member.settings | {COPY: "/missing"},
        "instead of shop/staging": with_copy(world, member) | {NAME: "shop/staging"},
    }
    output = job(world, *PASSWORD, env=cases["another cluster"])
    assert "another cluster" in output and output.endswith("swordfish")
    member.stop()
    for cause, env in cases.items():
        output = job(world, *PASSWORD, env=env | {TIMEOUT: "0.1"}, code=3)
        assert cause in output and "swordfis" not in output


def test_only_whoever_may_reveal_exports_a_copy(world):
    member = shop(world)
    host = add_host(member, world.store(), "--env=shop/prod")
    assert host.try_ctl(*EXPORT).returncode == 5
    member.ctl("user", "grant-role", f"host:{host.name}", "root")
    theirs, ours = (json.loads(it.ctl(*EXPORT).splitlines()[2]) for it in (host, member))
    assert (theirs["authorities"], theirs["variables"]) == (ours["authorities"], ours["variables"])


def test_the_status_names_the_secrets_that_have_changed_since_the_last_export(world):
    member, file = shop(world), world.dir / "shop.copy"
    start(world, *IDLE, env=member.settings).until("started\n")

    def findings():
        status = json.loads(member.try_ctl("env", "status", "shop/prod", "--json").stdout)
        assert not (status["warnings"] and status["current"])
        return "".join(f"{it['cause']}: {it['message']}" for it in status["warnings"])

    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=exported", "OLD_TOKEN=made-up")
    assert not findings()
    member.ctl(*EXPORT, "-o", file)
    member.ctl("env", "set", "shop/prod", "TITLE=Other")
    assert not findings()

    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=rotated", "NEW_TOKEN=made-up")
    member.ctl("env", "unset", "shop/prod", "OLD_TOKEN")
    member.ctl("env", "export", "shop/prod")
    assert member.try_ctl(*EXPORT, "-o", file).returncode
    member.restart()
    assert findings().startswith("outdated_copy") and "DB_PASSWORD, NEW_TOKEN, OLD_TOKEN," in findings()
    waited = member.try_ctl("env", "status", "shop/prod", "--wait", "--wait-timeout=1")
    assert waited.returncode == 8 and "env forget shop/prod --outage-copy" in waited.stdout
    waited = member.try_ctl("env", "set", "shop/prod", "DB_PASSWORD=again", "--wait", "--wait-timeout=100")
    assert waited.returncode == 0 and "exported copy" in waited.stderr

    member.ctl(*EXPORT)
    assert not findings()
    first, second = (json.loads(member.ctl(*EXPORT, "-o", file, "--force", "--json"))["revision"] for _ in range(2))
    assert first == second

    member.ctl("env", "set", "shop/prod", "DB_PASSWORD=last")
    member.ctl("env", "forget", "shop/prod", "--outage-copy")
    assert not findings()
    member.ctl(*EXPORT)

    member.ctl("env", "delete", "shop/prod", "--yes")
    member.ctl("env", "create", "shop/prod")
    assert not findings()


def test_a_later_refusal_stops_the_container(world):
    member = shop(world)
    env = with_copy(world, member)
    tokens = env[TOKEN], new_token(member), member.ctl("token", "create", "--prefix=/blog/").strip()
    member.ctl("token", "revoke", env[TOKEN])
    member.stop()
    every = [start(world, *IDLE, env=env | {TOKEN: it}) for it in tokens]
    assert {password(it) for it in every} == {"swordfish"}
    member.start()
    for container in every:
        assert container.wait() != 0 and "the container stops" in container.log()


def test_a_removed_container_loses_the_copy_too(world):
    member, volume = shop(world), folder(world)
    job(world, "true", env=member.settings, volume=volume)
    member.ctl("token", "revoke", member.settings[TOKEN])
    member.ctl("cluster", "remove", json.loads(next(volume.glob("*/cluster/node.json")).read_text())["name"])
    env = with_copy(world, member)
    member.stop()
    container = start(world, *IDLE, env=env, volume=volume).until("started\n").until("exported copy")
    member.start()
    assert container.wait() != 0 and "refuses" in container.log()


@pytest.mark.parametrize("knows_token", [True, False])
def test_containers_outlive_a_stranger_and_a_restore_without_the_recovery_key(world, knows_token):
    member, volume, key = shop(world), folder(world), world.dir / "recovery.key"
    backup = shutil.copy(member.ctl("backup", "create").strip(), world.dir)
    member.ctl("env", "recovery-key", key)
    if not knows_token:
        member.settings[TOKEN] = new_token(member, "--env=shop/prod")
    options, exported = {"env": member.settings, "volume": volume}, with_copy(world, member)
    running = start(world, *IDLE, **options).until("started\n")
    job(world, "true", **options)
    create(wipe(member))
    # The first has an identity of the volume, and the second only its copy.
    restarted, lent = (start(world, *IDLE, **options).until("started\n") for _ in range(2))
    every = running, restarted, lent.until("does not match"), start(world, *IDLE, env=exported).until("does not match")
    assert {password(it) for it in every} == {"swordfish"}

    # The member gets the CA, so that the containers trust it, but loses the master key before they can reach it.
    restore = "backup", "restore", backup, "--recovery-key", key, f"--name={member.name}", *placement(member)
    wipe(member).stop()
    run(member.build / "cfgctl", "--no-start", "--timeout=0.2", *restore, "--yes", env=member.env())
    for keys in list(member.dir.rglob("master-keys")):
        shutil.rmtree(keys)
    member.start()
    member.ctl("put", "/shop/n", "8")
    for container in every:
        if knows_token:
            eventually(lambda it=container: it.exec(*PHP, "-r", "echo cfgstore_get('/shop/n');").endswith("8"))
        else:
            container.until("not know the token")
    assert {password(it) for it in every} == {"swordfish"}
    if knows_token:
        assert job(world, *PASSWORD, env=exported).endswith("swordfish")
        member.ctl("env", "unlock", key)
        member.ctl("env", "set", "shop/prod", "DB_PASSWORD=rotated")
        eventually(lambda: {password(it) for it in every} == {"rotated"})


def test_a_pod_reads_the_agent_of_its_node_during_an_outage(world):
    cluster, shared = world.cluster(1), {"volume": folder(world), "shm": folder(world)}
    cluster[0].ctl("put", "/shop/n", "3")
    agent = "cfgstored", f"--endpoints={cluster.endpoints}", "--data-dir=/var/lib/cfgstore/node"
    env = {"CFGSTORE_ENDPOINTS": "unix:///var/lib/cfgstore/node/cfgstore.sock"}
    node = Container(world, *agent, **shared)
    eventually(lambda: list(shared["volume"].glob("node/last.snap")))
    cluster[0].stop()
    probe = "curl", "-s", "--unix-socket", shared["volume"] / "node/cfgstore.sock", "http://localhost/health"
    eventually(lambda: "NOT FOLLOWING" in run(*probe).stdout)
    assert job(world, *PHP, "-r", "echo cfgstore_get('/shop/n');", env=env, **shared).endswith("3")
    assert node.stop() == 0


def test_the_first_format_of_the_copy_opens(world):
    """Its cluster no longer exists. Never change these two files."""
    token, copy = ((Path(__file__).parent / "exported-copy-1" / it).read_text() for it in ("token", "copy"))
    env = {TOKEN: token, NAME: "shop/prod", COPY: app_file(world, "copy", copy), TIMEOUT: "0.1"}
    show = "printenv", "DB_PASSWORD", "URL", "HTTP_TIMEOUT", "TITLE"
    assert "swordfish\ndb:swordfish\n5\nGrüße\n$x\n" in job(world, *show, env=env, outside=("unshare", "--net"))
