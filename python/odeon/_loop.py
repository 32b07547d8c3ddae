"""Waits for the runtime's operations, on an event loop or by blocking a thread."""

import asyncio
import itertools
import os
import sys
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeVar
from weakref import WeakKeyDictionary

from . import _native

T = TypeVar("T")


class Wakeups:
    """Passes the runtime's wakeups to one event loop. A token identifies the future or the runner to wake."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.bell = _native.Doorbell()
        self.tokens = itertools.count()
        self.futures: dict[int, asyncio.Future[None]] = {}
        self.runners: dict[int, Callable[[], None]] = {}
        loop.add_reader(self.bell.fileno(), self._wake)

    def _wake(self) -> None:
        for token in self.bell.take():
            if run := self.runners.get(token):
                run()
            elif (future := self.futures.get(token)) is not None and not future.done():
                future.set_result(None)


_wakeups: WeakKeyDictionary[asyncio.AbstractEventLoop, Wakeups] = WeakKeyDictionary()
os.register_at_fork(after_in_child=_native.after_fork)
os.register_at_fork(after_in_child=_wakeups.clear)


def wakeups_of(loop: asyncio.AbstractEventLoop) -> Wakeups:
    return _wakeups.get(loop) or _wakeups.setdefault(loop, Wakeups(loop))


async def wait(operation: "_native.Operation[T]") -> T:
    """Returns the result of an operation. On a thread without an event loop it blocks, which `block` relies on."""
    loop = asyncio._get_running_loop()
    if loop is None:
        return _block_greenlet(operation) if _is_under_gevent() else operation.block()
    wakeups = wakeups_of(loop)
    token = next(wakeups.tokens)
    try:
        while (result := operation.poll(wakeups.bell, token)) is None:
            wakeups.futures[token] = woken = loop.create_future()
            await woken
    except BaseException:
        operation.cancel()
        raise
    finally:
        wakeups.futures.pop(token, None)
    return result[0]


def begin(operation: "_native.Operation[T]") -> Callable[[], Awaitable[T]]:
    """Starts an operation now. The returned function waits for its result."""
    wakeups = wakeups_of(asyncio.get_running_loop())
    early = operation.poll(wakeups.bell, next(wakeups.tokens))

    async def finish() -> T:
        return await wait(operation) if early is None else early[0]

    return finish


def _is_under_gevent() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    # The scope of an actor belongs to its thread, so other greenlets must not run within it.
    return monkey is not None and monkey.is_module_patched("socket") and _native.Scope.current() is None


def _block_greenlet(operation: "_native.Operation[T]") -> T:
    bell = _native.Doorbell()
    try:
        while (result := operation.poll(bell, 0)) is None:
            sys.modules["gevent.socket"].wait_read(bell.fileno())
            bell.take()
    finally:
        operation.cancel()
    return result[0]


def block(call: Coroutine[Any, Any, T]) -> T:
    """Runs one of Odeon's async methods on a thread that has no event loop: `odeon.block(system.find(Cart, "7"))`."""
    try:
        if asyncio._get_running_loop() is not None:
            raise RuntimeError(
                "a blocking call would stop the event loop. Use `await` in an `async def`, or `try_tell` in a `def`, "
                "or declare the actor's class with `blocking=True`"
            )
        call.send(None)
    except StopIteration as finished:
        result: T = finished.value
        return result
    finally:
        call.close()
    raise RuntimeError("`odeon.block` only runs Odeon's own methods. Use `asyncio.run` for other coroutines")
