"""Ordered rows in the state of a durable actor."""

import functools
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any, Generic, NoReturn, TypeVar, get_args, overload

from . import _hints, _native, _read_rows
from ._description import GENERIC, Description, Loaded
from ._loop import wait

K = TypeVar("K")
V = TypeVar("V")
D = TypeVar("D")

_KEY_KINDS = {"string", "bytes", "uuid", *(f"{sign}{bits}" for sign in "iu" for bits in (8, 16, 32, 64, 128))}
_EMPTY = _native.Table().root()
_MISSING: Any = object()


class Table(Generic[K, V]):
    """An ordered map that may be far larger than memory: `lines: odeon.Table[int, Line] = odeon.Table()`.

    It has to be a top-level field of a durable actor's state. Its changes are committed together with the other fields.
    `table[key] = value` does the same as `insert`, and `del table[key]` the same as `remove`. A blocking actor reads
    with `odeon.block(table.get(key))`.

    Reads return copies, so insert a row again after you have changed it. A handler or hook fails if it changes a copy
    and then drops it. The error names the table and the key. The handler does not fail if it inserts, returns or sends
    the copy, keeps it in an attribute, or passes it to an asyncio task. It also does not fail if it replaces or removes
    the row. The rows that an asyncio task reads are not checked.

    A new table gets its types from its field once the constructor or handler has returned. To fill it before that,
    write `odeon.Table[int, Line]()`.
    """

    def __init__(self) -> None:
        self._raw = _native.Table()
        self._types: _Types | None = None

    def insert(self, key: K, value: V) -> None:
        """Adds or replaces a row. Raises `odeon.TooBig` and changes nothing if the row is too large.

        A row keeps less than the other fields of a state, because it has no notes. A value that would be read back as
        another one is refused, such as a tuple for the hint `list`. Use `odeon.ZonedDateTime` for a local time.
        """
        self._typed().insert(self._raw, key, value)
        self._note_replaced(key, value)

    def update(self, rows: Mapping[K, V] | Iterable[tuple[K, V]]) -> None:
        """Inserts several rows."""
        for key, value in dict(rows).items():
            self.insert(key, value)

    def remove(self, key: K) -> None:
        """Removes a row, if it exists."""
        self._typed().remove(self._raw, key)
        self._note_replaced(key, None)

    def clear(self) -> None:
        """Removes all rows at once. Their space is freed in the background."""
        self._raw.clear()
        if (rows := _read_rows.CURRENT.get()) is not None:
            rows.clear(self._raw)

    __setitem__, __delitem__ = insert, remove

    @overload
    async def get(self, key: K) -> V | None: ...
    @overload
    async def get(self, key: K, default: D) -> V | D: ...
    async def get(self, key: K, default: object = None) -> object:
        """Returns a copy of a row, or the default if there is none."""
        value = await wait(self._typed().get(self._raw, key, _MISSING))
        return default if value is _MISSING else self._note_read(key, value)[1]

    async def range(
        self, start: K | None = None, end: K | None = None, *, reverse: bool = False, limit: int | None = None
    ) -> list[tuple[K, V]]:
        """Returns the rows from `start` and below `end`. With `reverse`, the greatest key comes first."""
        rows = await wait(self._typed().range(self._raw, (start, end), reverse, limit).all())
        return [self._note_read(*row) for row in rows]

    async def items(
        self, start: K | None = None, end: K | None = None, *, reverse: bool = False
    ) -> AsyncIterator[tuple[K, V]]:
        """Yields the same rows as `range`. It reads a few pages at a time, so the range can have any size.

        The table may change meanwhile. Each row is yielded as it is at that moment, and removed rows are skipped. Rows
        that are added after the loop began are left out, so the loop always ends. In an asyncio task that reads for a
        long time while handlers change the table, it may also yield some added rows. In contrast, `get` and `range`
        return rows as they are when the call returns.
        """
        walk = self._typed().range(self._raw, (start, end), reverse, None).walk()
        while True:
            rows, walk = await wait(walk.read())
            if not rows:
                return
            rows.reverse()
            while rows:
                key, value = rows.pop()
                if not walk.is_current():
                    value = await wait(self._typed().get(self._raw, key, _MISSING))
                if value is not _MISSING:
                    yield self._note_read(key, value)

    async def count(self, start: K | None = None, end: K | None = None) -> int:
        """Counts the rows from `start` and below `end` without reading them all. `count(end=key)` is a key's rank."""
        return await wait(self._typed().range(self._raw, (start, end), False, None).count())

    def _note_read(self, key: K, value: Any) -> tuple[K, V]:
        if (rows := _read_rows.CURRENT.get()) is not None and self._types and self._types.has_mutable_rows:
            rows.add(self._raw, self._types.of_rows, key, value)
        return key, value

    def _note_replaced(self, key: K, value: object) -> None:
        if (rows := _read_rows.CURRENT.get()) is not None and self._types:
            rows.replace(self._raw, self._types.of_rows, key, value)

    def _needs_await(self, *_: object) -> NoReturn:
        raise TypeError("reading a table needs `await`. Use `get`, `count`, `range` or `items` in an `async def`")

    __getitem__ = __contains__ = __len__ = __iter__ = _needs_await

    def __deepcopy__(self, _: object = None) -> "Table[K, V]":
        """Only an empty table can be copied, because that is how each actor gets its default."""
        if self._raw.root() != _EMPTY:
            raise TypeError("a table cannot be copied. Copy its rows instead")
        copy: Table[K, V] = Table()
        vars(copy).update(vars(self), _raw=copy._raw)
        return copy

    __copy__ = __deepcopy__

    def _typed(self) -> _native.TableType:
        if self._types is None:
            if (hint := getattr(self, "__orig_class__", None)) is None:
                raise TypeError(
                    "this table is not a saved field yet, so give its types, as in `odeon.Table[int, str]()`"
                )
            self._types = _types_of(hint)
        return self._types.native


