"""The workers of php-fpm share large decoded values, but only with the same user and rights."""

import collections
import contextlib
import ctypes
import json
import os
import random
import re
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
import pytest
from harness import ROOT, Fpm, eventually, fpm

PAGE = Path(__file__).with_name("page.php")
CLONE_NEWIPC = 0x08000000
JIT = "zend_extension=opcache", "opcache.jit=tracing", "opcache.jit_buffer_size=32M", "opcache.protect_memory=1"
# Makes any write to the two shared values of hazards.inc a crash.
PROTECT = r"""
    $client->get('document'); $client->get('list');
    preg_match_all('/^(\w+)-(\w+) .*SYSV/m', file_get_contents('/proc/self/maps'), $ranges, PREG_SET_ORDER);
    foreach ($ranges as [, $from, $to]) {
        FFI::cdef('int mprotect(size_t, size_t, int);')->mprotect(hexdec($from), hexdec($to) - hexdec($from), 1);
    }"""


def document(version, count=500):
    items = {str(number): {"title": f"é {version} {number}", "tags": [version]} for number in range(1, count + 1)}
    return json.dumps({"version": version, "count": count, "items": items})


def read(address, keys, page=PAGE):
    return json.loads(fpm.receive(fpm.send(address, page, f"keys={keys}"))[1])


def of_each_worker(pool, workers, keys):
    """Returns each worker's first report."""
    reports = {}

    def have_all_reported():
        for connection in [fpm.send(pool.address, PAGE, f"keys={keys}&pause=10000") for _ in range(workers)]:
            report = json.loads(fpm.receive(connection)[1])
            reports.setdefault(report["pid"], report)
        return len(reports) == workers

    eventually(have_all_reported)
    return list(reports.values())


def existing_segments():
    return {line.split()[1] for line in Path("/proc/sysvipc/shm").read_text().splitlines()[1:]}


def test_workers_share_one_copy_that_ends_with_them(world):
    store = world.store()
    pool, copies = Fpm(world, f"cfgstore.data_dir={store.dir}", workers=3), set()
    for version in 1, 2:
        store.ctl("put", "/large", "-", stdin=document(version))
        store.ctl("put", "/small", "-", stdin=document(version, 5))
        reports = of_each_worker(pool, 3, "/large,/small")
        assert all(report["versions"] == {"/large": version, "/small": version} for report in reports)
        copies |= {segment for report in reports for segment in report["segments"].items()}
        assert len(copies) == version
    os.killpg(pool.process.pid, signal.SIGKILL)
    eventually(lambda: not existing_segments() & dict(copies).keys(), "the end of the segments")


