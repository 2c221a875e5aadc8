"""A call should wake as few threads as possible, because each change of thread costs more than its work."""

import contextlib
import re
import time
from pathlib import Path

from harness import eventually
from harness.jobs import Job

CALLS = 300


def sleeps(process, thread):
    """Returns how often the threads of a process with this name have gone to sleep."""
    total = 0
    for task in Path(f"/proc/{process.pid}/task").iterdir():
        # Short-lived threads may end meanwhile.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (task / "comm").read_text().strip() == thread:
                total += int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", (task / "status").read_text(), re.M)[1])
    return total


def repeat(job, call):
    job(f"array_map(fn ($n) => {call}, range(1, {CALLS}))")


def test_a_store_without_peers_shows_small_writes_without_waking_other_threads(world):
    store = world.store()
    job = Job(world, store)
    job("[$c->put('/k', 0), $c->get('/k')]")

    before = sleeps(store.process, "cfgstore-mirror")
    assert before > 0
    repeat(job, "[$c->put('/k', $n), $c->get('/k') === $n or throw new Exception('the write is not visible')]")
    repeat(job, "$c->lock('/job')->release()")

    # The mirror thread still wakes for its heartbeats.
    assert sleeps(store.process, "cfgstore-mirror") - before < CALLS / 2
    assert sleeps(store.process, "cfgstore-raft") == 0


def test_locks_share_generations_of_the_mirror_and_their_revisions_still_appear(world):
    store = world.store()
    job = Job(world, store)
    job("[$c->put('/k', 0), $c->get('/k')]")

    def newest_generation():
        return max(int(file.stem) for file in (store.dir / "mirror").glob("*.snap"))

    before, began = newest_generation(), time.monotonic()
    repeat(job, "[$lock = $c->lock('/job'), $c->get('/k'), $lock->release()]")
    revision = int(store.call("maintenance/status")["header"]["revision"])
    eventually(lambda: job("$c->revision()") == revision)

    # A revision waits for 5 ms, or until 64 changes have gathered. The first one does not wait.
    generations = newest_generation() - before
    assert generations <= (time.monotonic() - began) / 0.005 + 2 * CALLS / 64 + 2


def test_the_holder_of_a_lock_reads_what_the_last_holder_wrote(world):
    store = world.store()
    jobs = [Job(world, store) for _ in range(3)]
    increment = "$c->withLock('/job', fn () => $c->put('/count', $c->get('/count', 0) + 1), wait: 100.0)"

    for job in jobs:
        job.send(f"array_map(fn () => {increment}, range(1, 100))")
    for job in jobs:
        job.process.stdout.readline()
    assert store.ctl("get", "/count").strip() == "300"
