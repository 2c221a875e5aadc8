"""Coroutines for the objects of cfgstore. aio.rs loads this file.

Each call runs on a thread of its own. A pool would not do: once all its threads wait for a lock, the holder cannot
release it. So only the calls that do not wait for other clients are limited.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import os
import sys
import threading
import weakref
from collections.abc import Awaitable, Callable
from typing import Any

# aio.rs defines them before it runs this file.
Cancellation: Any = globals()["Cancellation"]
PollSteps: Any = globals()["PollSteps"]
carry_caller: Any = globals()["carry_caller"]
note_end_of_loop: Any = globals()["note_end_of_loop"]

# The methods whose result holds something in the store, and how to give that up.
UNDO: dict[str, Callable[[Any], None]] = {
    "lock": lambda lock: lock.release(),
    "read_lock": lambda lock: lock.release(),
    "write_lock": lambda lock: lock.release(),
    "semaphore": lambda lock: lock.release(),
    "take_job": lambda job: job.release(),
    "leader_latch": lambda latch: latch.close(),
    "double_barrier": lambda barrier: barrier.lock.release(),
    "share": lambda share: share.close(),
}

# The methods whose outcome belongs to the task that calls them, even if wait_for() or gather() awaits them in another.
ASKING = {*UNDO, "await_leadership", "begin_request", "end_request"}

# The most calls that one event loop runs at a time, apart from those of UNLIMITED.
MAX_CALLS = 32
# The methods that can wait for other clients, and those that a cancellation must not keep from starting.
UNLIMITED = {
    *("lock", "read_lock", "write_lock", "semaphore", "upgrade", "await_leadership", "double_barrier", "leave"),
    *("take_job", "rebalance", "release", "close", "end_request", "__exit__"),
}
# The methods during which a lock or a share refuses another such call.
EXCLUSIVE = {"upgrade", "downgrade", "rebalance"}

# A semaphore lives only while calls use it, because it refers to its loop.
turns_by_loop: weakref.WeakValueDictionary[object, asyncio.Semaphore] = weakref.WeakValueDictionary()


class Coroutines:
    """The methods of an object of cfgstore, as coroutines."""

    def __init__(self, target: object) -> None:
        self._target = target

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        method = None if name.startswith("_") else getattr(self._target, name)
        if not callable(method):
            raise AttributeError(f"{name} is not a public method; use it without .aio")
        if name == "next":
            return functools.partial(next_change, self._target)
        if name == "poll":
            return functools.partial(poll_value, self._target)

        @functools.wraps(method)
        async def call(*arguments: object, **keywords: object) -> object:
            return await on_thread(name, functools.partial(method, *arguments, **keywords), carry_caller(False))

        @functools.wraps(method)
        def ask(*arguments: object, **keywords: object) -> Awaitable[object]:
            return on_thread(name, functools.partial(method, *arguments, **keywords), carry_caller(True))

        return as_coroutine_function(ask) if name in ASKING else call


def as_coroutine_function(function: Callable[..., Awaitable[object]]) -> Callable[..., Awaitable[object]]:
    """Tells frameworks that the result must be awaited."""
    if sys.version_info >= (3, 12):
        inspect.markcoroutinefunction(function)
    else:
        vars(function)["_is_coroutine"] = vars(asyncio.coroutines)["_is_coroutine"]
    return function


def start(work: Callable[[], object]) -> None:
    # The context has the caller's trace.
    threading.Thread(target=contextvars.copy_context().run, args=(work,), name="cfgstore-call", daemon=True).start()


async def on_thread(name: str, call: Callable[[], object], caller: Any = None) -> object:
    """Returns the result of a call. If the caller stops waiting, it cancels the call and undoes a late result."""
    loop = asyncio.get_running_loop()
    undo = UNDO.get(name)
    turns = None if name in UNLIMITED else turns_by_loop.setdefault(loop, asyncio.Semaphore(MAX_CALLS))
    ended = asyncio.Event()
    cancellation = Cancellation()
    results: list[object] = []
    errors: list[BaseException] = []
    abandoned = threading.Event()

    def give_up() -> None:
        # Both threads may get here, but only one gets the result. A release that fails ends the renewal too.
        with contextlib.suppress(Exception):
            if undo:
                undo(results.pop())

    def end() -> None:
        ended.set()
        if turns:
            turns.release()

    def work() -> None:
        try:
            if caller:
                caller.act()
            with cancellation:
                results.append(call())
        except BaseException as error:
            errors.append(error)
        try:
            loop.call_soon_threadsafe(end)
        except RuntimeError:
            # The loop is closed.
            abandoned.set()
        if abandoned.is_set():
            give_up()

    if turns:
        await turns.acquire()
    try:
        try:
            start(work)
        except RuntimeError:
            # The process may not have another thread.
            end()
            raise
        await ended.wait()
    except BaseException as error:
        abandoned.set()
        cancellation.cancel()
        if undo and results:
            start(give_up)
        if name in EXCLUSIVE and isinstance(error, asyncio.CancelledError):
            await ended.wait()
        raise
    if errors:
        raise errors.pop()
    return results.pop()


def wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


async def until_readable(watch: Any, deadline: float) -> None:
    loop = asyncio.get_running_loop()
    readable = loop.create_future()
    with contextlib.ExitStack() as cleanup:
        # A loop has one reader for each descriptor, and several tasks may share the watch.
        descriptor = os.dup(watch.fileno())
        cleanup.callback(os.close, descriptor)
        loop.add_reader(descriptor, wake, readable)
        cleanup.callback(loop.remove_reader, descriptor)
        if deadline < float("inf"):
            cleanup.callback(loop.call_at(deadline, wake, readable).cancel)
        await readable


async def next_change(watch: Any, timeout: float | None = None) -> object:
    """Waits in the event loop, so that a cancellation loses no change."""
    if timeout is not None and not timeout > 0:
        # This also reports an invalid time.
        return watch.next(timeout)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + (float("inf") if timeout is None else timeout)
    while (change := watch.next(0)) is None and loop.time() < deadline:
        # The watch does not signal that it was closed, so this looks again every second.
        await until_readable(watch, min(deadline, loop.time() + 1))
    return change


async def next_of_loop(watch: object, timeout: float | None) -> object:
    change = await next_change(watch, timeout)
    if change is None:
        note_end_of_loop(watch)
        raise StopAsyncIteration
    return change


class SharedReader:
    """The waits for one client's value watches in one event loop, which share a descriptor."""

    def __init__(self) -> None:
        self.waits: dict[asyncio.Future[None], Any] = {}

    def wake_due(self) -> None:
        for future, wait in self.waits.items():
            if wait.is_due():
                wake(future)


