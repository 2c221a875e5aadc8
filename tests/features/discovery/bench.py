#!/usr/bin/python3
"""Measures look-ups in PHP, and the CPU time and memory of DNS and Consul's API beside Consul."""

import argparse
import itertools
import json
import os
import re
import socket
import statistics
import struct
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import harness
from features.discovery import foreign

SETUP = """\
{version}, {cores} cores. Each system has three servers and two agents on loopback, {services} services of 10 instances,
and as many keys of 256 bytes as instances. One agent has 20 of the instances and gets all requests, on 8 open
connections. CPU time is that of this agent and the servers. Figures are medians of {rounds} rounds of {requests}
requests, in which the systems take turns."""
INSTANCES_PER_SERVICE = 10
OWN_INSTANCES = 20
VALUE_BYTES = 256
CONNECTIONS = 8
IDLE_SECS = 5
DNS_TYPES = {"A": 1, "SRV": 33}
EDNS_4096 = b"\0" + struct.pack(">HHIH", 41, 4096, 0, 0)


class System:
    def __init__(self, servers, agent, other):
        self.servers, self.agent, self.other = servers, agent, other

    def load(self, services):
        def put(host, path, body):
            response = host.http("PUT", f"/v1/{path}", body)
            assert response.status == 200, response.text

        for number in range(services * INSTANCES_PER_SERVICE):
            put(self.agent, f"kv/bench/key{number}", VALUE_BYTES * "x")
            put(self.agent if number < OWN_INSTANCES else self.other, "agent/service/register", {
                "Name": f"service{number % services}", "ID": f"instance{number}", "Tags": ["v1"], "Port": 8080,
                "Address": f"127.0.1.{1 + number // services}", "Check": {"TTL": "10h", "Status": "passing"},
            })
        count = services * INSTANCES_PER_SERVICE
        harness.eventually(lambda: self.agent.http("GET", "/v1/health/state/passing").text.count('"service:') == count)

    def cpu_secs(self):
        # This is the kernel's id of a process's CPU clock, as clock_getcpuclockid computes it.
        return sum(time.clock_gettime(~host.process.pid << 3 | 2) for host in (*self.servers, self.agent))

    def agent_mib(self, *fields):
        status = Path(f"/proc/{self.agent.process.pid}/status").read_text()
        return sum(int(re.search(rf"{field}:\s*(\d+)", status)[1]) for field in fields) / 1024


def start_cfgstore(world):
    members = world.cluster(3)
    return System(members, foreign.agent(world, members, "web1"), foreign.agent(world, members, "web2"))


def start_consul(world):
    serving = {"server": True, "bootstrap_expect": 3}
    first = foreign.RealConsul(world, "server0", **serving)
    joining = {"retry_join": [first.gossip], "retry_interval": "1s"}
    servers = [first, *(foreign.RealConsul(world, f"server{n}", **serving, **joining) for n in (1, 2))]
    agents = [foreign.RealConsul(world, name, **joining) for name in ("web1", "web2")]
    return System(servers, *(agent.ready() for agent in agents))


class Dns:
    def __init__(self, host):
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.settimeout(harness.PATIENCE_SECS)
        self.socket.connect(("127.0.0.1", host.dns_port))

    def send(self, question):
        name, kind = question.split()
        labels = b"".join(bytes([len(label)]) + label.encode() for label in [*name.split("."), ""])
        header = struct.pack(">6H", 1, 0, 1, 0, 0, 1)
        self.socket.send(header + labels + struct.pack(">HH", DNS_TYPES[kind], 1) + EDNS_4096)

    def receive(self):
        answers = int.from_bytes(self.socket.recv(4096)[6:8])
        assert answers == INSTANCES_PER_SERVICE, f"an answer has {answers} records"


