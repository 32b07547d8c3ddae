"""Describes and rebuilds the objects in a state that differ from what their type hint loads.

A form is a text such as `dict defaultdict int`, which is saved in the notes of a field. Its first word is the class of
the loaded object, and the others say what becomes of it. Forms are stored, so their words must never change.
`crates/python/src/codec/forms.rs` calls this module.
"""

import enum
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

_CONTAINERS: dict[str, Callable[..., Any]] = {
    cls.__name__: cls for cls in (list, tuple, deque, set, frozenset, dict, OrderedDict, Counter, bytearray)
}
FACTORIES = _CONTAINERS | {cls.__name__: cls for cls in (bool, int, float, str, bytes, Decimal, timedelta)}
"""The `default_factory` of a `defaultdict` can be one of these."""
_MICROSECOND = timedelta(microseconds=1)
_INTEGER_KEYS = "integer-keys"


def form_of(value: Any, loaded: type) -> str | None:
    """Returns the form of an object that would be loaded as another class, or `None` if that class does as well."""
    words = _words_of(value, loaded)
    return words and f"{loaded.__name__} {words}"


def _words_of(value: Any, loaded: type) -> str | None:
    cls: type = type(value)
    if cls in _CONTAINERS.values():
        return cls.__name__
    if cls is defaultdict:
        return f"defaultdict {_name_of_factory(value)}"
    if isinstance(value, enum.Enum) and isinstance(value, loaded) and _enum(cls.__module__, cls.__qualname__) is cls:
        return f"enum {cls.__module__} {cls.__qualname__}"
    if issubclass(loaded, enum.Enum) and cls in (int, str):
        return "value"
    # numpy's scalars and the origin of a generic model are equal to their copies.
    origin = getattr(loaded, "__pydantic_generic_metadata__", {}).get("origin")
    if cls.__module__ == "numpy" or cls is origin:
        return None
    raise TypeError(
        f"a value of the type `{cls.__name__}` would be loaded as `{loaded.__name__}`. "
        "Convert the value, or change the type hint"
    )


def _name_of_factory(value: defaultdict[Any, Any]) -> str:
    name = getattr(value.default_factory, "__name__", "None")
    if FACTORIES.get(name) is not value.default_factory:
        raise TypeError(
            "the `default_factory` of this `defaultdict` cannot be saved. "
            "Use a built-in class such as `list`, or a plain `dict` with `setdefault`"
        )
    return name


def _enum(module: str, qualified_name: str) -> enum.EnumType | None:
    """Imports nothing, because a stored name must not run code."""
    found: object = sys.modules.get(module)
    for name in qualified_name.split("."):
        found = getattr(found, "__dict__", {}).get(name)
    return found if isinstance(found, enum.EnumType) else None


def form_in_json(value: Any) -> str | None:
    """Returns the form of a value in free-form JSON that is not of one of JSON's own classes."""
    if not isinstance(value, dict):
        bases = (base for base in (str, int, float) if isinstance(value, base))
        return form_of(value, next(bases, list))
    keys = {*map(type, value)}
    if keys == {int}:
        return f"dict {_INTEGER_KEYS} {_words_of(value, dict)}"
    if other := keys - {str}:
        raise TypeError(
            f"a key of the type `{min(cls.__name__ for cls in other)}` in free-form JSON would be loaded as `str`. "
            "Use only strings or only integers as the keys of one `dict`, or give it a type hint"
        )
    return form_of(value, dict)


def form_of_time(moment: datetime) -> str | None:
    """Returns the form of a `datetime`, which is stored as an instant in UTC."""
    zone = moment.tzinfo
    if zone is UTC:
        return None
    offset = (moment.utcoffset() or timedelta()) // _MICROSECOND
    check_zone(moment)
    if key := getattr(zone, "key", None):
        return f"datetime zone {key}" if _follows_from_utc(moment) else f"datetime local {key} {offset} {moment.fold}"
    name = moment.tzname() if isinstance(zone, timezone) else None
    has_name = name not in (None, timezone(offset * _MICROSECOND).tzname(None))
    return f"datetime offset {offset} {name}" if has_name else f"datetime offset {offset}"


