"""Ties asyncio tasks to their actor.

Each step of a task passes the actor's gate. A named actor's task therefore pauses when the host's lease expires, and
ends with its instance, because another host may hold the name afterwards. A task factory extends this to the
tasks that an actor's code creates with `create_task`, `gather` or a `TaskGroup`.
"""

import asyncio
import contextlib
import types
from collections.abc import Callable, Coroutine, Generator
from typing import Any, TypeVar

from . import _native
from ._loop import wait

T = TypeVar("T")

_CLEANUP_SECONDS = 1.0
"""How long an actor that stops waits for its cancelled tasks."""

_owned: dict[int, dict[asyncio.Future[Any], _native.TaskGuard | None]] = {}
"""The unfinished tasks that end with an instance, by the instance's id."""


@types.coroutine
def _steps(scope: _native.Scope, coroutine: Coroutine[Any, Any, T], is_owned: bool) -> Generator[Any, None, T]:
    error: BaseException | None = None
    is_ending = False
    is_cleaning_up = False
    while True:
        if is_owned and not is_ending and scope.has_ended():
            is_ending, error = True, error or asyncio.CancelledError()
        resume: Callable[[Any], Any] = coroutine.send if error is None else coroutine.throw
        try:
            awaited = scope.clean_up(resume, error) if is_ending else scope.step(resume, error)
            if awaited is None and is_ending:
                if is_cleaning_up:
                    scope.log_cut_cleanup(getattr(coroutine, "__qualname__", "a coroutine"))
                _close(scope, coroutine)
                raise asyncio.CancelledError
            if awaited is None and scope.has_ended():
                if is_owned:
                    continue
                awaited = (resume(error),)
        except StopIteration as finished:
            result: T = finished.value
            return result
        except BaseException:
            # The traceback refers to this frame. A cycle would keep the task's `ReplyTo` until its ask timed out.
            error = awaited = None
            raise
        try:
            if awaited is None:
                yield from wait(scope.resumed()).__await__()
            else:
                is_cleaning_up |= isinstance(error, asyncio.CancelledError)
                error = None
                yield awaited[0]
        except GeneratorExit:
            raise
        except BaseException as thrown:
            error = thrown


def _close(scope: _native.Scope, coroutine: Coroutine[Any, Any, Any]) -> None:
    # Closing fails if a `finally` block awaits or sends, which an ended actor must not do.
    with contextlib.suppress(Exception):
        scope.enter(coroutine.close)


async def _gated(scope: _native.Scope, coroutine: Coroutine[Any, Any, T], is_owned: bool) -> T:
    try:
        return await _steps(scope, coroutine, is_owned)
    except SystemExit as error:
        # asyncio would stop the event loop, and with it every actor of the process.
        raise RuntimeError(f"a task of an actor has called `sys.exit({error.code!r})`") from error


def start(
    scope: _native.Scope, coroutine: Coroutine[Any, Any, T], *, is_handler: bool = False, **options: Any
) -> asyncio.Task[T]:
    """Starts a task that ends with its actor."""
    loop = asyncio.get_running_loop()
    task = install(loop).create(loop, _gated(scope, coroutine, True), **options)
    instance = scope.instance_id()
    _owned.setdefault(instance, {})[task] = None if is_handler else scope.count_task()

    def finished(_: object) -> None:
        del _owned[instance][task]
        if not _owned[instance]:
            del _owned[instance]
        if task.cancelled():
            _close(scope, coroutine)  # It may never have started.

    task.add_done_callback(finished)
    return task


def has_tasks(scope: _native.Scope) -> bool:
    """Returns whether an instance has unfinished tasks besides its running handler."""
    return any(guard is not None for guard in list(_owned.get(scope.instance_id(), {}).values()))


def _cancel(scope: _native.Scope) -> list[asyncio.Future[Any]]:
    """Cancels the tasks of an instance, and returns those that had not finished."""
    return [task for task in list(_owned.get(scope.instance_id(), ())) if task.cancel()]


def end(scope: _native.Scope) -> None:
    """Cancels the tasks of an ended instance. Those that outlast the cleanup are woken again, which closes them."""
    if _cancel(scope):
        asyncio.get_running_loop().call_later(scope.cleanup_seconds(), end, scope)


async def cleaned_up(scope: _native.Scope) -> None:
    """Waits until an ended instance has no tasks."""
    while tasks := list(_owned.get(scope.instance_id(), ())):
        await asyncio.wait(tasks)


def cancel_and_wait(scope: _native.Scope, then: Callable[[], None]) -> None:
    if tasks := _cancel(scope):
        detach(asyncio.wait(tasks, timeout=_CLEANUP_SECONDS)).add_done_callback(lambda _: then())
    else:
        then()


def detach(coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Starts an asyncio task that belongs to no actor, and so is not fenced. Those that it creates are detached too.

    Use it for something that the whole process shares: `pool = await odeon.detach(open_pool())`.
    """
    return asyncio.Task(coroutine, loop=asyncio.get_running_loop())


class _TaskFactory:
    def __init__(self, previous: Callable[..., Any] | None) -> None:
        self._previous = previous

    def create(
        self, loop: asyncio.AbstractEventLoop, coroutine: Coroutine[Any, Any, T], **options: Any
    ) -> asyncio.Task[T]:
        if self._previous is None:
            return asyncio.Task(coroutine, loop=loop, **options)
        task: asyncio.Task[T] = self._previous(loop, coroutine, **options)
        return task

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any) -> asyncio.Task[Any]:
        scope = _native.Scope.current()
        if (
            scope is None
            or not asyncio.iscoroutine(coroutine)
            or getattr(coroutine, "cr_code", None) is _gated.__code__
        ):
            return self.create(loop, coroutine, **options)
        if scope.is_named():
            return start(scope, coroutine, **options)
        # An anonymous actor has no name to protect, so the pools that libraries start in its handlers can outlive it.
        task = self.create(loop, _gated(scope, coroutine, False), **options)
        task.add_done_callback(lambda _: coroutine.close())
        return task


def install(loop: asyncio.AbstractEventLoop) -> _TaskFactory:
    """Puts the task factory in front of the loop's own, unless it is already there."""
    factory = loop.get_task_factory()
    if not isinstance(factory, _TaskFactory):
        factory = _TaskFactory(factory)
        loop.set_task_factory(factory)
    return factory
