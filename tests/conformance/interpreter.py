"""Runs the commands of the conformance table with the Python module. README.md describes the protocol."""

import json
import sys
from typing import Any, Literal

import cfgstore

# The table's names for the classes that are named differently here.
KINDS = {"LockBusyError": "LockBusy", "WrongType": "Type"}


def condition(revision: str) -> int | None:
    return int(revision) if revision else None


def lookup(tag: str = "", flag: str = "", datacenter: str = "") -> dict[str, Any]:
    """The flag is `all` or `fallback`."""
    return {"tags": [tag] if tag else [], "datacenter": datacenter, **({flag: True} if flag else {})}


def brief(instances: list[dict[str, Any]]) -> list[str]:
    return [f"{instance['port']} {instance['status']}" for instance in instances]


class Interpreter:
    """Each public method is an operation."""

    client: cfgstore.Client
    changes: cfgstore.Watch
    last_watched: str
    lists: cfgstore.ServiceWatch
    parts: dict[int, cfgstore.Lock]
    address: str
    prefix: str

    def __init__(self) -> None:
        self.locks: dict[str, cfgstore.Lock] = {}
        self.recipes: dict[str, Any] = {}
        self.views: dict[str, cfgstore.View] = {}
        self.watches: dict[str, cfgstore.Watch] = {}
        self.values: dict[str, cfgstore.ValueWatch] = {}

    def _keep(self, name: str, lock: cfgstore.Lock | None) -> bool:
        if lock:
            self.locks[name] = lock
        return lock is not None

    def open(self, address: str, prefix: str, timeout: str, max_staleness: str) -> None:
        self.address, self.prefix = address, prefix
        self.client = cfgstore.open(
            address, prefix=prefix, call_timeout=float(timeout), max_staleness=float(max_staleness) or None
        )

    def layers(self, merge: str, *names: str) -> None:
        self.client = cfgstore.open(self.address, layers=[self.prefix + name for name in names], merge=merge == "true")

    def open_prefix(self, prefix: str) -> None:
        self.client = cfgstore.open(self.address, prefix=prefix)

    def stored_forms(self) -> None:
        self.client = cfgstore.open(self.address, prefix=self.prefix, keyring="")

    def releases(self, mode: Literal["off", "request", "host", "canary"]) -> None:
        self.client = cfgstore.open(self.address, prefix=self.prefix, release=mode)

    def get(self, key: str) -> object:
        return self.client.get(key)

    def get_bytes(self, key: str) -> str:
        return self.client.get_bytes(key).hex()

    def get_text(self, key: str) -> str:
        return self.client.get_bytes(key).decode()

    def get_path(self, name: str) -> object:
        return self.client.get(name)

    def get_int(self, name: str, default: str = "") -> object:
        return self.client.get_int(name, json.loads(default)) if default else self.client.get_int(name)

    def tree(self, prefix: str) -> object:
        return self.client.tree(prefix)

    def tree_text(self, prefix: str) -> str:
        """Unlike an object, a text is compared with its order."""
        return json.dumps(self.client.tree(prefix), separators=(",", ":"))

    def has(self, key: str) -> bool:
        return self.client.has(key)

    def all(self, prefix: str) -> object:
        return self.client.all(prefix)

    def revision_of(self, key: str) -> int:
        return self.client.entry(key).revision

    def entry(self, key: str) -> object:
        entry = self.client.entry(key)
        return [entry.value, entry.revision]

    def put(self, key: str, value: str, if_revision: str = "") -> int:
        return self.client.put(key, json.loads(value), if_revision=condition(if_revision))

    def put_bytes(self, key: str, value: str) -> int:
        return self.client.put_bytes(key, bytes.fromhex(value))

    def put_text(self, key: str, text: str) -> int:
        return self.client.put_bytes(key, text.encode())

    def put_comment(self, key: str, value: str, comment: str) -> int:
        return self.client.put(key, json.loads(value), comment=comment)

    def put_ttl(self, key: str, value: str, ttl: str, if_revision: str = "") -> int:
        return self.client.put(key, json.loads(value), if_revision=condition(if_revision), ttl=float(ttl))

    def put_two_ttl(self, first: str, second: str, ttl: str) -> int:
        return self.client.transaction().put(first, 1, ttl=float(ttl)).put(second, 2, ttl=float(ttl)).commit()

    def expire(self, key: str, ttl: str, if_revision: str = "") -> int:
        return self.client.expire(key, float(ttl), if_revision=condition(if_revision))

    def ttl(self, key: str) -> float | None:
        return self.client.ttl(key)

    def set(self, name: str, value: str, if_revision: str = "") -> int:
        return self.client.set(name, json.loads(value), if_revision=condition(if_revision))

    def remove(self, name: str, if_revision: str = "") -> int:
        return self.client.remove(name, if_revision=condition(if_revision))

    def history(self, key: str) -> object:
        return [[entry.value, entry.comment] for entry in self.client.history(key)]

    def rollback(self, key: str, revision: str, comment: str) -> int:
        return self.client.rollback(key, int(revision), comment=comment)

    def call(self, method: str, request: str = "null") -> object:
        return self.client.call(method, json.loads(request))

    def delete(self, key: str, if_revision: str = "") -> None:
        self.client.delete(key, if_revision=condition(if_revision))

    def move(self, key: str, revision: str, target: str, value: str) -> int:
        transaction = self.client.transaction().if_revision(key, int(revision))
        return transaction.delete(key).put(target, json.loads(value)).commit()

    def txn(self, *steps: str) -> int:
        """Each step is a verb, a name and perhaps a revision or a value, with spaces between them."""
        transaction = self.client.transaction()
        for step in steps:
            verb, name, *argument = step.split(" ", 2)
            getattr(transaction, verb)(name, *map(json.loads, argument))
        return transaction.commit()

    def put_if_held(self, name: str, key: str, value: str) -> int:
        return self.client.transaction().if_held(self.locks[name]).put(key, json.loads(value)).commit()

    def pin(self) -> int:
        return self.client.pin()

    def unpin(self) -> None:
        self.client.unpin()

    def refresh(self) -> int:
        return self.client.refresh()

    def flag(self, name: str, default: str, context: str = "null") -> object:
        details = self.client.flag_details(name, json.loads(default), json.loads(context))
        return {"value": details.value, "variant": details.variant, "reason": details.reason, "error": details.error}

    def is_on(self, name: str, context: str = "null") -> object:
        return self.client.flag(name, context=json.loads(context))

    def flag_or(self, name: str, default: str) -> object:
        return self.client.flag(name, json.loads(default))

    def subject(self, subject: str) -> None:
        self.client.set_subject(subject)

    def begin(self) -> None:
        self.client.begin_request()

    def end(self) -> None:
        self.client.end_request()

    def fail(self) -> None:
        self.client.end_request(failed=True)

    def view(self, name: str) -> None:
        self.views[name] = self.client.view()

    def view_get(self, name: str, path: str) -> object:
        return self.views[name].get(path)

    def agent_alive(self) -> bool:
        return self.client.mirror_status().agent_alive

    def watch(self, prefix: str, from_revision: str = "") -> None:
        self.changes = self.watches[prefix] = self.client.watch(prefix, from_revision=condition(from_revision))

    def close_watch(self, prefix: str) -> None:
        self.watches.pop(prefix).close()

    def next_change(self, wait: str, prefix: str = "") -> object:
        change = (self.watches[prefix] if prefix else self.changes).next(float(wait))
        return change and [change.key, change.value if change.kind == "put" else "deleted"]

    def watch_value(self, name: str, *default: str) -> None:
        self.values[name] = self.client.watch_value(name, *map(json.loads, default))
        self.last_watched = name

    def next_value(self, wait: str, name: str = "") -> list[object] | None:
        watch = self.values[name or self.last_watched]
        return [watch.value()] if watch.poll(float(wait)) else None

    def close_value(self) -> None:
        self.values[self.last_watched].close()

    def lock(self, name: str, ttl: str, wait: str) -> bool:
        return self._keep(name, self.client.lock(name, ttl=float(ttl), wait=float(wait)))

    def many_locks(self, count: str) -> None:
        for number in range(1, int(count) + 1):
            self.lock(f"many{number}", "3600", "0")

    def drop(self, name: str) -> None:
        """Forgets the objects of a lock or a recipe."""
        self.recipes.pop(name, None)
        del self.locks[name]

    def block(self, name: str, ttl: str, wait: str) -> str:
        """Responds when the block has begun, and runs the next commands in it. Its result answers `end_block`."""
        with self.client.lock(name, ttl=float(ttl), wait=float(wait)):
            print("ok\tnull", flush=True)
            serve(self)
        return "done"

    def read_lock(self, name: str, ttl: str, wait: str) -> bool:
        return self._keep(name, self.client.read_lock(name, ttl=float(ttl), wait=float(wait)))

    def write_lock(self, name: str, ttl: str, wait: str) -> bool:
        return self._keep(name, self.client.write_lock(name, ttl=float(ttl), wait=float(wait)))

    def try_read(self, name: str) -> bool:
        try:
            self.client.read_lock(name, ttl=60).release()
        except cfgstore.LockBusyError:
            return False
        return True

    def upgrade(self, name: str, wait: str) -> None:
        self.locks[name].upgrade(float(wait))

    def downgrade(self, name: str) -> None:
        self.locks[name].downgrade()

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

    def share(self, name: str, ttl: str, parts: str, standbys: str) -> None:
        self.recipes[name] = self.client.share(name, int(parts), standbys=int(standbys), ttl=float(ttl))

    def rebalance(self, name: str, wait: str) -> list[int]:
        self.parts = self.recipes[name].rebalance(float(wait))
        return [len(self.parts), len(self.recipes[name].standby_parts())]

    def part(self, name: str) -> bool:
        return self._keep(name, self.parts[min(self.parts)])

    def close(self, name: str) -> None:
        self.recipes[name].close()

    def register(self, name: str, id: str, fields: str) -> bool:
        """Returns whether the change is pending. Services ignore the prefix, so their names and ids begin with it."""
        services = self.client.services()
        services.register(self.prefix + name, id=self.prefix + id, **json.loads(fields))
        return services.pending() is not None

    def deregister(self, id: str) -> None:
        self.client.services().deregister(self.prefix + id)

    def heartbeat(self, id: str, status: str) -> None:
        self.client.services().heartbeat(self.prefix + id, status)

    def maintain(self, id: str, reason: str | None = None) -> None:
        self.client.services().maintain(self.prefix + id, reason)

    def find(self, name: str, *query: str) -> list[str]:
        return brief(self.client.services().find(self.prefix + name, **lookup(*query)))

    def pick(self, name: str, *query: str) -> list[str]:
        instance = self.client.services().pick(self.prefix + name, **lookup(*query))
        return brief([instance] if instance else [])

    def watch_service(self, name: str, wait: str) -> None:
        self.lists = self.client.services().watch(self.prefix + name, timeout=float(wait))

    def next_list(self) -> list[str] | None:
        return next(map(brief, self.lists), None)

    def held(self, name: str) -> bool:
        return self.locks[name].is_held()

    def token(self, name: str) -> int:
        return self.locks[name].token

    def release(self, name: str) -> None:
        self.recipes.pop(name, None)
        self.locks.pop(name).release()


def serve(interpreter: Interpreter) -> None:
    for line in sys.stdin.buffer:
        if line == b"end_block\n":
            return
        operation, *arguments = line.decode().removesuffix("\n").split("\t")
        try:
            result = "ok\t" + json.dumps(getattr(interpreter, operation)(*arguments))
        except cfgstore.Error as error:
            flag = "maybe-committed" if error.maybe_committed else "retryable" if error.retryable else "final"
            kind = type(error).__name__
            result = f"error\t{KINDS.get(kind, kind)}\t{flag}\t" + str(error).replace("\n", " ")
        print(result, flush=True)


if __name__ == "__main__":
    serve(Interpreter())
