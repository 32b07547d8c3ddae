"""Wraps the handlers of a durable actor, to check `@odeon.reads` and to reload the state in tests."""

import contextlib
import functools
import types
from collections.abc import Callable, Generator, Iterator
from time import perf_counter
from typing import Any

from ._actor import Actor
from ._losses import TESTED, report
from ._methods import Method
from ._state import State

_TIME_SHARE = 0.01
_BURST_SECONDS = 0.02


class _ReadCheck:
    """Compares the state before and after a handler with `@odeon.reads`.

    That costs two saves, so calls are skipped while the checks have used more than their share of the time.
    """

    def __init__(self, state: State, handler: Method) -> None:
        self._state, self.due = state, -float("inf")
        self._text = (
            f"`{handler.__name__}` changes it, but is marked with `@odeon.reads`, so the change is not saved. "
            "Remove that mark"
        )

    def _snapshot(self, actor: Actor) -> list[bytes] | None:
        began = perf_counter()
        try:
            return self._state.codec.encode_fields(self._state.get(actor))
        except (TypeError, ValueError, AttributeError):
            return None
        finally:
            self.due = max(self.due, began - _BURST_SECONDS / _TIME_SHARE) + (perf_counter() - began) / _TIME_SHARE

    def call(self, actor: Actor, function: Callable[..., Any], *arguments: object) -> Any:
        before = self._snapshot(actor)
        try:
            return function(*arguments)
        finally:
            if before is not None and (after := self._snapshot(actor)) != before:
                self._report(actor, before, after)

    def _report(self, actor: Actor, before: list[bytes], after: list[bytes] | None) -> None:
        if after is None:
            self._state.reload(actor)
        else:
            report(actor, [(self._state.path(at), self._text) for at, old in enumerate(before) if old != after[at]])

    @types.coroutine
    def steps(self, actor: Actor, coroutine: Generator[Any, Any, Any]) -> Generator[Any, Any, Any]:
        """Checks each step by itself, because tasks may change the state while the handler awaits."""
        step: Callable[[Any], Any] = coroutine.send
        argument: object = None
        while True:
            try:
                # A call may overdraw the time by one burst, so that its later steps are checked too.
                is_checked = TESTED or perf_counter() + _BURST_SECONDS / _TIME_SHARE >= self.due
                awaited = self.call(actor, step, argument) if is_checked else step(argument)
            except StopIteration as stop:
                return stop.value
            try:
                step, argument = coroutine.send, (yield awaited)
            except BaseException as error:
                step, argument = coroutine.throw, error


async def _awaited(handler: Method, actor: Actor, message: object) -> Any:
    return await handler(actor, message)


def checked(handler: Method, state: State, is_async: bool, is_transactional: bool) -> Method:
    """Returns the function that is called in place of a handler. It returns an awaitable if the handler does."""
    reads = _ReadCheck(state, handler) if hasattr(handler, "_odeon_reads") else None

    @contextlib.contextmanager
    def reloading(actor: Actor) -> Iterator[None]:
        is_tested = actor.ctx.system in TESTED
        try:
            yield
        except Exception:
            if is_tested and not is_transactional:
                state.reload(actor)
            raise
        if is_tested:
            state.reload(actor, may_be_undone=is_transactional)

    def call(actor: Actor, message: object) -> Any:
        with reloading(actor):
            return reads.call(actor, handler, actor, message) if reads else handler(actor, message)

    async def call_async(actor: Actor, message: object) -> Any:
        with reloading(actor):
            return await (
                reads.steps(actor, _awaited(handler, actor, message).__await__()) if reads else handler(actor, message)
            )

    call_with_checks = call_async if is_async else call

    @functools.wraps(handler)
    def wrapper(actor: Actor, message: object) -> Any:
        if TESTED or (reads and perf_counter() >= reads.due):
            return call_with_checks(actor, message)
        return handler(actor, message)

    return wrapper
