"""`cache-config` under traffic, through changes, deployments, a canary and kills. --long has the full size."""

import contextlib
import json
import os
import random
import re
import signal
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

import harness
import pytest
from features.environments.cached_site import ENV, CachedSite, install, processes, records
from features.environments.frameworks import FETCH
from harness import eventually

pytestmark = [pytest.mark.root, pytest.mark.isolated, pytest.mark.fetches(*FETCH)]
WORKER, CLIENTS = "php-fpm: pool", 3
# A worker frees an old configuration after this time.
GRACE_SECS = 60


class Traffic:
    def __init__(self, site):
        self.site, self.seen, self.lost = site, Counter(), []
        self.acknowledged, self.has_ended = 0, threading.Event()

    def run(self):
        while not self.has_ended.wait(0.02 if harness.LONG else 0.1):
            oldest = self.acknowledged
            head, body = self.site.respond()
            if not body:
                self.lost.append(head)
                continue
            page = json.loads(body)
            assert int(page["title"]) >= oldest
            self.seen[page["root"], page["title"], page["result"], page["digest"], page["is_cached"]] += 1

    def wait_for_responses(self, count):
        wanted = self.seen.total() + count
        eventually(lambda: self.seen.total() >= wanted, "further responses")

    def wait_for_cache(self, hosts="a,b"):
        wanted = str(self.site.root), str(self.acknowledged), hosts
        eventually(lambda: any(it[:3] == wanted and it[-1] for it in list(self.seen)), f"a cache of {wanted}")


def kill_one(chance, text):
    with contextlib.suppress(IndexError, ProcessLookupError):
        os.kill(chance.choice(processes(text)), signal.SIGKILL)
        return 1
    return 0


def private_kib():
    texts = (Path(f"/proc/{it}/status").read_text() for it in processes(WORKER))
    return median(int(re.findall(r"RssAnon:\s+(\d+)", it)[0]) for it in texts)


def test_every_response_has_the_real_configuration_of_its_values(world, shared_world):
    workers, changes = (20, 200) if harness.LONG else (4, 8)
    site, chance, kills, sizes = CachedSite(world, install(shared_world)), random.Random(87), Counter(), []
    site.set("TITLE=0")
    site.serve(workers=workers, config="env[AFTER] = \"return getenv('HOSTS');\"")
    traffic = Traffic(site)
    with ThreadPoolExecutor(CLIENTS) as threads, contextlib.ExitStack() as ending:
        ending.callback(traffic.has_ended.set)
        clients = [threads.submit(traffic.run) for _ in range(CLIENTS)]
        for number in range(1, changes + 1):
            site.set(f"TITLE={number}")
            traffic.acknowledged = number
            traffic.wait_for_responses(chance.randint(CLIENTS + 1, 4 * CLIENTS))
            # Workers that are killed cannot show a leak, so the last half spares them.
            victims = ["artisan config:cache", "supervises", *[WORKER] * 2 * (number <= changes // 2)]
            if chance.random() < 0.4:
                victim = chance.choice(victims)
                kills[victim] += kill_one(chance, victim)
            if number in (changes // 4, changes // 2):
                site.deploy()
            if number == changes // 3:
                canary = site.start_canary("HOSTS=canary")
                traffic.wait_for_cache("canary")
                site.host.call("releases/withdraw", canary)
            if chance.random() < 0.7 or number == changes:
                traffic.wait_for_cache()
            if harness.LONG and number > changes // 2:
                # At this pace, each quarter outlasts the grace period.
                time.sleep(GRACE_SECS / (changes // 4))
                sizes.append(private_kib())
    for client in clients:
        client.result()
    cached = sum(count for key, count in traffic.seen.items() if key[-1])
    print(f"{traffic.seen.total()} responses, {cached} cached, {len(traffic.lost)} lost; {kills}; KiB: {sizes[::11]}")
    assert len(traffic.lost) <= kills[WORKER]
    for root, title, hosts, digest in {it[:-1] for it in traffic.seen}:
        assert digest == site.real_digest(root, TITLE=title, HOSTS=hosts), (root, title, hosts)
    if sizes:
        assert sizes[-1] - sizes[len(sizes) // 2] < 512
    eventually(lambda: not processes("config:cache"))
    assert len(records()) == 1
    site.host.ctl("env", "link", ENV, site.current, "--no-cache-config")
    assert records() == []
