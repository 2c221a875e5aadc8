"""What a cluster makes of containers that come and go."""

import itertools
import json
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import BUILD, PATIENCE_SECS, eventually
from operations.join.joining import create, three_members, token
from features.releases.shop import STABLE, Release

from operations.containers.containers import folder
from operations.containers.deployment import SECRET, Balancer, Shop, Web

pytestmark = pytest.mark.root
# The job leaves the release of its lock to its end. All containers have one monotonic clock.
JOB = f"""$c = new Cfgstore\\Client(prefix: '/shop/');
    $lock = $c->lock('job', ttl: 3600, wait: {PATIENCE_SECS});
    echo hrtime(true), ' ';
    $c->put('jobs', $c->get('jobs', 0) + 1);
    echo hrtime(true);"""
NEVER_SLOW = {"slow_ms": 3_600_000}


def put_and_wait(member):
    """Returns the number of live hosts."""
    options = "--wait", f"--wait-timeout={PATIENCE_SECS // 2}", "--json"
    report = json.loads(member.ctl("put", "/shop/other", "1", *options).splitlines()[-1])
    assert report["confirmed"] and not report["not_awaited"], report
    return report["current"]


def wait_throughout(member, work):
    """Repeats `put --wait` for as long as `work` runs, and returns its result."""
    with ThreadPoolExecutor(1) as thread:
        working = thread.submit(work)
        while not working.done():
            put_and_wait(member)
        return working.result()


def status(member):
    return json.loads(member.ctl("cluster", "status", "--json"))


def check_displays(member, running):
    assert [it for it in status(member)["findings"] if it["topic"] in ("host", "clone")] == []
    text = member.ctl("cluster", "status")
    assert f"hosts up     {running} of {running}" in text and "gone" not in text, text
    assert member.ctl("hosts").count("host:app") == running


def counted(release, what):
    step = release.call("status")["release"]["steps"][-1]
    return sum(int(step.get(group, {}).get(what, 0)) for group in ("stable", "canary"))


@pytest.mark.parametrize("size, jobs", [(2, 4), pytest.param(10, 100, marks=pytest.mark.long)])
def test_a_deployment_disturbs_neither_requests_nor_a_canary(world, size, jobs):
    members = three_members(world)
    shop, last = Shop(world, members[0]), members[-1]
    release = Release(last, "fine").start("50%", wait_ms=0, min_requests=20, **NEVER_SLOW)
    # The step must outlast the deployment on any machine. A paused release is still judged.
    release.call("pause")

    def replace():
        for _ in range(size):
            balancer.webs.append(Web(shop))
            balancer.stop_oldest()
        for _ in range(size):
            balancer.stop_oldest()

    def return_with_jobs():
        for _ in range(size):
            balancer.webs.append(Web(shop))
        return shop.jobs(JOB, jobs, at_once=4)

    with Balancer([Web(shop) for _ in range(size)]) as balancer:
        wait_throughout(last, replace)
        put_and_wait(last)
        eventually(lambda: counted(release, "requests") == balancer.pages.total(), "the counts of every request")
        outputs = wait_throughout(last, return_with_jobs)
        release.call("pause", resume=True)
        release.wait_for("PUBLISHED")
    assert set(balancer.pages) == {f"{STABLE} {SECRET}", f"{release.candidates} {SECRET}"}

    held = sorted(tuple(map(int, it.split())) for it in outputs)
    assert all(end < start for (_, end), (start, _) in itertools.pairwise(held))
    assert int(last.ctl("get", "/shop/jobs")) == jobs
    assert put_and_wait(last) >= size
    for member in members:
        eventually(lambda member=member: check_displays(member, size))


def test_a_canary_adds_up_the_failures_of_each_run_of_a_container(world):
    member = create(world.store())
    shop, volume = Shop(world, member), folder(world)
    release = Release(member, "status").start("100%", **NEVER_SLOW)
    for failures in 10, 20:
        web = Web(shop, name="web", volume=volume)
        assert all("503" in web.get() for _ in range(10))
        web.stop()
        eventually(lambda failures=failures: counted(release, "failed") == failures)
    release.wait_for("WITHDRAWN")


@pytest.mark.long
def test_a_killed_container_holds_a_canary_even_when_it_is_due_to_be_forgotten(world):
    member = create(world.store())
    shop = Shop(world, member, "--forget-after=1m")
    release = Release(member, "fine").start("100%", **NEVER_SLOW)
    web = Web(shop, name="killed")
    web.get()
    eventually(lambda: counted(release, "requests") == 1)
    web.container.stop(signal.SIGKILL)
    shop.job("", name="later")
    eventually(lambda: "later-" not in member.ctl("cluster", "status"), secs=2 * PATIENCE_SECS, pause=2)
    assert "Host killed-" in release.call("status")["release"]["reason"]
    assert member.try_ctl("put", "/shop/other", "1", "--wait", "--wait-timeout=1").returncode == 8


@pytest.mark.long
def test_thirty_containers_join_at_once_beside_a_login_and_its_watch(world):
    member = three_members(world)[0]
    shop = Shop(world, member)
    member.ctl("user", "add", "editor", stdin="password\n")
    member.ctl("user", "grant-role", "editor", "root")
    login = {"Authorization": member.call("auth/authenticate", {"name": "editor", "password": "password"})["token"]}
    watch = world.spawn(BUILD / "cfgctl", "--user=editor:password", "watch", "/shop/other", env=member.env())
    eventually(lambda: member.ctl("put", "/shop/other", '"before"') and "before" in watch.log())

    assert shop.jobs("echo getenv('DB_PASSWORD');", 30, at_once=30) == [SECRET] * 30
    assert "editor" in member.call("auth/user/list", headers=login)["users"]
    member.ctl("put", "/shop/other", '"after"')
    eventually(lambda: "after" in watch.log())
    assert "cfgctl:" not in watch.log()
    eventually(lambda: check_displays(member, 0))


@pytest.mark.long
def test_the_oldest_of_very_many_jobs_are_forgotten_if_they_can_join_again(world):
    member = create(world.store())
    shop, volume = Shop(world, member), folder(world)
    reusable, shop.env = shop.env, shop.env | {"CFGSTORE_JOIN_TOKEN": token(member, "host", "--env=shop/prod")}
    shop.job("", name="once")
    shop.env = reusable
    shop.job("", name="oldest", volume=volume)
    shop.jobs("", 500, at_once=4)

    eventually(lambda: len(status(member)["hosts"]) == 501, pause=1)
    assert {it["name"].split("-")[0] for it in status(member)["hosts"]} & {"once", "oldest"} == {"once"}
    check_displays(member, 0)
    assert shop.job("echo getenv('DB_PASSWORD');", volume=volume) == SECRET
