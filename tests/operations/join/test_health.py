"""Every display of health agrees on each failure, and the printed next step repairs it.

A row of the table is a generator. It causes a failure, yields the expected findings, and receives their remedies.
When it ends, every display must be healthy.
"""

import contextlib
import json
import re
import shlex
import shutil

import pytest
from foreign.monitoring.servers import FETCH
from harness import ROOT, eventually, run

from operations.join.displays import Displays, ask, troubles
from operations.join.joining import (
    add_host,
    add_member,
    confirm_backup,
    create,
    placement,
    shifted_clock,
    token,
    voters,
)

pytestmark = [pytest.mark.long, pytest.mark.isolated, pytest.mark.fetches(FETCH)]
pytestmark.append(pytest.mark.fetches(ROOT / "scripts/build-console.sh", "--with-tools"))
# Only the test's own network namespace has these.
OLD, NEW = "192.0.2.1", "192.0.2.2"
FAILURES = []


def failure(*alerts, start=lambda world: create(world.store(name="a"))):
    """Adds a row. `alerts` are those that fire beside the two which repeat the status."""
    return lambda row: FAILURES.append(pytest.param(start, row, alerts, id=row.__name__))


def follow(remedy, *hosts, **values):
    """Runs the printed commands in turn, each on its host. None skips an alternative."""
    commands = re.findall(r"`(?:sudo )?cfgctl ([^`]+)`", remedy)
    printed = ""
    for host, command in zip(hosts, commands[: len(hosts)], strict=True):
        if host:
            words = [values.get(word, word) for word in shlex.split(command)]
            printed = host.ctl(*words, *["--yes"] * ("restore" in words), stdin=printed if "join" in words else "")


def grow(world, a):
    others = [add_member(a, world.store(name=name)) for name in "bc"]
    eventually(lambda: len(voters(a)) == 3)
    return others


def copy_disk(world, host):
    host.stop()
    copy = world.dir / f"copy-of-{host.name}"
    run("cp", "-a", host.dir, copy)
    (copy / "mirror").unlink(missing_ok=True)
    host.start()
    return copy


def revert(host, copy):
    host.remove()
    shutil.rmtree(host.dir)
    copy.rename(host.dir)
    host.start()


def move(host):
    host.stop()
    run("ip", "address", "del", f"{OLD}/32", "dev", "lo")
    run("ip", "address", "replace", f"{NEW}/32", "dev", "lo")
    host.start(wait=False)


@failure()
def dead_member(world, a):
    grow(world, a)[1].kill()
    follow((yield ["problem member: member c is down"]), a)


def manual_cluster(world):
    world.members = world.cluster(3)
    world.agent(world.members)
    return world.members[0]


@failure(start=manual_cluster)
def dead_member_of_a_manual_cluster(world, a):
    world.members[2].kill()
    follow((yield ["problem member: member member3 is down"]), a)


@failure("CfgstoreNoLeader")
def lost_majority(world, a):
    for member in grow(world, a):
        member.kill()
    follow((yield ["problem leader", "problem member", "problem member"]), a, a)


@failure("CfgstoreNoSpace")
def alarm(world, a):
    header = a.call("maintenance/status")["header"]
    a.call("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": header["member_id"]})
    follow((yield ["problem alarm"]), a, a, a, REVISION=header["revision"])


@failure()
def dead_hosts_among_retired_ones(world, a):
    hosts = [add_host(a, world.store(name=name)) for name in ("web1", "web2")]
    variables = {"CFGSTORE_JOIN_TOKEN": token(a, "host", "--reusable", "--ttl=365d")}
    run("hostname", "auto")
    for number in range(8):
        world.host(f"auto{number}", variables=variables).start().stop()
    hosts[0].kill()
    hosts[1].stop()
    remedy = yield ["problem host: 2 hosts are gone: web1, web2"]
    assert len(re.findall(r"^web\d +host +gone", a.try_ctl("cluster", "status").stdout, re.M)) == 2
    follow(remedy, hosts[0].start(), a, NAME="web2")


@failure()
def expiring_token(world, a):
    variables = {"CFGSTORE_JOIN_TOKEN": token(a, "host", "--reusable", "--ttl=1h")}
    yield []
    world.host("first", variables=variables).start().stop()
    assert "token extend" in (yield ["warning token"])
    a.variables |= shifted_clock("+2h")
    assert "has expired" in a.restart().ctl("cluster", "status")
    follow((yield ["warning token"]), a)
    world.host("second", variables=variables | a.variables).start()


@failure()
def clone(world, a):
    web = add_host(a, world.store(name="web"))
    copy = world.host(copy_disk(world, web)).start()
    follow((yield ["warning clone: cloned machines share the identity of web"]), a, copy, NEW="web2")
    for host in web, copy:
        host.ctl("put", "/a", "1")


@failure()
def clone_with_the_same_path_outlives_its_original(world, a):
    web = add_host(a, world.store(name="web"))
    copy = world.host(copy_disk(world, web))
    script = f"mount --bind {copy.dir} {web.dir} && exec {web.build}/cfgstored --data-dir {web.dir}"
    copy.program = ["unshare", "--mount", "sh", "-c", f"mount -t tmpfs tmpfs /dev/shm && {script}"]
    copy.start()
    yield ["warning clone: cloned machines"]
    web.kill()
    follow((yield ["warning clone: a machine is gone"]), a, copy, NEW="web2")
    follow((yield ["problem host: host web is gone"]), None, a)


