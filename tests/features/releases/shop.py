"""php-fpm on a host of the harness, steady traffic for it, and the calls of a release."""

import base64
import collections
import contextlib
import itertools
import json
import threading
import time
from pathlib import Path

import harness

PAGE = Path(__file__).resolve().parent / "page.php"
STABLE = "good absent"


class Release:
    """A change set that gives /shop/mode a new value and creates /shop/partner."""

    def __init__(self, host, mode):
        def text(value):
            return base64.b64encode(value.encode()).decode()

        values = {"/shop/mode": mode, "/shop/partner": "new"}
        entries = [{"key": text(key), "value": text(json.dumps(value))} for key, value in values.items()]
        self.host, self.candidates = host, f"{mode} new"
        proposed = host.call("changesets/propose", {"description": mode, "apply": {"entries": entries}})
        self.id = proposed["change_set"]["id"]

    def call(self, method, **fields):
        return self.host.call(f"releases/{method}", {"id": self.id, **fields})["change_set"]

    def start(self, *steps, **plan):
        self.call("start", plan={"steps": steps, **plan})
        return self

    def wait_for(self, state):
        def reached():
            found = self.call("status")
            assert found["state"] == state, found
            return found

        return harness.eventually(reached)


def mirror_revision(host):
    return int(host.call("agent/status", {}).get("mirror_revision", 0))


def wait_until_shown(hosts, revision):
    for host in hosts:
        harness.eventually(lambda host=host: mirror_revision(host) >= int(revision))


class Pool(harness.Fpm):
    """php-fpm for one host."""

    def __init__(self, world, host, workers=4):
        settings = "display_errors=0", "cfgstore.subject_cookie=visitor"
        super().__init__(world, f"cfgstore.data_dir={host.dir}", *settings, workers=workers)
        harness.eventually(lambda: self.get("other") == "other")

    def get(self, query="", **fields):
        """Returns the page, or None if the request has failed."""
        head, body = self.respond(PAGE, query, **fields)
        return body if body and "Status: 5" not in head else None

    def pages(self, count):
        return collections.Counter(self.get() for _ in range(count))


class Traffic(contextlib.AbstractContextManager):
    """Sends requests to the pools in turn, without waiting for those that hang. `pages` has the results."""

    MAX_OPEN = 50

    def __init__(self, pools, per_second=100):
        self.pages, self.is_over, self.places = [], threading.Event(), threading.Semaphore(self.MAX_OPEN)
        self.sender = threading.Thread(target=self.send, args=(pools, per_second), daemon=True)
        self.sender.start()

    def send(self, pools, per_second):
        began = time.monotonic()
        for number, pool in enumerate(itertools.cycle(pools)):
            if self.is_over.wait(began + number / per_second - time.monotonic()):
                return
            if self.places.acquire(blocking=False):
                threading.Thread(target=self.request, args=(pool,), daemon=True).start()

    def request(self, pool):
        with contextlib.suppress(OSError):
            self.pages.append(pool.get())
        self.places.release()

    def __exit__(self, *_):
        self.is_over.set()
        self.sender.join()


def leader_of(cluster):
    def find():
        return next((member for member in cluster if member.process.poll() is None and member.leads()), False)

    return harness.eventually(find, "a leader")


def fleet(world, size, flags=lambda number: ()):
    """Returns three members, their agents and a pool for each, once the members know that these run PHP."""
    cluster = world.cluster(3)
    cluster[0].ctl("put", "/shop/mode", '"good"')
    agents = [world.agent(cluster, *flags(number)) for number in range(size)]
    pools = [Pool(world, agent) for agent in agents]
    for member in cluster:

        def knows_all(member=member):
            hosts = member.call("hosts/list", {}).get("hosts", [])
            return sum(bool(host["report"].get("pools")) for host in hosts) == size

        harness.eventually(knows_all)
    enable_releases(agents, pools)
    return cluster, agents, pools


def enable_releases(agents, pools):
    """Runs the store's first release. It makes each agent load the store again, and until then a mirror can have the
    revision of a step without its records. `wait_until_shown` is reliable only afterwards."""
    release = Release(agents[0], "better").start("100%", manual=True)
    for pool in pools:
        harness.eventually(lambda pool=pool: pool.get() == release.candidates)
    wait_until_shown(agents, release.call("withdraw")["revision"])
