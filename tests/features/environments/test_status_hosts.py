"""Which hosts `cfgctl env status` lists, and who may ask."""

from urllib.parse import urlsplit

import pytest
from operations.containers.containers import BIN
from operations.containers.test_entrypoint import shop, start
from features.environments.keys import PROD, STAGING, declare
from features.environments.status import hosts, until_current, until_found
from features.environments.unix_users import BLOG, SHOP, Users
from foreign.monitoring import fleet
from harness import eventually
from operations.join.joining import add_host, three_members

pytestmark = pytest.mark.root


def states(asker, *options):
    return {name: it["state"] for name, it in hosts(asker, *options).items()}


def test_a_silent_host_is_unknown_also_after_an_election(world):
    users, members = Users(world), three_members(world)
    declare(members[0], PROD, STAGING)
    web, frozen, other = (add_host(members[0], users.store(), "--env", it) for it in (PROD, PROD, STAGING))
    for host, environment in (web, PROD), (frozen, PROD), (other, STAGING):
        users.link(host, environment)
    until_current(members[1])
    assert states(members[2]) == {web.name: "current", frozen.name: "current"}

    frozen.pause()
    other.kill()
    members[0].ctl("env", "set", PROD, "DB_PASSWORD=second")
    assert states(members[0])[frozen.name] == "unknown"
    leader, asker, _ = sorted(members, key=lambda it: not it.leads())
    leader.stop()
    assert "cluster remove" in until_found(asker, "silent")
    until_current(asker, "--lost-after=10s")
    assert states(asker, "--lost-after=10s") == {web.name: "current", frozen.name: "lost"}
    frozen.resume()
    until_current(asker)

    frozen.stop()
    assert "stopped" in until_found(asker, "silent")
    assert "cluster remove" in asker.try_ctl("env", "forget", PROD, "--host", frozen.name).stderr
    asker.ctl("cluster", "remove", frozen.name)
    assert states(asker) == {web.name: "current"}


def test_a_host_that_reports_no_processes_is_unknown(world):
    (member,) = members = world.cluster(1)
    declare(member)
    address = urlsplit(members.endpoints)
    (connection,) = fleet.connect([(address.hostname, address.port)], 1, environments=0)
    with connection:
        eventually(lambda: states(member) == {"web-0.example.org": "unknown"})


def test_a_stopped_host_is_forgotten_until_it_reports_again(world):
    (member,) = members = world.cluster(1, "--bcrypt-cost=4")
    declare(member).enable_auth({"web": {"/": "read"}})
    member.ctl("env", "grant", PROD, "--agent=web")
    users = Users(world)
    web = users.store(f"--endpoints={members.endpoints}", *world.login("web"))
    users.link(web, PROD)
    until_current(member)
    (name,) = states(member)
    forget = "env", "forget", PROD, "--host", name
    assert member.try_ctl(*forget).returncode != 0

    for _ in range(2):
        web.stop()
        assert " ".join(forget) in until_found(member, "silent")
        member.ctl(*forget)
        assert states(member) == {}
        web.start()
        until_current(member)


def test_only_a_writer_may_ask(world):
    users = Users(world)
    host = declare(users.store())
    users.link(host, PROD, "--unix-user", BLOG, "--unix-writer", SHOP)
    assert '"hosts":[{' in users.ctl(host, SHOP, "env", "status", PROD, "--json").stdout
    denied = users.ctl(host, BLOG, "env", "status", PROD)
    assert (denied.returncode, denied.stdout) == (5, "") and "may change the environment" in denied.stderr
    assert users.ctl(host, BLOG, "env", "forget", PROD, "--outage-copy").returncode == 5
    assert "does not exist" in host.try_ctl("env", "status", "shop/none").stderr


def test_a_container_without_php_has_the_values_of_its_start(world):
    member, command = shop(world), ("/bin/sh", "-c", "echo started; exec /bin/sleep 3600")
    container = start(world, *command, env=member.settings | {"PATH": BIN}).until("started")
    member.ctl("env", "set", PROD, "DB_PASSWORD=second")
    until_found(member, "old_values")
    container.stop()
    assert hosts(member) == {}
