"""Runs the commands of the conformance table with the Python module. README.md describes the protocol."""

import json
import sys
from typing import Any

import cfgstore


class Interpreter:
    """Each public method is an operation."""

    client: cfgstore.Client
    changes: cfgstore.Watch

    def __init__(self) -> None:
        self.locks: dict[str, cfgstore.Lock] = {}
        self.recipes: dict[str, Any] = {}

    def _keep(self, name: str, lock: cfgstore.Lock | None) -> bool:
        if lock:
            self.locks[name] = lock
        return lock is not None

    def open(self, address: str, prefix: str, timeout: str, max_staleness: str) -> None:
        self.client = cfgstore.open(
            address, prefix=prefix, call_timeout=float(timeout), max_staleness=float(max_staleness) or None
        )

    def get(self, key: str) -> object:
        return self.client.get(key)

    def get_bytes(self, key: str) -> str:
        return self.client.get_bytes(key).hex()

    def has(self, key: str) -> bool:
        return self.client.has(key)

    def all(self, prefix: str) -> object:
        return self.client.all(prefix)

    def revision_of(self, key: str) -> int:
        return self.client.entry(key).revision

    def put(self, key: str, value: str, if_revision: str = "") -> int:
        return self.client.put(key, json.loads(value), if_revision=int(if_revision) if if_revision else None)

    def put_bytes(self, key: str, value: str) -> int:
        return self.client.put_bytes(key, bytes.fromhex(value))

    def delete(self, key: str, if_revision: str = "") -> None:
        self.client.delete(key, if_revision=int(if_revision) if if_revision else None)

    def move(self, key: str, revision: str, target: str, value: str) -> int:
        transaction = self.client.transaction().if_revision(key, int(revision))
        return transaction.delete(key).put(target, json.loads(value)).commit()

    def put_if_held(self, name: str, key: str, value: str) -> int:
        return self.client.transaction().if_held(self.locks[name]).put(key, json.loads(value)).commit()

    def pin(self) -> int:
        return self.client.pin()

    def unpin(self) -> None:
        self.client.unpin()

    def refresh(self) -> int:
        return self.client.refresh()

    def agent_alive(self) -> bool:
        return self.client.mirror_status().agent_alive

    def watch(self, prefix: str, from_revision: str) -> None:
        self.changes = self.client.watch(prefix, from_revision=int(from_revision))

    def next_change(self, wait: str) -> object:
        change = self.changes.next(float(wait))
        return change and [change.key, change.value if change.kind == "put" else "deleted"]

    def lock(self, name: str, ttl: str, wait: str) -> bool:
        return self._keep(name, self.client.lock(name, ttl=float(ttl), wait=float(wait)))

    def read_lock(self, name: str, ttl: str, wait: str) -> bool:
        return self._keep(name, self.client.read_lock(name, ttl=float(ttl), wait=float(wait)))

    def write_lock(self, name: str, ttl: str, wait: str) -> bool:
        return self._keep(name, self.client.write_lock(name, ttl=float(ttl), wait=float(wait)))

    def semaphore(self, name: str, ttl: str, wait: str, permits: str = "1") -> bool:
        return self._keep(name, self.client.semaphore(name, int(permits), ttl=float(ttl), wait=float(wait)))

    def lead(self, name: str, ttl: str, wait: str, identity: str = "") -> bool:
        # A failure ends the candidacy.
        latch = self.recipes.pop(name, None) or self.client.leader_latch(name, identity, ttl=float(ttl))
        leadership = latch.await_leadership(float(wait))
        self.recipes[name] = latch
        return self._keep(name, leadership)

    def leader(self, name: str) -> str | None:
        return self.client.leader(name)

    def enter(self, name: str, ttl: str, wait: str, parties: str) -> bool:
        self.recipes[name] = self.client.double_barrier(name, int(parties), ttl=float(ttl), wait=float(wait))
        return self._keep(name, self.recipes[name].lock)

    def leave(self, name: str, wait: str) -> None:
        self.recipes[name].leave(float(wait))

    def put_job(self, name: str, value: str) -> None:
        self.client.put_job(name, json.loads(value))

    def count_jobs(self, name: str) -> int:
        return self.client.count_jobs(name)

    def take_job(self, name: str, ttl: str, wait: str) -> bool:
        job = self.recipes[name] = self.client.take_job(name, ttl=float(ttl), wait=float(wait))
        return self._keep(name, job.lock if job else None)

    def job(self, name: str) -> object:
        return [self.recipes[name].value(), self.recipes[name].attempts]

    def complete(self, name: str) -> None:
        self.recipes[name].complete()

    def held(self, name: str) -> bool:
        return self.locks[name].is_held()

    def token(self, name: str) -> int:
        return self.locks[name].token

    def release(self, name: str) -> None:
        self.recipes.pop(name, None)
        self.locks.pop(name).release()


def main() -> None:
    interpreter = Interpreter()
    for line in sys.stdin.buffer:
        operation, *arguments = line.decode().removesuffix("\n").split("\t")
        try:
            result = "ok\t" + json.dumps(getattr(interpreter, operation)(*arguments))
        except cfgstore.Error as error:
            flag = "maybe-committed" if error.maybe_committed else "retryable" if error.retryable else "final"
            result = f"error\t{type(error).__name__}\t{flag}\t" + str(error).replace("\n", " ")
        print(result, flush=True)


if __name__ == "__main__":
    main()
