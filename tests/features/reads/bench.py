#!/usr/bin/python3
"""Measures get, put, watch and lock as a PHP application meets them, beside opcache, APCu and Redis.

The contenders take turns, and each figure is a median. Redis syncs every write, and is reached over a unix socket.
$TMPDIR must be on a real disk.

usage: bench.py [SECTION…]
"""

import json
import os
import random
import re
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

import harness
from harness import Fpm, eventually, fpm, run

CALLS = Path(__file__).with_name("calls.php")
OPCACHE = "zend_extension=opcache", "opcache.validate_timestamps=0", "opcache.file_update_protection=0"
PEERS = "extension=apcu", "apc.shm_size=64M", "extension=igbinary", "extension=redis", "memory_limit=1G"
CLIENT = "(new Cfgstore\\Client(prefix: '/app/'))"
ROUNDS = 7


def row(what, ours, peer, theirs, limit=None, unit="µs"):
    ratio = ours / theirs
    verdict = "" if limit is None else f"  (target {limit}: {'met' if ratio <= limit else 'MISSED'})"
    print(f"  {what:<56}{ours:>10,.1f} {unit:<4}{ratio:>8.3f} x {peer} ({theirs:,.1f}){verdict}", flush=True)


def settings(count):
    kinds = (lambda n: n, lambda n: f"value-{n}", lambda n: {"host": f"db{n}.internal", "port": 5432, "tls": True})
    return {f"key{n}": kinds[n % 3](n) for n in range(count)}


