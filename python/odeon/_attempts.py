"""Runs the attempts of durable tasks. The runtime decides when one begins, times out or is cancelled."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import logging
import threading
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from . import _native, _tasks
from ._durations import Duration, seconds
from ._errors import Permanent
from ._loop import wait
from ._message import TYPES, is_message
from ._methods import Method, is_async, signature
from ._system import System
from ._task_functions import FUNCTIONS, TaskFunction

T = TypeVar("T")

_LOG = logging.getLogger("odeon")

RUNNERS: dict[System, "AttemptRunner"] = {}
"""The runner of each system that is running."""


class Task:
    """Describes the running attempt to a function with `@odeon.task`. Its attribute `system` is the `System`."""

    id: str
    """A UUID that is the same in every attempt. Pass it to other services as an idempotency key."""
    key: str
    """The key that was passed to `run_task`."""
    actor: str
    """The global name of the task's actor."""
    attempt: int
    """The number of this attempt, from 1."""

    def __init__(self, runner: "AttemptRunner", raw: _native.Attempt) -> None:
        self.system, self._shared, self._raw = runner.system, runner.shared, raw
        self.id, self.key, self.actor, self.attempt = raw.parts()

    async def shared(self, create: Callable[[], Awaitable[T]]) -> T:
        """Returns the one result of `create` that all tasks of this process share, such as a connection pool.

        It belongs to no actor, so its background tasks keep running. If `create` raises, or the attempt that called it
        ends before it returns, the next call tries again.

        `create` has to be defined at the top level of a module or a class.
        """
        # A lambda or a partial is a new object in each attempt, and would open a new pool each time.
        if isinstance(create, functools.partial) or "<locals>" in getattr(create, "__qualname__", ""):
            raise TypeError("`shared` takes a function that is defined at the top level of a module or a class")
        while (made := self._shared.get(create)) and not made.done():
            await asyncio.wait([made])
        if made is None or made.cancelled() or made.exception():
            made = self._shared[create] = _tasks.detach(_result_of(create))
        # The end of this attempt cancels the call, because one that hangs would otherwise block all later attempts.
        value: T = await made
        return value

    async def sleep(self, duration: Duration) -> None:
        """Waits on the actors' clock. Unlike `asyncio.sleep`, it takes no real time in a `TestSystem`."""
        await wait(self._raw.sleep(seconds(duration)))


async def _result_of(call: Callable[[], Any]) -> Any:
    result = call()
    return await result if inspect.isawaitable(result) else result


class AttemptRunner:
    """Fetches and runs the attempts of one system."""

    def __init__(self, system: System) -> None:
        self.system = system
        self.shared = dict[object, asyncio.Task[Any]]()
        self.fakes = dict[type, Method]()
        self._threads = dict[TaskFunction, asyncio.Semaphore]()
        self._variables = contextvars.copy_context()
        self._running = set[asyncio.Task[None]]()

    def start(self) -> None:
        """Begins to fetch attempts, unless that has happened. A program without tasks never calls it."""
        if not self._running:
            self._running.add(self._variables.run(_tasks.detach, self._fetch()))

    def stop(self) -> None:
        for running in self._running:
            running.cancel()

    async def _fetch(self) -> None:
        while (attempt := await wait(self.system._system.next_attempt())) is not None:
            self._running.add(running := _tasks.detach(self._run(attempt)))
            running.add_done_callback(self._running.discard)

    async def _run(self, attempt: _native.Attempt) -> None:
        try:
            await self._run_and_clean_up(attempt)
        finally:
            attempt.note_cleaned_up()

    async def _run_and_clean_up(self, attempt: _native.Attempt) -> None:
        declared, scope = FUNCTIONS[attempt.function()], attempt.scope()
        if (message := attempt.input(declared.message)) is None:
            return
        function = self.fakes.get(declared.input, declared.function)
        call = functools.partial(function, *(message, Task(self, attempt))[: _parameter_count(function)])
        if is_async(function):
            coroutine: Any = _await(call, attempt)
            coroutine.__qualname__ = declared.function.__qualname__
            running = _tasks.start(scope, coroutine, is_handler=True)
            running.add_done_callback(lambda _: attempt.fail("the attempt was cancelled", False))
        else:
            running = _tasks.detach(self._start_thread(declared, call, attempt))
        try:
            await wait(attempt.ended())
        finally:
            _tasks.end(scope)
            if not is_async(function):
                running.cancel()
                attempt.fail("the attempt was cancelled", False)
        try:
            await _tasks.cleaned_up(scope)
        except asyncio.CancelledError:
            scope.log_cut_cleanup(declared.function.__qualname__)
            raise

    async def _start_thread(self, declared: TaskFunction, call: Callable[[], object], attempt: _native.Attempt) -> None:
        """A thread can outlive its attempt. Later attempts wait for it under their timeouts, so a hang is reported."""
        threads = self._threads.setdefault(declared, asyncio.Semaphore(declared.concurrency))
        loop, name = asyncio.get_running_loop(), declared.function.__qualname__

        def run() -> None:
            try:
                _call_on_thread(call, attempt)
            finally:
                with contextlib.suppress(RuntimeError):  # The loop may be closed.
                    loop.call_soon_threadsafe(threads.release)

        try:
            await threads.acquire()
        except asyncio.CancelledError:
            _LOG.warning("an attempt of %s got no thread, because earlier calls have not returned", name)
            raise
        try:
            threading.Thread(target=run, daemon=True).start()
        except RuntimeError as error:
            threads.release()
            _fail(attempt, error)


@functools.lru_cache(maxsize=1024)
def _parameter_count(function: Method) -> int:
    return len(signature(function).parameters)


async def _await(call: Callable[[], Awaitable[object]], attempt: _native.Attempt) -> None:
    try:
        _succeed(attempt, await call())
    except (Exception, SystemExit) as error:
        _fail(attempt, error)


def _call_on_thread(call: Callable[[], object], attempt: _native.Attempt) -> None:
    scope = attempt.scope()
    try:
        while (result := scope.step_blocking(call)) is None and not scope.has_ended():
            scope.resumed().block()
        if result is None:
            attempt.fail("the attempt was cancelled", False)
        else:
            _succeed(attempt, result[0])
    except BaseException as error:
        _fail(attempt, error)


def _succeed(attempt: _native.Attempt, result: Any) -> None:
    declared = FUNCTIONS[attempt.function()].results
    # Encoding a wrong result as the declared type fails with an error that names both.
    kind = declared[0] if declared and not isinstance(result, declared) else type(result)
    attempt.succeed(TYPES[kind] if is_message(kind) else None, result)


def _fail(attempt: _native.Attempt, error: BaseException) -> None:
    _, key, actor, number = attempt.parts()
    # An `asyncio.TaskGroup` wraps its errors. One that can be retried takes precedence.
    while isinstance(error, BaseExceptionGroup):
        error = (error.split(Permanent)[1] or error).exceptions[0]
    if number.bit_count() == 1 and not isinstance(error, Permanent):
        _LOG.warning("%s: attempt %d of the task %r failed", actor, number, key, exc_info=error, extra={"actor": actor})
    attempt.fail(f"{type(error).__name__}: {error}".removesuffix(": "), isinstance(error, Permanent))
