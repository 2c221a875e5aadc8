"""`cfgctl cluster status`, and the other commands that concern every member."""

import json

from harness import PATIENCE_SECS, eventually, free_port, run

from operations.join.joining import add_host, add_member, create, placement, restore_after_loss, three_members, token


def status(host):
    done = host.try_ctl("cluster", "status", "--json")
    found = json.loads(done.stdout)
    assert done.returncode == (0 if found["healthy"] else 1)
    return found


def states(host, part):
    return {node["name"]: node["state"] for node in status(host)[part]}


def screen(host):
    return host.try_ctl("cluster", "status").stdout


def complaints(host):
    """Returns what `doctor` finds wrong with this store. The whole command would also examine other tests' php-fpm."""
    program = {"name": "PHP", "settings": {}, "environment": {}, "has_root_master": False, "private_dirs": []}
    findings = json.loads(host.ctl("doctor", "--probe", stdin=json.dumps(program)))["findings"]
    unrelated = "store", "php", "python", "rights", "space", "versions", "service"
    related = [it for it in findings if it["topic"] not in unrelated]
    assert any(it["topic"] not in ("certificate", "mirror", "server") for it in related), findings
    return " ".join("{message} ({detail})".format(**it) for it in related if it["level"] != "ok")


def test_a_single_host_gets_advice_and_shows_its_alarm(world):
    host = world.store()
    assert "cfgctl cluster create" in host.ctl("cluster", "status")
    member = host.call("maintenance/status")["header"]["member_id"]
    host.call("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": member})
    assert not status(host)["healthy"]
    assert "cfgctl alarm disarm" in screen(host)


def test_a_cluster_that_is_set_up_by_hand_gets_its_own_commands(world):
    a, _, c = world.cluster(3)
    eventually(lambda: status(a)["failures_tolerated"] == 1)
    eventually(lambda: a.ctl("member", "add", "new", "--learner", f"--peer-urls=http://127.0.0.1:{free_port()}"))
    c.pause()
    eventually(lambda: "cfgctl member remove" in screen(a))
    eventually(lambda: sorted(states(a, "members").values()) == ["down", "joining", "up", "up"])
    assert 'cfgstore_health_level{topic="member"} 2' in a.ctl("metrics")


def test_many_hosts_fit_on_one_screen(world):
    host = world.store()
    for number in range(200):
        host.request("POST", "/v3/hosts/report", {"instance": number + 1, "name": f"web{number}", "stopped": True})
    assert len(status(host)["hosts"]) >= 200
    assert len(screen(host).splitlines()) <= 24


def test_a_copy_is_told_from_a_restart(world):
    a = create(world.store())
    web = add_host(a, world.store())
    web.kill()
    web.start()
    for number in range(3):
        a.ctl("put", "/a", str(number))
    eventually(lambda: [(it["state"], it["lag"]) for it in status(a)["hosts"]] == [("up", 0)])
    assert a.try_ctl("hosts").stdout.count(f"host:{web.name}") == 1
    assert "clone" not in screen(a)
    # A running agent renames files, which would fail the copying.
    web.pause()
    run("cp", "-a", web.dir, world.dir / "copy")
    web.resume()
    (world.dir / "copy/mirror").unlink()
    copy = world.host("copy").start()
    eventually(lambda: f"share the identity of {web.name}" in screen(a))
    assert "--name NEW" in screen(copy)
    assert "clone" not in screen(add_host(a, world.store()))


def test_each_loss_of_a_member_names_the_next_command(world):
    a, b, c = three_members(world)
    web = add_host(a, world.store())
    eventually(lambda: (found := status(b))["failures_tolerated"] == 1 and len(found["findings"]) == 2)
    assert all(advice in b.ctl("cluster", "status") for advice in ("never leave", "not sealed"))
    c.kill()
    eventually(lambda: f"cfgctl cluster remove {c.name}" in screen(b))
    assert f"member {c.name} is down" in complaints(a)
    a.call("nodes/rotateca")
    eventually(lambda: f"rotation waits for {c.name}\n" in screen(a))
    b.kill()
    assert "cfgctl backup restore" in (text := screen(a)) and f"remove {b.name}" not in text
    a.kill()
    eventually(lambda: web.call("agent/status").get("last_error", ""))
    assert "cut off" in screen(web) and "cut off" in complaints(web)
    a.start(wait=False)
    found = status(a)
    assert (found["healthy"], found["failures_tolerated"]) == (False, 0)