@failure()
def missing_keyring(world, a):
    keys = world.dir / "keys.json"
    a.ctl(f"--keyring={keys}", "keys", "new", "--pattern=/shop/*")
    a.ctl(f"--keyring={keys}", "put", "/shop/db", '{"password": "x"}')
    web, blog = (add_host(a, world.store(name=name), f"--prefix=/{name}/") for name in ("shop", "blog"))
    read = 'try { echo (new Cfgstore\\Client())->get("/shop/db.password"); } catch (Exception) { echo "failed"; }'

    def doctor(host, **settings):
        settings = {name: {"value": str(value), "source": ""} for name, value in settings.items()}
        program = {"name": "PHP", "settings": settings, "environment": {}, "has_root_master": False, "private_dirs": []}
        return host.ctl("doctor", "--probe", stdin=json.dumps(program))

    assert "cfgstore.keyring=" in doctor(web, timeout=60) and "no keyring" not in doctor(blog, timeout=60)
    assert web.php(read) == "failed"
    assert "cfgctl doctor" in (yield ["warning secrets: PHP has failed to decrypt"])
    assert web.php(read, f"cfgstore.keyring={keys}") == "x" and "no keyring" not in doctor(web, keyring=keys)


@failure()
def link_without_keys(world, a):
    a.ctl("env", "create", "shop/prod")
    a.ctl("env", "set", "shop/prod", "DB_PASSWORD=x")
    a.ctl("env", "recovery-key", world.dir / "recovery.key")
    confirm_backup(a)
    (links := world.dir / "links").write_text("/srv/shop = shop/prod\n")
    add_host(a, world.host("web", variables={"CFGSTORE_LINKS": str(links)}).start())
    follow((yield ["warning secrets: shop/prod is linked without the keys of its secrets on web"]), a)


@failure()
def forgotten_override(world, a):
    a.ctl("env", "create", "shop/prod")
    a.ctl("env", "set", "shop/prod", "DB_HOST=db1")
    a.ctl("env", "recovery-key", world.dir / "recovery.key")
    web = add_host(a, world.store(name="web"), "--env=shop/prod")
    web.ctl("env", "override", "shop/prod", "DB_HOST=db2")
    remedy = yield ["warning host: an override outranks the stored DB_HOST of shop/prod on web"]
    a.ctl("env", "set", "shop/prod", "DB_HOST=db2")
    follow(remedy, web)


@failure()
def moved_member(world, a):
    add_member(a, world.store(name="b"))
    c = world.store(name="c")
    c.ctl("join", token(a, "member"), "--name=c", f"--address={OLD}", *placement(c)[1:])
    eventually(lambda: len(voters(a)) == 3)
    move(c)
    remedy = yield [f"problem address: member c no longer has its address https://{OLD}"]
    eventually(lambda: [it["remedy"] for it in troubles(ask(c, "cluster", "status")[0])] == [remedy])
    follow(remedy, a, c, NEW=NEW)


@failure(start=lambda world: world.store(name="a"))
def moved_leader(world, a):
    a.ctl("cluster", "create", "--name=a", f"--address={OLD}")
    b, _ = grow(world, a)
    run("sh", "-ec", f"ip address del {OLD}/32 dev lo; ip address replace {NEW}/32 dev lo")
    eventually(lambda: b.try_ctl("put", "/a", "1").returncode == 0)
    a.ctl("join", token(b, "member"), f"--address={NEW}")
    yield []


@failure()
def rule_without_its_role(world, a):
    a.ctl("role", "add", "shop")
    add_host(a, world.store("--local-access=user:33=shop", name="web"))
    follow((yield ['warning host: an access rule grants nothing without the role "shop" on web']), a)


@failure()
def member_without_its_log(world, a):
    b, _ = grow(world, a)
    b.kill()
    run("rm", "-rf", "identity", "wal", "snapshot", "checkpoint", "progress", cwd=b.dir)
    b.start()
    follow((yield ["problem member: member b is down, and its machine runs as an application host"]), a, b)


@failure(start=lambda world: world.store(name="a"))
def moved_only_member(world, a):
    a.ctl("cluster", "create", "--name=a", f"--address={OLD}")
    move(a)
    follow((yield ["problem address: member a no longer has its address"]), a, a, NEW=NEW)


@failure(start=lambda world: world.store(name="a"))
def member_behind_nat(world, a):
    a.ctl("cluster", "create", "--name=a", "--address=192.0.2.3", "--nat")
    a.restart()
    yield []


@failure()
def reverted_disks(world, a):
    machines = grow(world, a)[1], world.store(name="web")
    unjoined = copy_disk(world, machines[1]).rename(world.dir / "unjoined")
    add_host(a, machines[1])
    copies = [copy_disk(world, it) for it in machines]
    a.ctl("put", "/a", "1", "--wait", "--wait-timeout=60")
    for machine, copy in zip(machines, copies, strict=True):
        revert(machine, copy)
    yield []
    assert [it.php('echo (new Cfgstore\\Client())->get("/a");') for it in machines] == ["1", "1"]
    revert(machines[1], unjoined)
    follow((yield ["problem host: host web is gone"]), None, a)


@pytest.mark.parametrize(("start", "row", "alerts"), FAILURES)
def test_the_displays_agree_and_their_next_step_repairs(world, start, row, alerts):
    run("ip", "address", "replace", f"{OLD}/32", "dev", "lo")
    member = start(world)
    # Until then, doctor alone reports a problem.
    member.try_ctl("env", "recovery-key", world.dir / "recovery.key")
    displays, steps, remedy = Displays(world, member), row(world, member), None
    with contextlib.suppress(StopIteration):
        while True:
            remedy = displays.show(*steps.send(remedy), alerts=alerts)
    displays.show()
