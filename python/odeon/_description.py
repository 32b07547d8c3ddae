"""The description of a type from which the extension builds a codec, and the descriptions of library types."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Any
from uuid import UUID

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True)
class Label:
    """The name of a field or variant, with its former names and its encoded default."""

    name: str
    was: Sequence[str] = ()
    default: bytes | None = None


@dataclass(frozen=True)
class Description:
    """A type. `crates/python/src/codec/node.rs` reads it, and shows which objects each kind has."""

    kind: str
    parts: Sequence["Description"] = ()
    labels: Sequence[Label] = ()
    objects: Sequence[object] = ()


def converted(
    inner: Description, accepted: type | tuple[type, ...], simplify: Callable[[Any], Any], restore: Callable[[Any], Any]
) -> Description:
    """Describes a type whose values are sent as those of a simpler one."""
    name = (accepted[0] if isinstance(accepted, tuple) else accepted).__name__

    def checked(value: object) -> object:
        if not isinstance(value, accepted):
            raise TypeError(f"expected {name}, but got {type(value).__name__}")
        return simplify(value)

    return Description("converted", [inner], objects=[checked, restore])


def since_epoch(time: datetime) -> timedelta:
    if time.utcoffset() is None:
        raise ValueError(f"{time} has no time zone. Use `datetime.now(UTC)`, for example")
    if time < EPOCH:
        raise ValueError(f"{time} is before 1970")
    return time - EPOCH


def _split(duration: timedelta) -> tuple[int, int]:
    if duration.days < 0:
        raise ValueError(f"the duration {duration} is negative")
    return duration.days * 86400 + duration.seconds, duration.microseconds * 1000


def _join(parts: tuple[int, int]) -> timedelta:
    return timedelta(seconds=parts[0], microseconds=parts[1] // 1000)


def _date_text(day: date) -> str:
    if isinstance(day, datetime):
        raise TypeError("expected date, but got datetime")
    return day.isoformat()


_TEXT, _BYTES = Description("string"), Description("bytes")
_SECONDS = Description("tuple", [Description("u64"), Description("u32")])
_TIME = converted(_SECONDS, datetime, lambda time: _split(since_epoch(time)), lambda parts: EPOCH + _join(parts))
_dumps = partial(json.dumps, allow_nan=False, ensure_ascii=False, separators=(",", ":"))

JSON = Description("json", [_TEXT], objects=[_dumps, json.loads])
SIMPLE: dict[type, Description] = {
    type(None): Description("unit"),
    bool: Description("bool"),
    int: Description("i64"),
    float: Description("f64"),
    str: _TEXT,
    bytes: _BYTES,
    timedelta: replace(converted(_SECONDS, timedelta, _split, _join), kind="duration"),
    datetime: replace(_TIME, kind="time"),
    date: converted(_TEXT, date, _date_text, date.fromisoformat),
    Decimal: converted(_TEXT, Decimal, str, Decimal),
    UUID: replace(converted(_BYTES, UUID, lambda uuid: uuid.bytes, lambda raw: UUID(bytes=raw)), kind="uuid"),
}
"""The classes without parameters. `Ref` and `ExitCause` add themselves."""
