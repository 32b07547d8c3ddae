"""The pending wakeups of one actor."""

import heapq
import itertools
import threading

from thespian.actors import ActorSystemFailure, WakeupMessage

from ._limits import WAKEUPS_MAX


class Wakeups:
    """Any thread can add one. Those with the same time stay in order."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, WakeupMessage]] = []
        self._order = itertools.count()
        self._lock = threading.Lock()

    def add(self, due: float, message: WakeupMessage) -> None:
        with self._lock:
            if len(self._heap) >= WAKEUPS_MAX:
                raise ActorSystemFailure(f"an actor can have at most {WAKEUPS_MAX} pending wakeups")
            heapq.heappush(self._heap, (due, next(self._order), message))

    def next_due(self) -> float | None:
        return self._heap[0][0] if self._heap else None

    def take_due(self, now: float) -> list[WakeupMessage]:
        due = []
        with self._lock:
            while self._heap and self._heap[0][0] <= now:
                due.append(heapq.heappop(self._heap)[2])
        return due

    def times(self) -> list[float]:
        with self._lock:
            return sorted(due for due, _, _ in self._heap)
