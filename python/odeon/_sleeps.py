"""Lets the clock of a `TestSystem` end the `asyncio.sleep` calls of actors. They also still end in real time."""

import asyncio
import contextlib
import warnings
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from . import _native

_WAKES_MAX = 1000
"""One `advance` wakes a task at most this often, because a loop that polls could otherwise take hours."""
_BUSY_SECONDS = 0.05
"""If the system has not settled after this long, a handler is probably asleep."""
_TURNS = 10
"""The iterations of the event loop that a task gets to reach its next sleep."""


class Sleeps:
    def __init__(self, now: Callable[[], float], advance_clock: Callable[[float], Awaitable[object]]) -> None:
        self._advance_clock = advance_clock
        self._clock, self._origin = now, now()
        self._now = 0.0
        """The seconds since the origin. It is ahead of the clock while a sleeping handler keeps that from moving."""
        self._sleeping: dict[asyncio.Future[Any], tuple[float, object, Callable[[], None]]] = {}
        """Each sleep has its end, its task, and the function that wakes it."""

    @contextlib.contextmanager
    def recorded(self) -> Iterator[None]:
        loop = asyncio.get_running_loop()
        original = loop.call_later

        def call_later(delay: float, callback: Callable[..., None], *arguments: Any, **options: Any) -> object:
            is_sleep = getattr(callback, "__name__", "") == "_set_result_unless_cancelled"
            if not is_sleep or _native.Scope.current() is None:
                return original(delay, callback, *arguments, **options)
            future = arguments[0]

            def wake() -> None:
                if not future.done():
                    callback(*arguments)

            began = max(self._now, round(self._clock() - self._origin, 3))
            self._sleeping[future] = (round(began + delay, 6), asyncio.current_task(), wake)
            future.add_done_callback(self._sleeping.pop)
            return original(delay, wake, **options)

        vars(loop)["call_later"] = call_later
        try:
            yield
        finally:
            vars(loop)["call_later"] = original

    async def advance(self, seconds: float) -> None:
        """Moves the actors' clock, and stops at the end of each sleep on the way."""
        clock, end, wakes = self._now, round(self._now + seconds, 6), Counter[object]()

        def first() -> tuple[float, object, Callable[[], None]] | None:
            due = (one for future, one in self._sleeping.items() if not future.done() and wakes[one[1]] < _WAKES_MAX)
            return min((one for one in due if one[0] <= end), key=lambda one: one[0], default=None)

        async def wake(sleep: tuple[float, object, Callable[[], None]]) -> None:
            self._now = max(self._now, sleep[0])
            wakes[sleep[1]] += 1
            sleep[2]()
            await _let_tasks_run()

        async def move_to(time: float) -> None:
            nonlocal clock
            moving = asyncio.ensure_future(self._advance_clock(max(0, time - clock)))
            clock = max(clock, time)
            try:
                while not (await asyncio.wait([moving], timeout=_BUSY_SECONDS))[0]:
                    if sleep := first():
                        await wake(sleep)
                await moving
            except RuntimeError as error:
                if self._sleeping:
                    error.add_note("If a handler is in `asyncio.sleep`, advance past the end of that sleep in one call")
                raise
            finally:
                moving.cancel()
            await _let_tasks_run()

        await move_to(clock)
        while (sleep := first()) or clock < end:
            await move_to(sleep[0] if sleep else end)
            if sleep:
                await wake(sleep)
                await move_to(clock)
        self._now = end
        if any(due <= end and wakes[task] >= _WAKES_MAX for due, task, _ in self._sleeping.values()):
            text = f"`advance` has woken a task {_WAKES_MAX} times, and skipped its other sleeps. Use shorter steps"
            warnings.warn(text, RuntimeWarning, stacklevel=3)


async def _let_tasks_run() -> None:
    for _ in range(_TURNS):
        await asyncio.sleep(0)
