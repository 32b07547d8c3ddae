"""Fails a handler with `@odeon.reads` that changes the state, and undoes its change."""

import functools
import inspect
import types
import weakref
from collections.abc import Callable, Coroutine, Generator
from time import perf_counter
from typing import Any

from . import _tasks
from ._actor import Actor
from ._methods import Method
from ._state import Snapshot, State
from ._undo import Remembered

_SMALL_BYTES_MAX = 4096
"""A state up to this size is checked on every call."""
_TIME_SHARE = 0.01
"""The checks of larger states take this share of the time."""
_BURST_SECONDS = 0.02


class ChangedByRead(TypeError):
    """A handler with `@odeon.reads` has changed the state."""


class _ReadCheck:
    """Compares the state before and after one handler."""

    def __init__(self, state: State, handler: Method, is_on_thread: bool) -> None:
        self._state = state
        self._name = handler.__name__
        self._is_on_thread = is_on_thread
        self._large = weakref.WeakSet[object]()
        """The contexts of the actors whose states were large at their last check."""
        self._due = -float("inf")
        """When the next large state may be checked."""
        self._has_failed = False

    def is_due(self, actor: Actor, overdraft: float = 0) -> bool:
        if self._has_failed or actor.ctx not in self._large or actor.ctx.system._checks_every_read:
            return True
        return perf_counter() + overdraft >= self._due

    def _snapshot(self, actor: Actor) -> Snapshot | None:
        try:
            return self._state.snapshot(actor)
        except (TypeError, ValueError):
            return None

    def call(self, actor: Actor, function: Callable[..., Any], *arguments: object) -> Any:
        began = perf_counter()
        has_tasks = _tasks.has_tasks(actor.ctx._raw.task_scope())
        # The tasks of a blocking actor run during its handler, so their changes could not be told apart.
        before = None if has_tasks and self._is_on_thread else self._snapshot(actor)
        if before is None:
            return function(*arguments)
        objects = [Remembered(actor, [name]) for name in self._state.saved] if has_tasks else []
        self._charge(actor, before, began)
        try:
            return function(*arguments)
        finally:
            if (after := self._snapshot(actor)) != before:
                self._undo(actor, before, objects)
                raise self._failure(before, after)

    def _charge(self, actor: Actor, state: Snapshot, began: float) -> None:
        if sum(len(value) for value, _ in state) <= _SMALL_BYTES_MAX:
            self._large.discard(actor.ctx)
            return
        self._large.add(actor.ctx)
        both_snapshots = 2 * (perf_counter() - began)
        self._due = max(self._due, began - _BURST_SECONDS / _TIME_SHARE) + both_snapshots / _TIME_SHARE

    def _undo(self, actor: Actor, before: Snapshot, objects: list[Remembered]) -> None:
        self._has_failed = True
        for field in objects:
            field.restore()
        if self._snapshot(actor) != before:
            self._state.restore(actor, before)
        # The handler may have saved its change. Every step of a task is followed by a save, which replaces that one.
        actor.ctx._raw.task_scope().step(id, None)

    def _failure(self, before: Snapshot, after: Snapshot | None) -> ChangedByRead:
        changed = [self._state.path(at) for at, field in enumerate(after or ()) if field != before[at]]
        return ChangedByRead(
            f"{', '.join(changed) or self._state.name}: `{self._name}` has changed it, but is marked with "
            "`@odeon.reads`, so the change was undone. Remove that mark"
        )

    @types.coroutine
    def steps(self, actor: Actor, coroutine: Coroutine[Any, Any, Any]) -> Generator[Any, Any, Any]:
        """Checks each step by itself, because tasks may change the state while the handler awaits."""
        step: Callable[[Any], Any] = coroutine.send
        argument: object = None
        failure: ChangedByRead | None = None
        while True:
            try:
                # A call may overdraw the time by one burst, so that its later steps are checked too.
                is_checked = self.is_due(actor, _BURST_SECONDS / _TIME_SHARE)
                awaited = self.call(actor, step, argument) if is_checked else step(argument)
            except StopIteration as stop:
                if failure is None:
                    return stop.value
                raise failure from None
            except ChangedByRead as change:
                if inspect.getcoroutinestate(coroutine) == inspect.CORO_CLOSED:
                    raise
                # The handler is interrupted at its `await`. Its message fails even if it catches the error.
                argument = failure = change
                step = coroutine.throw
                yield None  # A handler that keeps catching it must not block the event loop.
                continue
            try:
                argument = yield awaited
                step = coroutine.send
            except BaseException as error:
                argument = error
                step = coroutine.throw


async def _awaited(handler: Method, actor: Actor, message: object) -> Any:
    return await handler(actor, message)


def checking_reads(handler: Method, state: State, is_async: bool, is_blocking: bool) -> Method:
    """Returns the function that is called in place of a handler. It returns an awaitable if the handler does."""
    check = _ReadCheck(state, handler, is_blocking and not is_async)

    @functools.wraps(handler)
    def checked(actor: Actor, message: object) -> Any:
        if not check.is_due(actor):
            return handler(actor, message)
        if is_async:
            return check.steps(actor, _awaited(handler, actor, message))
        return check.call(actor, handler, actor, message)

    return checked