def _follows_from_utc(moment: datetime) -> bool:
    """The change to summer time skips an hour, but arithmetic can still produce a time within it."""
    try:
        return moment.astimezone(UTC).astimezone(moment.tzinfo) == moment
    except OverflowError:
        return False


def _at_offset(moment: datetime, microseconds: str, *name: str) -> datetime:
    """Unlike `astimezone`, it also works for the last hours of the year 9999."""
    offset = int(microseconds) * _MICROSECOND
    local = moment + (offset - (moment.utcoffset() or timedelta()))
    return local.replace(tzinfo=timezone(offset, " ".join(name)) if name else timezone(offset))


def check_zone(moment: datetime) -> None:
    """Refuses a time zone that has rules, but no name from which `ZoneInfo` could load them."""
    zone = moment.tzinfo
    if zone is None or ((key := getattr(zone, "key", None)) and zone_named(key)):
        return
    try:
        is_fixed = zone.utcoffset(None) is not None
    except (AttributeError, TypeError):
        is_fixed = False  # A user's zone may need the date.
    if not is_fixed:
        raise ValueError(f"its time zone {zone} cannot be saved. Use `zoneinfo.ZoneInfo` or `datetime.timezone`")


def zone_named(key: str) -> ZoneInfo:
    try:
        return ZoneInfo(key)
    except (ZoneInfoNotFoundError, OSError):
        raise ValueError(f"the time zone {key[:60]!r} is unknown here. Check its name, or install `tzdata`") from None


def refusal_in_row(value: object, form: str) -> Exception:
    """Returns the error for a form in the row of a table, which has no notes."""
    loaded, *words = form.split(" ")
    if isinstance(value, datetime):
        return ValueError(
            f"a row would lose the time zone {value.tzinfo}. "
            "Use the type hint `odeon.ZonedDateTime`, or store `time.astimezone(UTC)`"
        )
    if _INTEGER_KEYS in words:
        return TypeError("integer keys in the free-form JSON of a row would be read as `str`. Use strings")
    if type(value).__name__ == loaded:
        return TypeError("a row would lose the `default_factory` of this `defaultdict`. Use the class of its values")
    return TypeError(
        f"a value of the type `{type(value).__name__}` in a row would be read as `{loaded}`. "
        "Convert the value, or change the type hint"
    )


def restore(value: Any, form: str) -> object:
    """Gives a loaded object its form. It stays as it is if an import or another version has made the form unfit."""
    loaded, *words = form.split(" ")
    if type(value).__name__ != loaded:
        return value
    if words[0] == _INTEGER_KEYS:
        value = _with_integer_keys(value)
        del words[0]
    match words:
        case ["zone", key]:
            return value.astimezone(zone_named(key))
        case ["local", key, offset, fold]:
            return _at_offset(value, offset).replace(tzinfo=zone_named(key), fold=int(fold))
        case ["offset", offset, *name]:
            return _at_offset(value, offset, *name)
        case ["defaultdict", factory]:
            return defaultdict(FACTORIES.get(factory), value)
        case ["enum", module, name]:
            return _member(_enum(module, name), value)
        case ["value"]:
            return value.value
        case [name] if name in _CONTAINERS:
            return _CONTAINERS[name](value)
    return value


def _with_integer_keys(entries: dict[str, object]) -> dict[Any, object]:
    try:
        converted = {int(key): item for key, item in entries.items()}
    except (TypeError, ValueError):
        return entries
    return converted if [*map(str, converted)] == [*entries] else entries


def _member(cls: Any, value: object) -> object:
    try:
        member: object = cls(value) if cls and issubclass(cls, type(value)) else value
    except ValueError:
        return value
    return member if member == value else value
