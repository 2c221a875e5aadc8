"""The recipes from Python. The optional argument is the address of a store, as in quickstart.py."""

import sys
from concurrent.futures import ThreadPoolExecutor

import cfgstore

WORKERS = 3


def work(config):
    """Starts together with the other workers, empties the queue, and waits until they have finished too."""
    barrier = config.double_barrier("batch", WORKERS)
    while job := config.take_job("numbers"):
        # The job returns to the queue if this block raises an exception or the process dies.
        with job, config.semaphore("database", permits=2, wait=60), config.read_lock("results", wait=60):
            number = job.value()
            config.transaction().if_held(job.lock).put(f"squares/{number}", number**2).commit()
            job.complete()
    barrier.leave()


with cfgstore.open(*sys.argv[1:2], prefix="/recipes/") as config:
    with config.leader_latch("producer", id="this process") as latch:
        if latch.await_leadership(wait=5):
            print(config.leader("producer"), "leads")
            for number in range(1, 6):
                config.put_job("numbers", number)

    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(work, [config] * WORKERS))

    with config.write_lock("results", wait=60):
        print("sum of squares:", sum(config.all("squares/").values()))