class Http:
    def __init__(self, host):
        self.socket = socket.create_connection(("127.0.0.1", urlsplit(host.consul).port), harness.PATIENCE_SECS)
        self.input = self.socket.makefile("rb")

    def send(self, path):
        self.socket.sendall(f"GET /v1/{path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())

    def receive(self):
        head = b"".join(iter(lambda: self.input.readline().rstrip(b"\n") or b"\r", b"\r")).lower()
        if length := re.search(rb"content-length: (\d+)", head):
            body = self.input.read(int(length[1]))
        else:
            body = b""
            while size := int(self.input.readline(), 16):
                body += self.input.read(size + 2)[:-2]
            self.input.readline()
        is_whole = body.count(b'"Checks":') == INSTANCES_PER_SERVICE or body.count(b'"Value":"') == 1
        assert head.startswith(b"http/1.1 200") and is_whole, head + body[:300]


def cpu_micros(system, protocol, questions, requests):
    """Returns the CPU time of the servers and the agent per request."""
    with ExitStack() as stack:
        clients = [protocol(system.agent) for _ in range(CONNECTIONS)]
        for client in clients:
            stack.enter_context(client.socket)
        questions, batches, before = itertools.cycle(questions), requests // CONNECTIONS, system.cpu_secs()
        for _ in range(batches):
            for client in clients:
                client.send(next(questions))
            for client in clients:
                client.receive()
        return (system.cpu_secs() - before) / (batches * CONNECTIONS) * 1e6


def row(name, own, peer, unit, target=None, ratios=()):
    ratio = statistics.median(ratios) if ratios else own / peer
    spread = f"({min(ratios):.2f} to {max(ratios):.2f})" if ratios else ""
    verdict = f"at most {target}: {'met' if ratio <= target else 'MISSED'}" if target else ""
    print(f"{name:<32} {own:>8.1f} {unit:<3} {peer:>8.1f} {unit:<3} {ratio:>6.2f} {spread:<17} {verdict}", flush=True)


def row_of_rounds(name, own, peer, unit, target):
    ratios = [a / b for a, b in zip(own, peer)]
    row(name, statistics.median(own), statistics.median(peer), unit, target, ratios)


def heading(title, own, peer):
    print(f"\n{title:<32} {own:>12} {peer:>12} {'ratio':>6}")


def measure_php(agent, rounds):
    command = [*agent.php_command("")[:-2], Path(__file__).with_suffix(".php")]
    arguments = rounds, "/bench/key0", "service0", INSTANCES_PER_SERVICE
    times = json.loads(harness.run(*command, *arguments, env=agent.env()).stdout)
    get = times.pop("get")
    heading("PHP", "look-up", "get")
    for name, nanos in times.items():
        row_of_rounds(name, nanos, get, "ns", 2)


def measure_cpu(systems, options):
    services, keys = range(options.services), range(options.services * INSTANCES_PER_SERVICE)
    heading("CPU time per request", "cfgstore", "Consul")
    # The rows without a target show Consul's other modes, which a client must ask for.
    for name, protocol, pattern, numbers, target in [
        ("DNS, A", Dns, "service{}.service.consul A", services, 0.25),
        ("DNS, SRV", Dns, "service{}.service.consul SRV", services, 0.25),
        ("health query", Http, "health/service/service{}?passing", services, 0.25),
        ("health query, stale", Http, "health/service/service{}?passing&stale", services, None),
        ("KV read", Http, "kv/bench/key{}", keys, 0.25),
        ("KV read, consistent", Http, "kv/bench/key{}?consistent", keys, None),
        ("KV read, stale", Http, "kv/bench/key{}?stale", keys, None),
    ]:
        measure_row(systems, options, name, protocol, map(pattern.format, numbers), target)


def measure_row(systems, options, name, protocol, questions, target):
    questions = list(questions)
    # The first round only warms up.
    rounds = [
        [cpu_micros(system, protocol, questions, options.requests) for system in systems]
        for _ in range(1 + options.rounds)
    ]
    row_of_rounds(name, *zip(*rounds[1:]), "µs", target)


def measure_idle(systems):
    """The other figures include this work, for as long as their requests take."""
    before = [system.cpu_secs() for system in systems]
    time.sleep(IDLE_SECS)
    heading("CPU time per second", "cfgstore", "Consul")
    millis = [(system.cpu_secs() - secs) * 1000 / IDLE_SECS for system, secs in zip(systems, before)]
    row("without requests", *millis, "ms")


def measure_memory(systems):
    heading("the agent's memory, afterwards", "cfgstore", "Consul")
    row("resident", *(system.agent_mib("VmRSS") for system in systems), "MiB")
    row("without the program's file", *(system.agent_mib("RssAnon", "RssShmem") for system in systems), "MiB")


def measure_cache(systems, options):
    """It comes after the memory, because Consul's agent keeps a blocking query for each cached answer."""
    heading("CPU time, with Consul's cache", "cfgstore", "Consul")
    questions = (f"health/service/service{number}?passing&cached" for number in range(options.services))
    measure_row(systems, options, "health query, cached", Http, questions, None)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--services", type=int, default=100, help="each has 10 instances and 10 keys")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--requests", type=int, default=2000, help="per round")
    options = parser.parse_args()
    harness.fetch(*foreign.FETCH, "--server")
    version = harness.run(foreign.consul_program(), "version").stdout.splitlines()[0]
    print(SETUP.format(version=version, cores=os.cpu_count(), **vars(options)), flush=True)
    with harness.World() as world:
        systems = start_cfgstore(world), start_consul(world)
        for system in systems:
            system.load(options.services)
        measure_php(systems[0].agent, options.rounds)
        measure_cpu(systems, options)
        measure_idle(systems)
        measure_memory(systems)
        measure_cache(systems, options)


if __name__ == "__main__":
    main()