def test_an_outdated_copy_ends_after_its_grace_without_further_changes(world):
    store, clock = world.store(), world.dir / "clock"
    clock.write_text("+0")
    (library,) = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    variables = {"FAKETIME_TIMESTAMP_FILE": str(clock), "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "0"}
    # PHP would load the extension with RTLD_DEEPBIND, which gives it the real clock.
    variables["LD_PRELOAD"] = f"{library} {harness.BUILD}/cfgstore.so"
    pool = Fpm(world, f"cfgstore.data_dir={store.dir}", workers=1, config="clear_env = no", env=store.env(**variables))
    for version in 1, 2, 3:
        store.ctl("put", "/large", "-", stdin=document(version))
        assert read(pool.address, "/large")["segments"]
    clock.write_text("+2m")
    assert len(read(pool.address, "/large")["segments"]) == 1


def test_many_values_are_each_shared(world):
    store, keys = world.store(), [f"/{number}" for number in range(100)]
    store.php(f"foreach ({keys} as $key) (new Cfgstore\\Client())->putBytes($key, '{document(1, 200)}');")
    reports = of_each_worker(Fpm(world, f"cfgstore.data_dir={store.dir}", workers=2), 2, ",".join(keys))
    assert 90 < len(reports[0]["segments"].keys() & reports[1]["segments"].keys()) <= 100


def test_no_operation_writes_to_a_shared_value(world):
    hazards = (ROOT / "php-ext/tests/hazards.inc").read_text()
    large = hazards.replace("'name' => 'shop',", "'name' => 'shop', 'padding' => range(1, 3000),", 1)
    large = large.replace("[5, 4, [1, 2], 'x']", "[5, 4, [1, 2], 'x', ...range(1, 3000)]")
    large = large.replace("\n$client->get('document');", PROTECT, 1)
    large += "echo preg_match_all('/r--s.*SYSV/', file_get_contents('/proc/self/maps')), \" segments\\n\";"
    shutil.copy(ROOT / "php-ext/tests/setup.inc", world.dir)
    (world.dir / "hazards.php").write_text(large)
    settings = "cfgstore.timeout=60", "extension=ffi", "ffi.enable=1", *JIT
    pool = Fpm(world, f"cfgstore.data_dir={world.store().dir}", *settings, workers=1)
    output = pool.respond(world.dir / "hazards.php")[1]
    assert "NOT OK" not in output and "ok - the end\n2 segments" in output, output


def test_a_shared_string_can_be_the_path_of_an_included_file(world):
    store, page = world.store(), world.dir / "index.php"
    (world.dir / "routes.php").write_text("loaded")
    (world.dir / "current").symlink_to(world.dir)
    store.ctl("put", "/app", json.dumps({"routes": f"{world.dir}/current/routes.php", "more": "x" * 9000}))
    page.write_text("<?php require cfgstore_get('/app.routes');")
    pool = Fpm(world, f"cfgstore.data_dir={store.dir}", "opcache.file_update_protection=0", *JIT, workers=1)
    assert pool.respond(page)[1] == "loaded"


def test_a_secret_stays_in_its_worker(world):
    store, keyring = world.store(), world.dir / "keyring.json"
    store.ctl("--keyring", keyring, "keys", "new", "--pattern", "/secret*")
    settings = f"cfgstore.data_dir={store.dir}", f"cfgstore.keyring={keyring}"
    store.ctl("--keyring", keyring, "put", "/secret", "-", stdin=document(1))
    store.ctl("put", "/plain", "-", stdin=document(1))
    pool = Fpm(world, *settings, workers=1)
    assert read(pool.address, "/secret")["segments"] == {}
    assert len(read(pool.address, "/plain")["segments"]) == 1
    assert read(Fpm(world, *settings, "cfgstore.shared_values=0").address, "/plain")["segments"] == {}


@pytest.mark.root
def test_pools_with_other_users_or_rules_share_nothing(world):
    world.dir.chmod(0o755)
    page, store = shutil.copy(PAGE, world.dir), world.store()
    store.ctl("put", "/large", "-", stdin=document(1))
    for role in "shop", "blog":
        store.ctl("role", "add", role)
        store.ctl("role", "grant-permission", role, "read", "--prefix", "/")
    store.stop()
    (store.dir / "local-access").write_text("user:nobody=shop\nuser:daemon=shop\npool:blog@nobody=blog\n")
    store.start()
    pools = {"shop": "nobody", "same": "nobody", "other": "daemon", "blog": "nobody"}
    sections = (
        f"[{name}]\nlisten = {world.dir / name}\npm = static\npm.max_children = 1\nuser = {user}\n"
        for name, user in pools.items()
    )
    Fpm(world, f"cfgstore.data_dir={store.dir}", pool="unused", workers=1, config="".join(sections))
    shop, same, other, blog = (tuple(read(world.dir / name, "/large", page)["segments"]) for name in pools)
    assert shop == same and len({*shop, *other, *blog}) == 3


@pytest.mark.isolated
def test_a_worker_keeps_a_private_copy_if_the_kernel_gives_no_segment(world):
    store = world.store()
    store.ctl("put", "/large", "-", stdin=document(1))
    assert ctypes.CDLL(None).unshare(CLONE_NEWIPC) == 0
    Path("/proc/sys/kernel/shmall").write_text("0")
    report = read(Fpm(world, f"cfgstore.data_dir={store.dir}").address, "/large")
    assert (report["versions"], report["segments"]) == ({"/large": 1}, {})


def test_two_stores_of_a_worker_use_one_copy(world):
    store, page = world.store(), world.dir / "two.php"
    store.ctl("put", "/large", "-", stdin=document(1))
    page.write_text(f"<?php (new Cfgstore\\Client(endpoints: '{store.socket}'))->get('/large'); require '{PAGE}';")
    assert len(read(Fpm(world, f"cfgstore.data_dir={store.dir}").address, "/large", page)["segments"]) == 1


def test_writes_reloads_and_kills(world):
    """With --long, this lasts 20 minutes."""
    store, chance = world.store(), random.Random(1)
    keys, versions = [f"/d/{number}" for number in range(8)], collections.Counter()

    def write(key):
        store.ctl("put", key, "-", stdin=document(versions[key] + 1, chance.choice([5, 300, 3000])))
        versions[key] += 1

    for key in keys:
        write(key)
    pool = Fpm(world, f"cfgstore.data_dir={store.dir}", *JIT, workers=6)
    segments, answers, is_done = set(), collections.Counter(), False

    def request(seed):
        own = random.Random(seed)
        while not is_done:
            wanted, written = own.sample(keys, 3), versions.copy()
            query = f"keys={','.join(wanted)}&pause={own.choice([0, 20_000, 300_000])}{own.choice(['', '&list=/d/'])}"
            body = ""
            with contextlib.suppress(ConnectionError):
                body = pool.respond(PAGE, query)[1]
            answers[bool(body)] += 1
            if body:
                assert body.startswith("{"), body
                report = json.loads(body)
                assert all(report["versions"][key] >= written[key] for key in wanted)
                segments.update(report["segments"])

    end, rounds = time.monotonic() + 1200 * harness.LONG, 0
    workers = Path(f"/proc/{pool.process.pid}/task/{pool.process.pid}/children")
    with ThreadPoolExecutor() as threads:
        clients = [threads.submit(request, seed) for seed in range(4)]
        try:
            while (rounds < 20 or time.monotonic() < end) and not any(client.done() for client in clients):
                rounds += 1
                write(chance.choice(keys))
                answered = answers[True]
                if rounds % 3 == 0:
                    with contextlib.suppress(ProcessLookupError, IndexError):
                        os.kill(int(chance.choice(workers.read_text().split())), signal.SIGKILL)
                if rounds % 500 == 10:
                    pool.process.send_signal(signal.SIGUSR2)
                eventually(lambda seen=answered: answers[True] > seen + 2 or any(client.done() for client in clients))
        finally:
            is_done = True
    for client in clients:
        client.result()
    assert segments and set(re.findall(r"on signal (\d+)", pool.log_file.read_text())) <= {"9"}
    pool.stop()
    eventually(lambda: not existing_segments() & segments, "the end of the segments")
    print(f"{rounds} writes, {rounds // 3} kills, {answers[True]} requests, {len(segments)} segments")