def test_commands_work_through_the_socket_of_each_kind_of_host(world):
    a = create(world.store())
    b = add_member(a, world.store())
    web = add_host(b, world.store(), "--prefix=/shop/")
    a.ctl("env", "recovery-key", world.dir / "recovery.key")
    for host in a, b, web:
        assert "3 of 3 live hosts" in host.try_ctl("put", "/shop/n", "1", "--wait", "--wait-timeout=60").stderr
        assert host.ctl("endpoint", "health", "--cluster").count("is healthy") == 2
        assert host.ctl("endpoint", "status", "--cluster").count("https://") == 2
        assert "warning" not in host.ctl("status")
        eventually(lambda host=host: not complaints(host))
    for host in a, b:
        eventually(lambda host=host: host.try_ctl("hosts").stdout.count("current") == 3)
        assert [member["role"] for member in status(host)["members"]] == ["leader", "learner"]
    assert "on a member" in web.ctl("cluster", "status")
    assert "denied" in web.try_ctl("hosts").stderr
    for number, host in enumerate((a, b, web), 1):
        host.ctl("put", "/shop/released", str(number), "--propose", "--comment=Raise it")
        start = "release", "start", number, "--steps=50%,100%", "--follow"
        following = world.spawn(host.build / "cfgctl", f"--endpoints={host.socket}", *start)
        eventually(lambda number=number: a.ctl("release", "withdraw", str(number), "--reason=Enough"))
        assert following.wait(PATIENCE_SECS) == 11, following.log()
    web.pause()
    assert a.try_ctl("put", "/shop/n", "2", "--wait", "--wait-timeout=1").returncode == 8
    web.resume()

    eventually(lambda: states(a, "hosts") == {web.name: "up"})
    web.stop()
    eventually(lambda: f"cfgctl cluster remove {web.name}" in screen(a))
    web.start()
    for host in web, b:
        a.ctl("cluster", "remove", host.name)
        eventually(lambda host=host: host.call("agent/status").get("last_error", ""))
        eventually(lambda host=host: "was removed" in screen(host))
        eventually(lambda host=host: "was removed" in complaints(host))


def test_a_host_that_joined_after_the_restored_backup_is_told_to_join_again(world):
    a = create(world.store())
    file = a.ctl("backup", "create").strip()
    web = add_host(a, world.store())
    restore_after_loss(a, file)
    eventually(lambda: "until it joins again" in screen(web) and "until it joins again" in complaints(web))
    add_host(a, web).ctl("put", "/a", "1")


def test_nothing_waits_for_a_removed_machine(world):
    a, b, c = three_members(world)
    web = add_host(a, world.store())
    eventually(lambda: all(f"{host.name} " in a.try_ctl("hosts").stdout for host in (a, b, c, web)))
    for lost in c, web:
        lost.kill()
        a.ctl("cluster", "remove", lost.name)
    assert "2 of 2 live hosts" in a.try_ctl("put", "/a", "1", "--wait", f"--wait-timeout={PATIENCE_SECS}").stderr


def test_a_reusable_token_that_lacks_the_new_members_is_reported(world):
    a = create(world.store())
    early = token(a, "host", "--reusable", "--ttl=1h")
    assert "reusable tokens" not in screen(a)
    add_member(a, world.store())
    assert "reusable tokens" in screen(a)
    token(a, "host", "--reusable", "--ttl=1h")
    a.ctl("token", "revoke", early)
    assert "reusable tokens" not in screen(a)


def test_the_address_of_another_machine_creates_no_cluster(world):
    host = world.store()
    refused = host.try_ctl("cluster", "create", "--address=192.0.2.1", *placement(host)[1:])
    assert "not an address of this host" in refused.stderr
    assert "in no cluster" in screen(host)