# A reader lives only while tasks wait. Its key is the id of its loop and its descriptor.
shared_readers: weakref.WeakValueDictionary[tuple[int, int], SharedReader] = weakref.WeakValueDictionary()


async def until_due(steps: Any, deadline: float) -> None:
    loop = asyncio.get_running_loop()
    due = loop.create_future()
    wait = steps.begin_wait(id(loop))
    descriptor = wait.fileno()
    reader = shared_readers.setdefault((id(loop), descriptor), SharedReader())
    timer = loop.call_at(min(deadline, loop.time() + wait.seconds_left()), wake, due)
    try:
        reader.waits[due] = wait
        if len(reader.waits) == 1:
            loop.add_reader(descriptor, reader.wake_due)
        await due
    finally:
        timer.cancel()
        del reader.waits[due]
        if not reader.waits:
            loop.remove_reader(descriptor)
        wait.end()


async def poll_value(watch: Any, timeout: float | None = 0.0) -> bool:
    """Waits in the event loop. Only a read that needs the server runs on a thread."""
    if timeout is not None and not timeout >= 0:
        # This reports the invalid time.
        return bool(watch.poll(timeout))
    loop, steps = asyncio.get_running_loop(), PollSteps(watch)
    deadline = loop.time() + (float("inf") if timeout is None else timeout)

    while True:
        has_news = await on_thread("poll", steps.look) if steps.may_block() else steps.look()
        if has_news and steps.take():
            return True
        if steps.is_closed() or loop.time() >= deadline:
            return False
        await until_due(steps, deadline)


async def next_value(watch: Any, timeout: float | None) -> object:
    if not await poll_value(watch, timeout):
        raise StopAsyncIteration
    return watch.value()


async def enter(target: object) -> object:
    return target


async def leave(target: Any, failure: tuple[object, ...]) -> None:
    await on_thread("__exit__", functools.partial(target.__exit__, *failure))
