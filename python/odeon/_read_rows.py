"""Fails a handler that changes the copy of a row and then drops it, because its table would not have the change."""

import dataclasses
import functools
import gc
import sys
from collections import deque
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from . import _models, _native, _tasks
from ._actor import Actor
from ._methods import Method

_CONTAINERS = (list, tuple, dict, set, frozenset, deque)
_SCALARS = {type(None), bool, int, float, str, bytes}
_SWEEP_ROWS = 1024
"""Rows that the handler has dropped are forgotten at this interval. At most this many changed ones are remembered."""


_Row = tuple[_native.Table, bytes]
"""A table and a serialized key."""


@dataclasses.dataclass(frozen=True)
class RowType:
    table: str
    """The class and the field, for errors."""
    key: _native.Codec
    row: _native.Codec


@dataclasses.dataclass(slots=True)
class _Copy:
    of: RowType
    row: _Row
    key: object
    value: object
    stored: bytes

    def has_changed(self) -> bool:
        try:
            return self.of.row.encode(self.value) != self.stored
        except (TypeError, ValueError):
            return True

    def is_dropped(self) -> bool:
        return sys.getrefcount(self.value) <= 2  # This object and the argument refer to it.


class ReadRows:
    """The rows that one call of a handler or hook has read."""

    def __init__(self) -> None:
        self.is_open = True
        self._copies: dict[int, _Copy] = {}
        """By the ids of their values."""
        self._ids: dict[_Row, set[int]] = {}
        """Those ids by their rows."""
        self._sweep_at = _SWEEP_ROWS

    def add(self, table: _native.Table, of: RowType, key: object, value: object) -> None:
        if not self.is_open or type(value) in _SCALARS:
            return
        row = (table, of.key.encode(key))
        self._copies[id(value)] = _Copy(of, row, key, value, of.row.encode(value))
        self._ids.setdefault(row, set()).add(id(value))
        if len(self._copies) >= self._sweep_at:
            self._sweep()

    def _forget(self, identity: int) -> None:
        if (copy := self._copies.pop(identity, None)) is not None:
            self._ids[copy.row].remove(identity)
            if not self._ids[copy.row]:
                del self._ids[copy.row]

    def _sweep(self) -> None:
        dropped = [identity for identity, copy in self._copies.items() if copy.is_dropped()]
        changed = [identity for identity in dropped if self._copies[identity].has_changed()]
        for identity in {*dropped} - {*changed[:_SWEEP_ROWS]}:
            self._forget(identity)
        self._sweep_at = 2 * len(self._copies) + _SWEEP_ROWS

    def replace(self, table: _native.Table, of: RowType, key: object, value: object) -> None:
        """Records that a row is inserted or removed. Its earlier copies no longer matter."""
        if not self._copies:
            return
        is_copy = id(value) in self._copies
        for identity in [*self._ids.get((table, of.key.encode(key)), ())]:
            self._forget(identity)
        self.release(value)
        if is_copy:
            self.add(table, of, key, value)

    def clear(self, table: _native.Table) -> None:
        for identity in [identity for identity, copy in self._copies.items() if copy.row[0] is table]:
            self._forget(identity)

    def release(self, value: object) -> None:
        """Forgets the rows within a value that is sent or kept. The extension calls it for everything that is sent."""
        for part in _parts(value) if self._copies else ():
            self._forget(id(part))

    def check(self, actor: Actor, handler: str, result: object) -> None:
        self.release(result)
        for identity in [identity for identity, copy in self._copies.items() if not copy.has_changed()]:
            self._forget(identity)
        if not self._copies:
            return
        self.release(vars(actor))
        # A task or a stream that has been given the row may still insert it.
        has_tasks = _tasks.has_tasks(actor.ctx._raw.task_scope())
        for copy in self._copies.values():
            if not has_tasks or copy.is_dropped():
                raise RuntimeError(
                    f"{copy.of.table}: `{handler}` has changed a copy of the row {copy.key!r:.60}, and the table does "
                    "not have that change. Insert the row again. If it should stay as it is, change a copy of your own"
                )

    def close(self) -> None:
        """The tasks that the handler has started still have this object."""
        self.is_open = False
        self._copies.clear()
        self._ids.clear()


CURRENT = ContextVar[ReadRows | None]("odeon.read_rows", default=None)


def _parts(value: object) -> Iterator[object]:
    """Yields a value and all data within it."""
    seen = set[int]()
    pending = [value]
    while pending:
        part = pending.pop()
        if type(part) in _SCALARS or id(part) in seen or isinstance(part, type):
            continue
        seen.add(id(part))
        yield part
        if isinstance(part, _CONTAINERS) or dataclasses.is_dataclass(part) or _models.is_model(type(part)):
            pending += gc.get_referents(part)


def checking_rows(handler: Method, is_async: bool) -> Method:
    """Returns the function that is called in place of a handler or hook that can read rows."""

    @functools.wraps(handler)
    def call(actor: Actor, *arguments: object) -> Any:
        token = CURRENT.set(rows := ReadRows())
        try:
            result = handler(actor, *arguments)
            rows.check(actor, handler.__name__, result)
            return result
        finally:
            rows.close()
            CURRENT.reset(token)

    @functools.wraps(handler)
    async def call_async(actor: Actor, *arguments: object) -> Any:
        CURRENT.set(rows := ReadRows())  # Each call has a task, and so a context, of its own.
        try:
            result = await handler(actor, *arguments)
            rows.check(actor, handler.__name__, result)
            return result
        finally:
            rows.close()

    return call_async if is_async else call
