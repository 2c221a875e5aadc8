"""Takes locks through every mix of an old and a new extension, agent and member, in one cluster."""

import itertools
import json

from harness import Cluster, eventually, free_port
from harness.jobs import Job

# What a holder calls, and a call that it keeps out.
CALLS = {
    "lock": ("lock('%s', ttl: 3600", "lock('%s'"),
    "rwlock": ("writeLock('%s', ttl: 3600", "readLock('%s'"),
    "semaphore": ("semaphore('%s', 1, ttl: 3600", "semaphore('%s', 1"),
}
ATTEMPT = """(function () use ($c) { try { $c->%s); } catch (Cfgstore\\Exception\\LockBusyException $e) {
    return ['pid' => $e->holderPid]; } })()""".replace("\n", "")
IS_LOST = """(function () use ($c, $held) { try { %s; } catch (Cfgstore\\Exception\\LockLostException) {
    return true; } })()""".replace("\n", "")


class MixedLocks:
    def __init__(self, world, old_build):
        self.world = world
        self.builds = {"old": old_build, "new": world.build}

    def run(self):
        members = self.start_members()
        routes = self.start_routes(members)
        for number, (holder, kind) in enumerate(itertools.product(routes, CALLS)):
            self.contend(members["new"], f"/shop/{number}/", kind, holder, routes)
        for number, holder in enumerate(routes):
            self.share(f"/shared/{number}", holder, routes)
        # Every other route has the new extension.
        for number, holder in enumerate(routes[1::2]):
            self.overtake(members["new"], f"/fenced/{number}", holder, routes)

    def start_members(self):
        peers = {age: f"http://127.0.0.1:{free_port()}" for age in self.builds}
        flags = ["--initial-cluster", ",".join(f"{age}={url}" for age, url in peers.items())]
        # A busy machine must not cause further elections.
        flags += ["--listen-client-urls", "http://127.0.0.1:0", "--election-timeout=5000"]
        members = {
            age: self.world.host(age, "--name", age, "--listen-peer-urls", url, *flags, build=self.builds[age])
            for age, url in peers.items()
        }
        Cluster(members.values()).start()
        return members

    def start_routes(self, members):
        """Returns a PHP process for each mix."""
        routes = []
        for agent_age, member_age in itertools.product(self.builds, repeat=2):
            name = f"{agent_age}-agent-of-{member_age}"
            agent = self.world.host(name, "--endpoints", members[member_age].url, build=self.builds[agent_age]).start()
            for build in self.builds.values():
                agent.build = build
                routes.append(Job(self.world, agent, f"cfgstore.endpoints={agent.socket}"))
        return routes

    def contend(self, new_member, name, kind, holder, routes):
        def listed():
            (lock,) = json.loads(new_member.ctl("--json", "locks", name))["locks"]
            return lock

        take, rival = (call % name for call in CALLS[kind])
        token = holder(f"($held = $c->{take}))->token")
        pid = holder.process.pid
        assert [(caller["pid"], caller["token"]) for caller in listed()["holders"]] == [(pid, token)]

        for route, wait in itertools.product(routes, (0, 0.01)):
            refusal = route(ATTEMPT % f"{rival}, wait: {wait}")
            assert refusal == {"pid": pid}, (kind, holder, route, wait)

        # The waiter differs from the holder in all three programs.
        waiter = routes[-1 - routes.index(holder)]
        waiter.send(f"($held = $c->{take}, wait: 3600))->token")
        eventually(lambda: listed()["waiters"], "the waiter")
        holder("$held->release()")
        assert json.loads(waiter.process.stdout.readline()) > token
        waiter("$held->release()")

    def share(self, name, first, routes):
        """An old and a new holder share a read lock and two permits, and each alone still keeps writers out."""
        holders = first, routes[-1 - routes.index(first)]
        for holder in holders:
            holder(f"($reader = $c->readLock('{name}/r', ttl: 3600))->token")
            holder(f"($permit = $c->semaphore('{name}/s', 2, ttl: 3600))->token")
        pids = [holder.process.pid for holder in holders]
        for route in routes:
            assert route(ATTEMPT % f"semaphore('{name}/s', 2")["pid"] in pids

        for holder in holders:
            for route in routes:
                assert route(ATTEMPT % f"writeLock('{name}/r'")["pid"] in pids
            holder("[$reader->release(), $permit->release()]")

    def overtake(self, new_member, name, holder, routes):
        """A new extension's writes are fenced through old agents and members too, when an old one takes over."""
        holder(f"($held = $c->lock('{name}', ttl: 3600))->token")
        holder(f"$c->put('{name}', 1)")
        (lock,) = json.loads(new_member.ctl("--json", "locks", name))["locks"]
        new_member.ctl("lease", "revoke", lock["holders"][0]["lease"])
        successor = routes[-1 - routes.index(holder)]
        successor(f"$c->withLock('{name}', fn () => $c->put('{name}', 2), wait: 3600)")

        assert holder(IS_LOST % f"$c->put('{name}', 1)")
        assert holder(IS_LOST % "$held->release()")
        assert new_member.ctl("get", name) == "2\n"
