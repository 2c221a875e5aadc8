"""Runs the demo on its own store, and on etcd and on three members with only cfgstore.endpoints changed."""

import base64
import json
import re

import harness
import pytest
from harness import BUILD, ROOT


@pytest.fixture
def demo(world):
    def demo(action, **variables):
        env = harness.environment(CFGSTORE_BUILD_DIR=BUILD, CFGSTORE_DEMO_DIR=world.dir / "demo", **variables)
        process = world.spawn(ROOT / "examples/shop/demo.sh", action, env=env)
        assert process.wait() == 0, process.log()
        return process.log()

    yield demo
    demo("stop")


def assert_no_process_stays(world):
    assert harness.run("pgrep", "-af", world.dir / "demo", check=False).stdout == ""


def curl(*arguments):
    return harness.run("curl", "--silent", "--show-error", "--fail", *arguments).stdout


def visitors_with_the_flag(shop):
    return set(re.search(r'id="free_shipping">(.+)', curl(shop))[1].split(", "))


def change_banner(world, shop, printed, text):
    """Makes the calls of the console's page, at the address in the last line of `printed`."""
    console, code = re.search(r"(http://[0-9.:]+)/#code=(\S+)", printed.splitlines()[-1]).groups()
    assert harness.run("grep", "-rlsF", "--", code, world.dir / "demo", check=False).stdout == ""
    assert "console.js" in curl("--compressed", f"{console}/")
    assert "preact" in curl(f"{console}/licenses.txt")
    token = json.loads(curl(f"{console}/console/session", "-d", json.dumps({"code": code})))["token"]
    put = {"key": "/shop/theme", "value": json.dumps({"banner": text, "colour": "#900"})}
    body = json.dumps({name: base64.b64encode(value.encode()).decode() for name, value in put.items()})
    curl(f"{console}/v3/kv/put", "-H", f"Authorization: {token}", "-H", f"Origin: {console}", "-d", body)
    assert text in curl(shop)


def test_it_runs_twice_and_its_console_changes_the_shop(world, demo):
    demo("start")
    printed = demo("start")
    assert "requests with the change failed" in printed
    assert re.search(r"DB_HOST +db2.shop.internal +db.staging.internal", printed)
    shop = re.search(r"Open: +(\S+)", printed)[1]
    command = re.search(r"Try a flag: +(.+)", printed)[1]
    before = visitors_with_the_flag(shop)
    harness.run("env", *command.split())
    assert before < visitors_with_the_flag(shop)
    harness.run("env", *re.search(r"A variable: +(.+)", printed)[1].split())
    assert "shop_web@db3" in curl(shop)
    assert harness.run("grep", "-rlsF", "demo-password", world.dir / "demo", check=False).stdout == ""
    change_banner(world, shop, printed, "Set in the console")
    change_banner(world, shop, demo("console"), "Set at a new address")

    # `make demo` leaves its programs in a subfolder of the build, and `make demo-stop` must find them there.
    (world.dir / "build").mkdir()
    (world.dir / "build/demo").symlink_to(BUILD)
    env = harness.environment(CFGSTORE_BUILD_DIR="/nonexistent", CFGSTORE_DEMO_DIR=world.dir / "demo")
    harness.run("make", "demo-stop", f"BUILD={world.dir}/build", env=env, cwd=ROOT)
    assert_no_process_stays(world)


def test_a_stale_pid_file_ends_no_other_program(world, demo):
    other = world.spawn("tail", "-f", "/dev/null")
    (world.dir / "demo").mkdir()
    (world.dir / "demo/watch.log").touch()
    (world.dir / "demo/watch.pid").write_text(str(other.pid))
    demo("stop")
    assert other.poll() is None


def etcd(world):
    client, peer = (f"http://127.0.0.1:{harness.free_port()}" for _ in range(2))
    world.spawn("etcd", "--name=m", "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, f"--initial-cluster=m={peer}")
    return client


def members(world):
    return world.cluster(3).endpoints


@pytest.mark.parametrize("start", [etcd, members])
def test_it_runs_on(world, demo, start):
    endpoints = start(world)
    etcdctl = "env", "ETCDCTL_API=3", "etcdctl", f"--endpoints={endpoints}"
    harness.eventually(lambda: harness.run(*etcdctl, "endpoint", "health"))
    demo("start", ENDPOINTS=endpoints)
    assert "express_checkout" in harness.run(*etcdctl, "get", "/shop/features").stdout
    assert not (world.dir / "demo/store/wal").exists(), "an embedded store was started"
    demo("stop")
    assert_no_process_stays(world)
