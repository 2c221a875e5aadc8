"""Coroutines for the objects of cfgstore. aio.rs loads this file.

Each call runs on a thread of its own. A pool would not do: once all its threads wait for a lock, the holder cannot
release it.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import os
import threading
from collections.abc import Awaitable, Callable
from typing import Any

# aio.rs defines it before it runs this file.
Cancellation: Any = globals()["Cancellation"]

# The methods whose result holds something in the store, and how to give that up.
UNDO: dict[str, Callable[[Any], None]] = {
    "lock": lambda lock: lock.release(),
    "read_lock": lambda lock: lock.release(),
    "write_lock": lambda lock: lock.release(),
    "semaphore": lambda lock: lock.release(),
    "take_job": lambda job: job.release(),
    "leader_latch": lambda latch: latch.close(),
    "double_barrier": lambda barrier: barrier.lock.release(),
}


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

        @functools.wraps(method)
        async def call(*arguments: object, **keywords: object) -> object:
            return await on_thread(functools.partial(method, *arguments, **keywords), UNDO.get(name))

        return call


def start(work: Callable[[], object]) -> None:
    # The context has the caller's trace.
    threading.Thread(target=contextvars.copy_context().run, args=(work,), name="cfgstore-call", daemon=True).start()


async def on_thread(call: Callable[[], object], undo: Callable[[Any], None] | None = None) -> object:
    """Returns the result of a call. If the caller stops waiting, it cancels the call and undoes a late result."""
    loop = asyncio.get_running_loop()
    done = loop.create_future()
    cancellation = Cancellation()
    results: list[object] = []
    errors: list[BaseException] = []
    abandoned = threading.Event()

    def give_up() -> None:
        # Both threads may get here, but only one gets the result. A release that fails ends the renewal too.
        with contextlib.suppress(Exception):
            if undo:
                undo(results.pop())

    def work() -> None:
        try:
            with cancellation:
                results.append(call())
        except BaseException as error:
            errors.append(error)
        try:
            loop.call_soon_threadsafe(wake, done)
        except RuntimeError:
            # The loop is closed.
            abandoned.set()
        if abandoned.is_set():
            give_up()

    try:
        start(work)
        await done
    except BaseException:
        abandoned.set()
        cancellation.cancel()
        if undo and results:
            start(give_up)
        raise
    if errors:
        raise errors.pop()
    return results.pop()


def wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


async def next_change(watch: Any, timeout: float | None = None) -> object:
    """Waits in the event loop, so that a cancellation loses no change."""
    if timeout is not None and not timeout > 0:
        # This also reports an invalid time.
        return watch.next(timeout)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + (float("inf") if timeout is None else timeout)
    while (change := watch.next(0)) is None and loop.time() < deadline:
        readable = loop.create_future()
        with contextlib.ExitStack() as cleanup:
            # A loop has one reader for each descriptor, and several tasks may share the watch.
            descriptor = os.dup(watch.fileno())
            cleanup.callback(os.close, descriptor)
            loop.add_reader(descriptor, wake, readable)
            cleanup.callback(loop.remove_reader, descriptor)
            # The watch does not signal that it was closed, so this looks again every second.
            cleanup.callback(loop.call_at(min(deadline, loop.time() + 1), wake, readable).cancel)
            await readable
    return change


async def next_of_loop(watch: object, timeout: float | None) -> object:
    change = await next_change(watch, timeout)
    if change is None:
        raise StopAsyncIteration
    return change


async def enter(target: object) -> object:
    return target


async def leave(target: Any, failure: tuple[object, ...]) -> None:
    await on_thread(functools.partial(target.__exit__, *failure))
