"""Measures the handlers of one actor, and reports to the admin while the actor is active."""

import itertools
import operator
import time
from collections import deque
from typing import Any

from ._addresses import target_of
from ._limits import MESSAGE_CLASSES_MAX, REPORT_INTERVAL, REPORTED_MAX, REPORTED_TEXT
from ._link import Link
from ._mailbox import Mailbox
from ._protocol import Create, Figures, control

_BUCKETS = 52
"""Their bounds are 1 µs, 2 µs, 4 µs and so on. Two more counters follow them."""
_NANOSECONDS, _ERRORS = _BUCKETS, _BUCKETS + 1


class Meter:
    """The actor's thread only adds to the counters, and the link's thread only reads them, so they need no lock."""

    def __init__(self, link: Link, admin: str, mailbox: Mailbox, create: Create) -> None:
        self._link, self._admin, self._mailbox = link, admin, mailbox
        self._type_name, self._target = str(create.cls), target_of(create.alias or mailbox.address)
        self._counters: dict[str, list[int]] = {}
        self._reported: dict[str, list[int]] = {}
        self._failures: deque[dict[str, Any]] = deque(maxlen=REPORTED_MAX)
        self._is_report_due = False
        self._began = 0
        self.running: str | None = None
        """The class of the message that is being handled, or `__init__`."""

    def begin(self, message: str) -> None:
        self._began = time.monotonic_ns()
        self.running = message
        if not self._is_report_due:
            self._is_report_due = True
            self._link.reactor.later(REPORT_INTERVAL, self.report)

    def end(self, message: str) -> None:
        nanoseconds = time.monotonic_ns() - self._began
        counters = self._counters.get(message) or self._counters_of(message)
        counters[(nanoseconds // 1000).bit_length()] += 1
        counters[_NANOSECONDS] += nanoseconds
        self.running = None

    def fail(self, message: str, error: str) -> None:
        self._counters_of(message)[_ERRORS] += 1
        self._failures.append({"time": int(time.time() * 1000), "message": message, "error": error[:REPORTED_TEXT]})

    def _counters_of(self, message: str) -> list[int]:
        has_room = message in self._counters or len(self._counters) < MESSAGE_CLASSES_MAX
        return self._counters.setdefault(message if has_room else "(other)", [0] * (_ERRORS + 1))

    def report(self) -> None:
        self._is_report_due = False
        figures = self._take_figures()
        self._link.post(control(self._admin, figures))
        if figures.detail["running"] and not self._is_report_due:
            self._is_report_due = True
            self._link.reactor.later(REPORT_INTERVAL, self.report)

    def _take_figures(self) -> Figures:
        running, now, handlers = self.running, time.monotonic(), []
        for message, counters in self._counters.copy().items():
            total = counters.copy()
            *buckets, nanoseconds, errors = map(operator.sub, total, self._reported.get(message, itertools.repeat(0)))
            self._reported[message] = total
            if any(buckets) or errors:
                times = {"buckets": buckets, "seconds": nanoseconds / 1e9}
                handlers.append({"message": message, "count": sum(buckets), "errors": errors, "handler": times})
        for_ms = max(0, int(now * 1000 - self._began / 1e6))
        detail = {
            "status": "starting" if running == "__init__" else "running" if running else "idle",
            "running": {"message": running, "for_ms": for_ms, "blocks_thread": True} if running else None,
            "mailbox": self._mailbox.waiting(),
            "handled": sum(sum(counters[:_BUCKETS]) for counters in self._reported.values()),
        }
        failures = [self._failures.popleft() for _ in range(len(self._failures))]
        return Figures(self._mailbox.address, self._target, self._type_name, detail, handlers, failures)
