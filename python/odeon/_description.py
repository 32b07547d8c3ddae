"""The description of a type from which the extension builds a codec, and the descriptions of library types."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

from . import _forms, _free_form

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_LATEST = datetime.max.replace(tzinfo=UTC) - EPOCH


@dataclass(frozen=True)
class Label:
    """A field or variant. `Field` in `crates/odeon/src/data/value/description.rs` explains the attributes."""

    name: str
    was: Sequence[str] = ()
    default: bytes | None = None
    is_default_computed: bool = False
    is_omittable: bool = False
    is_hidden: bool = False
    is_required: bool = False
    alias: str | None = None
    default_factory: Callable[[], bytes] | None = None


@dataclass(frozen=True)
class Loaded:
    """The object that loading a value gives. A save compares the real object with it."""

    cls: type
    is_mutable: bool = False
    """Whether it matters that two references to one object become two objects."""
    check: Callable[[Any], str | None] | None = None
    """Returns the object's form if it needs one (see `_forms`). It raises an exception if a part would be lost."""
    attributes: int | None = None
    """An object with exactly this many attributes needs no `check`."""
    has_custom_code: bool = False
    """Whether loading runs code that could change the value. A save then loads a copy and compares it."""


@dataclass(frozen=True)
class Description:
    """A type. `crates/python/src/codec/node.rs` reads it, and shows which objects each kind has."""

    kind: str
    parts: Sequence["Description"] = ()
    labels: Sequence[Label] = ()
    objects: Sequence[object] = ()
    loaded: Loaded | None = None
    validate: Callable[[Any, dict[str, Any], Any], Any] | None = None
    """Finishes an object that was read from JSON. It gets the object, the fields that the JSON had, and the JSON."""
    json: object = None
    """The `ModelJson` of a type whose JSON is pydantic's. Only the outermost one is used."""


FIELDS_SET = Label("model_fields_set", default=b"\0", is_default_computed=True, is_hidden=True)
"""The last field of a pydantic model, which only Odeon uses. Its default is an empty map."""
NODES = Label("nodes")
"""The only field of a type that contains itself. See `_recursion`."""
ABSENT = object()
"""The value of a key that a `TypedDict` omits."""


def fields_of(description: Description) -> list[tuple[Label, Description]]:
    """Returns the fields of a dataclass, model, `NamedTuple` or `TypedDict`. Other types have none."""
    record = description.parts[0] if description.kind in ("converted", "model") else description
    fields = zip(record.labels, record.parts, strict=True) if record.kind == "record" else ()
    return [(label, part) for label, part in fields if label is not FIELDS_SET and label is not NODES]


def converted(
    inner: Description,
    accepted: type | tuple[type, ...],
    simplify: Callable[[Any], Any],
    restore: Callable[[Any], Any],
    loaded: Loaded | None = None,
) -> Description:
    """Describes a type whose values are sent as those of a simpler one."""
    cls = accepted[0] if isinstance(accepted, tuple) else accepted

    def checked(value: object) -> object:
        if not isinstance(value, accepted):
            raise TypeError(f"expected {cls.__name__}, but got {type(value).__name__}")
        return simplify(value)

    return Description(
        "converted", [inner], objects=[checked, restore], loaded=loaded or Loaded(cls, cls.__hash__ is None)
    )


def restricted(plain: Description, noun: str, accepted: Sequence[str]) -> Description:
    """Lets a deploy check the stored values. `crates/protocol/src/shape/details.rs` reads the label."""
    return replace(plain, labels=[Label(f"{noun} in {{{', '.join(accepted)}}}")])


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


def _time(parts: tuple[int, int]) -> datetime:
    since = _join(parts)
    # The last hours of the year 9999 exist only in zones west of UTC.
    return EPOCH + since if since <= _LATEST else datetime.max.replace(tzinfo=timezone(_LATEST - since))


def _decimal(text: str) -> Decimal:
    try:
        return Decimal(text)
    except ArithmeticError:
        raise ValueError(f"{text[:40]!r} is not a decimal") from None


def _date_text(day: date) -> str:
    if isinstance(day, datetime):
        raise TypeError("expected date, but got datetime")
    return date.isoformat(day)


_TEXT, _BYTES = Description("string"), Description("bytes")
_SECONDS = Description("tuple", [Description("u64"), Description("u32")])
_TIME = converted(_SECONDS, datetime, lambda time: _split(since_epoch(time)), _time)

JSON = Description("json", [_TEXT], objects=[_free_form.dumps, json.loads])
SIMPLE: dict[type, Description] = {
    type(None): Description("unit"),
    bool: Description("bool"),
    int: Description("i64"),
    float: Description("f64"),
    str: _TEXT,
    bytes: _BYTES,
    timedelta: replace(converted(_SECONDS, timedelta, _split, _join), kind="duration"),
    datetime: replace(_TIME, kind="time", loaded=Loaded(datetime, check=_forms.form_of_time)),
    date: replace(converted(_TEXT, date, _date_text, date.fromisoformat), kind="date"),
    Decimal: replace(converted(_TEXT, Decimal, Decimal.__str__, _decimal), kind="decimal"),
    UUID: replace(converted(_BYTES, UUID, lambda uuid: uuid.bytes, lambda raw: UUID(bytes=raw)), kind="uuid"),
}
"""The classes without parameters. `Ref` and `ExitCause` add themselves."""
GENERIC: dict[type, Callable[[list[Description], str], Description]] = {}
"""The classes that describe themselves, given their parameters and the name of their field. `Table` adds itself."""
