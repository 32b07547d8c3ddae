"""The background thread of a process. It runs callbacks for timers, files and the operations of the runtime.

An event loop of asyncio would do the same, but starting one makes a new worker a quarter more expensive.
"""

import _thread
import heapq
import itertools
import os
import select
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

from .. import _native


class Reactor:
    """Any thread can call the methods. The callbacks must not block."""

    def __init__(self) -> None:
        self._bell, self._poller, self._tokens = _native.Doorbell(), select.poll(), itertools.count()
        self._timers: list[tuple[float, int, Callable[[], object]]] = []
        self._operations: dict[int, tuple[_native.Operation[Any], Callable[[Any], object]]] = {}
        self._readers: dict[int, Callable[[], object]] = {}
        self._add_reader(self._bell.fileno(), self._poll_woken)
        self._thread = _thread.start_new_thread(self._run, ())

    def is_current(self) -> bool:
        return _thread.get_ident() == self._thread

    def later(self, delay: float, callback: Callable[[], object]) -> None:
        heapq.heappush(self._timers, (time.monotonic() + delay, next(self._tokens), callback))
        if not self.is_current():
            os.eventfd_write(self._bell.fileno(), 1)

    def when(self, operation: "_native.Operation[Any]", callback: Callable[[Any], object]) -> Callable[[], object]:
        """Passes the result of an operation to the callback. Returns a function that cancels it."""
        self._operations[token := next(self._tokens)] = operation, callback
        self.later(0, partial(self._poll, token))
        return partial(self._operations.pop, token, None)

    def on_readable(self, descriptor: int, callback: Callable[[], object]) -> None:
        self.later(0, partial(self._add_reader, descriptor, callback))

    def _add_reader(self, descriptor: int, callback: Callable[[], object]) -> None:
        self._readers[descriptor] = callback
        self._poller.register(descriptor, select.POLLIN)

    def _poll_woken(self) -> None:
        for token in self._bell.take():
            _run_guarded(partial(self._poll, token))

    def _poll(self, token: int) -> None:
        if (entry := self._operations.get(token)) and (result := entry[0].poll(self._bell, token)):
            self._operations.pop(token, None)
            entry[1](result[0])

    def _run(self) -> None:
        while True:
            timeout = max(0, self._timers[0][0] - time.monotonic()) * 1000 if self._timers else None
            for descriptor, _ in self._poller.poll(timeout):
                self._readers[descriptor]()
            now = time.monotonic()
            while self._timers and self._timers[0][0] <= now:
                _run_guarded(heapq.heappop(self._timers)[2])


def _run_guarded(callback: Callable[[], object]) -> None:
    try:
        callback()
    except Exception:
        traceback.print_exc()