def records(size, salt=0, title="Product"):
    """Returns about `size` bytes of JSON."""
    names = (f"{salt:02}-{n:05}" for n in range(size // 93))
    fields = {"active": True, "tags": ["new", "sale"]}
    return {f"item-{name}": {"title": f"{title} {name}", "price": 1000 + n, **fields} for n, name in enumerate(names)}


def below(prefix, values):
    return {prefix + key: value for key, value in values.items()}


class Server:
    """A store or an agent, or Redis without a host."""

    def __init__(self, world, host=None, keys=1000):
        self.world, self.host, self.socket = world, host, world.dir / f"redis{next(world.numbers)}.sock"
        if not host:
            durable = "--appendonly", "yes", "--appendfsync", "always", "--dir", tempfile.mkdtemp(dir=world.dir)
            world.spawn("redis-server", "--port", "0", "--unixsocket", self.socket, *durable)
            eventually(self.socket.exists)
        place = [f'cfgstore.endpoints="{host.socket}"'] if host else []
        self.settings = *PEERS, "cfgstore.timeout=60", *place
        self.load({f"/k/{n:06}": "x" * 98 for n in range(keys)})

    def command(self, *arguments):
        options = (f"-d{text}" for text in (f"extension={harness.BUILD}/cfgstore.so", *self.settings))
        return "php", "-n", *options, CALLS, *arguments

    def call(self, *arguments, stdin=""):
        """Returns the microseconds of each call."""
        env = harness.environment(REDIS="" if self.host else str(self.socket))
        done = run(*self.command(*arguments), stdin=stdin, env=env)
        return [nanoseconds / 1e3 for nanoseconds in json.loads(done.stdout)]

    def load(self, values, batch=128):
        self.call("load", batch, stdin=json.dumps(values))

    def file(self, text):
        path = self.world.dir / f"{next(self.world.numbers)}.php"
        path.write_text(text)
        return path

    def literal(self, value):
        """Returns a file for opcache."""
        as_php = json.dumps(value).replace("{", "[").replace("}", "]").replace('":', '"=>')
        return self.file(f"<?php return {as_php};")

    def pool(self, workers=1, apcu=None):
        pool = Fpm(self.world, *OPCACHE, "opcache.interned_strings_buffer=16", *self.settings, workers=workers)
        if apcu:
            text = f"file_get_contents('{self.file(json.dumps(apcu))}')"
            self.page(f"$failed = apcu_store(json_decode({text}, true));", "!$failed", pool)(0)
        return pool

    def script(self, code, check, before=""):
        timed = f"$t = hrtime(true); {code} $t = hrtime(true) - $t;"
        return self.file(f"<?php $turn = (int) $_GET['turn']; {before} {timed} echo ({check}) ? $t : 'wrong';")

    def page(self, code, check="true", pool=None, before=""):
        """Returns a function that requests the code from a worker of its own, and returns its microseconds."""
        pool, script = pool or self.pool(), self.script(code, check, before)
        return lambda turn: int(pool.respond(script, f"turn={turn}")[1]) / 1e3


def requests(pages, count, before=None, warm=3):
    """Each page gets at most 200 requests a second, so it finds the processor's caches as cold as in production."""
    times = {name: [] for name in pages}
    for turn in range(warm + count):
        due = time.monotonic() + 0.005
        if before:
            before(turn)
        time.sleep(0.001)
        for name in random.sample(list(pages), len(pages)):
            times[name].append(pages[name](turn))
        time.sleep(max(0, due - time.monotonic()))
    return {name: median(found[warm:]) for name, found in times.items()}


def in_turns(measure=median, **calls):
    times = {name: [] for name in calls}
    for _ in range(ROUNDS):
        for name in random.sample(list(calls), len(calls)):
            server, *arguments = calls[name]
            times[name].append(measure(server.call(*arguments)))
    return {name: median(found) for name, found in times.items()}


def request(world, keys=1000):
    store, redis, values = Server(world, world.store(), keys), Server(world), settings(50)
    store.load(below("/app/", values | {"doc": values}))
    redis.load(values)

    def reads(first, read, pool=None):
        return store.page(first + "".join(f"$v = {read % key};" for key in values), "$v === 'value-49'", pool)

    fetch = f"$c = new Redis; $c->pconnect('{redis.socket}'); $all = $c->mGet({list(values)});"
    pages = {
        "keys": reads(f"$c = {CLIENT};", "$c->get('%s')"),
        "paths": reads(f"$c = {CLIENT};", "$c->get('doc.%s')"),
        "opcache": reads(f"$c = include '{store.literal(values)}';", "$c['%s']"),
        "APCu": reads("", "apcu_fetch('%s')", store.pool(apcu=values)),
        "Redis": store.page(fetch + "foreach ($all as $v) $v = json_decode($v, true);", "$v === 'value-49'"),
    }
    for title, write, limit in [
        ("a request makes a client and reads 50", None, 3),
        ("after an unrelated put, 50", "put('/other/' . $turn % 200, $turn)", 4),
        ("after a lock and release, 50", "lock('l')->release()", 4),
    ]:
        times = requests(pages, 600, write and store.page(f"(new Cfgstore\\Client())->{write};"))
        for kind in "keys", "paths":
            row(f"{title} {kind}", times[kind], "opcache", times["opcache"], limit)
        for peer in "APCu", "Redis":
            row("  the keys", times["keys"], peer, times[peer])


def large_store(world):
    print("  The same among 20,000 keys, which a worker does not copy:")
    request(world, 20_000)


def tenants(world):
    store, base = Server(world, world.store()), records(100_000)
    store.load({"/base/doc": base} | {f"/t{n}/name": n for n in range(100)})
    code = "$v = (new Cfgstore\\Client(layers: ['/t' . $turn * 37 %% %d . '/', '/base/']))->get('doc');"
    times = requests({n: store.page(code % n, f"count($v) == {len(base)}") for n in (1, 100)}, 400, warm=100)
    row("a base layer of 100 KB below 100 tenants", times[100], "1 tenant", times[1], 1.5)


def listings(world):
    store = Server(world, world.store())
    values = {f"g{n // 100}/{key}": value for n, (key, value) in enumerate(settings(10_000).items())}
    store.load(below("/app/", values))
    pages = {
        "all()": store.page(f"$v = {CLIENT}->all();", "count($v) == 10000"),
        "tree()": store.page(f"$v = {CLIENT}->tree();", "count($v) == 100"),
        "APCu": store.page("$v = apcu_fetch('a');", "count($v) == 10000", store.pool(apcu={"a": values})),
    }
    put = store.page("(new Cfgstore\\Client())->put('/other/' . $turn, $turn);")
    for title, before in ("10,000 unchanged keys", None), ("them after an unrelated put", put):
        times = requests(pages, 100, before)
        for call in "all()", "tree()":
            row(f"{call} of {title}", times[call], "APCu", times["APCu"], 0.02)


def change(world):
    store = Server(world, world.store())
    for name, size in ("100 KB", 100_000), ("1 MB", 1_000_000):
        plain = records(size)
        kinds = {"": plain, ", numeric keys": dict(enumerate(plain.values(), 1)), ", \\u": records(size, title="é")}
        for kind, value in kinds.items():
            text = f"$s = file_get_contents('{store.file(json.dumps(value, separators=(',', ':')))}');"
            put = store.page(f"""{CLIENT}->putBytes('doc', substr($s, 0, -1) . ",\\"turn\\":$turn}}");""", before=text)
            read = f"$v = {CLIENT}->get('doc');"
            # The workers of a pool take turns. The first to read a change decodes it for the other.
            ours, first = store.page(read, "$v['turn'] === $turn", store.pool(2)), []
            pages = {"second": ours, "json": store.page("$v = json_decode($s, true);", "$v", before=text)}
            times = requests(pages, 21, lambda turn, a=put, b=ours, out=first: [a(turn), out.append(b(turn))])
            row(f"first read of a changed document of {name}{kind}", median(first[3:]), "json_decode", times["json"], 1)
            row("  by another worker", times["second"], "json_decode", times["json"])


def workers_of(pool):
    return Path(f"/proc/{pool.process.pid}/task/{pool.process.pid}/children").read_text().split()


def memory(world):
    store, values = Server(world, world.store(), 0), {f"/d{n}": records(100_000, n) for n in range(50)}
    store.load(values, 10)

    def pool_mib(read, names, apcu=None):
        code = f"$n = 0; foreach ({list(map(str, names))} as $k) foreach ({read} as $item) $n += $item['active'];"
        pool, script = store.pool(50, apcu), store.script(code, f"$n == {sum(map(len, values.values()))}")
        # A worker waits for the request on the connection that it has accepted, so each gets one.
        for connection in [harness.connect(pool.address) for _ in range(50)]:
            int(fpm.receive(fpm.send(connection, script, "turn=0"))[1])
        rollups = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in workers_of(pool))
        total = sum(int(re.search(r"Pss: +(\d+)", rollup)[1]) for rollup in rollups) / 1024
        pool.stop()
        return total

    ours, title = pool_mib("(new Cfgstore\\Client())->get($k)", values), "50 workers that have read 5 MB"
    row(title, ours, "opcache", pool_mib("include $k", map(store.literal, values.values())), 2, "MiB")
    row(title, ours, "APCu", pool_mib("apcu_fetch($k)", values, values), unit="MiB")

    pool = store.pool(20)
    read = store.page("(new Cfgstore\\Client())->has('/none');", pool=pool)
    write = store.page('$c = new Cfgstore\\Client(); for ($n = 0; $n < 7; $n++) $c->put("/d$n", $c->get("/d$n"));')
    for turn in range(20):
        write(turn)
        read(turn)
    time.sleep(5)
    mapped = (file for pid in workers_of(pool) for file in Path(f"/proc/{pid}/map_files").iterdir())
    mirror = (store.host.dir / "mirror").resolve()
    files = [*mirror.iterdir(), *(file for file in mapped if os.readlink(file).startswith(str(mirror)))]
    sizes = {status.st_ino: status.st_blocks / 2048 for status in map(os.stat, files)}
    row("the mirror with 20 idle workers", sum(sizes.values()), "one copy", max(sizes.values()), 2.5, "MiB")


def writes(world):
    store, redis, large = Server(world, world.store()), Server(world), Server(world, world.store(), 100_000)
    for title, call, limit in [
        ("put", ("put", 1000, 400), 1.8),
        ("from a put to a watcher", ("watch",), 1.5),
        ("lock and release", ("lock",), 1.5),
    ]:
        times = in_turns(ours=(store, *call), redis=(redis, *call))
        row(f"{title}, on one host", times["ours"], "Redis", times["redis"], limit)
    times = in_turns(max, large=(large, "put", 100_000, 1000), small=(store, "put", 1000, 1000))
    row("the slowest of 1,000 puts among 100,000 keys", times["large"], "1,000 keys", times["small"], 5)

    def fsyncs(refusals):
        def count():
            metrics = store.host.request("GET", "/metrics").text
            return float(re.search(r"\netcd_disk_wal_fsync_duration_seconds_count (.+)", metrics)[1])

        before = count()
        store.call("refused", refusals)
        return count() - before

    print(f"  fsyncs of a refused lock, on one host: {(fsyncs(100) - fsyncs(0)) / 100:.1f}  (target 0)")


def watchers(world):
    quiet, watched = (Server(world, world.store()) for _ in range(2))
    times = in_turns(value=(quiet, "watchValue"), changes=(quiet, "watch"))
    row("from a put to watchValue()", times["value"], "watch()", times["changes"], 1.1)

    def start(count):
        process = world.spawn(*watched.command("watchers", count))
        eventually(lambda: process.log() == "ready\n")
        return process

    def cpu_micros(process):
        return int(Path(f"/proc/{process.pid}/schedstat").read_text().split()[0]) / 1e3

    idle, seconds = start(1), 20
    before = cpu_micros(idle)
    time.sleep(seconds)
    row("the CPU time of an idle watchValue(), per second", (cpu_micros(idle) - before) / seconds, "a core", 1e6, 0.001)

    for _ in range(20):
        start(50)
    times = in_turns(watched=(watched, "put", 1000, 400), quiet=(quiet, "put", 1000, 400))
    row("put beside 1,000 watchers of other keys", times["watched"], "none", times["quiet"], 2)


def locks(world):
    """The agent's first endpoint is a follower, as for two hosts of three."""
    members = world.cluster(3)
    eventually(lambda: any(map(harness.Host.leads, members)))
    agent = Server(world, world.agent(",".join(member.url for member in sorted(members, key=harness.Host.leads))))
    times = in_turns(put=(agent, "put", 1000, 200), lock=(agent, "lock"), race=(agent, "race"))
    row("lock and release, through an agent", times["lock"], "a put", times["put"], 2.3)
    row("losing a race of 8 for a lock, through an agent", times["race"], "a put", times["put"], 3)


if __name__ == "__main__":
    for section in request, large_store, tenants, listings, change, memory, writes, watchers, locks:
        if section.__name__ in sys.argv or len(sys.argv) == 1:
            with harness.World() as world:
                section(world)