class _Types:
    """The key and the row of a table."""

    def __init__(self, parts: list[Description], where: str) -> None:
        if len(parts) != 2 or not _is_key(parts[0]):
            raise TypeError(f"{where}: write `odeon.Table[K, V]`, where K is int, str, bytes, UUID or a tuple of these")
        self.key = parts[0]
        key = _native.Codec(f"a key of {where}", parts[0])
        row = _native.Codec(f"a row of {where}", parts[1])
        self.native = _native.TableType(key, row)
        self.of_rows = _read_rows.RowType(where, key, row)
        self.has_mutable_rows = _is_mutable(parts[1])
        _native.report_sent_values_to(_read_rows.CURRENT)

    def adopt(self, table: object) -> _native.Table:
        """Gives the types of a field to the table that it holds."""
        if not isinstance(table, Table):
            raise TypeError(f"expected Table, but got {type(table).__name__}")
        if table._types is not None and table._types is not self and table._types.key != self.key:
            raise TypeError("the table has another type of key")
        table._types = self
        return table._raw

    def load(self, root: bytes) -> Table[Any, Any]:
        table: Table[Any, Any] = Table()
        self.adopt(table).load(root)
        return table


def _is_key(of: Description) -> bool:
    return all(map(_is_key, of.parts)) if of.kind == "tuple" else of.kind in _KEY_KINDS


def _is_mutable(of: Description) -> bool:
    is_own_mutable = of.kind in ("list", "map", "json") or (of.loaded is not None and of.loaded.is_mutable)
    return is_own_mutable or any(map(_is_mutable, of.parts))


@functools.cache
def _types_of(hint: Any) -> _Types:
    return _Types([_hints.describe(part, "a table") for part in get_args(hint)], "a table")


def _describe(parts: list[Description], where: str) -> Description:
    types = _Types(parts, where)
    objects = [lambda table: types.adopt(table).root(), types.load, types.adopt]
    return Description("table", parts, objects=objects, loaded=Loaded(Table))


GENERIC[Table] = _describe
