"""Describes zoned times, numpy's arrays, and the types that are stored as strings. It imports no optional package."""

import sys
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime, time
from typing import Any, get_args
from zoneinfo import ZoneInfo

from ._description import Description, Label, Loaded, converted, restricted
from ._forms import check_zone, zone_named


def as_string(name: str, cls: type, write: Callable[[Any], str], read: Callable[[str], Any]) -> Description:
    """`name` is a part of the schema, so it must never change."""
    return replace(
        converted(Description("string"), cls, write, read),
        kind="library",
        labels=[Label(f"python {name}")],
        loaded=None,
    )


def _write_zoned(moment: datetime) -> str:
    """Uses the format of RFC 9557."""
    key = getattr(moment.tzinfo, "key", None)
    return datetime.isoformat(moment) + (f"[{key}]" if key else "")


def _read_zoned(text: str) -> datetime:
    iso, _, key = text.partition("[")
    moment = datetime.fromisoformat(iso)
    if not key:
        return moment
    zone = zone_named(key.removesuffix("]"))
    for local in (moment.replace(tzinfo=zone, fold=fold) for fold in (0, 1)):
        if moment.utcoffset() in (None, local.utcoffset()):
            return local
    return moment.astimezone(zone)  # The zone's rules have changed, so keep the instant.


def _write_time(of_day: time) -> str:
    if of_day.tzinfo is not None and of_day.utcoffset() is None:
        raise ValueError(f"the zone of {of_day} would be lost. Store it in another field")
    return of_day.isoformat()


ZONED = replace(as_string("datetime", datetime, _write_zoned, _read_zoned), loaded=Loaded(datetime, check=check_zone))


def describe(cls: type, arguments: tuple[Any, ...]) -> Description | None:
    package = cls.__module__.partition(".")[0]
    if cls is time:
        return as_string("time", time, _write_time, time.fromisoformat)
    if cls is ZoneInfo:
        return as_string("zone", ZoneInfo, lambda zone: zone.key, zone_named)
    if package in ("pathlib", "ipaddress"):
        return as_string("path" if package == "pathlib" else cls.__name__, cls, str, cls)
    if package == "numpy" and cls.__name__ == "ndarray":
        return _array(sys.modules["numpy"], next(iter(get_args(arguments[-1])), Any) if arguments else Any)
    return None


def is_array(value: object) -> bool:
    return "numpy" in sys.modules and isinstance(value, sys.modules["numpy"].ndarray)


def array_parts(array: Any) -> tuple[str, list[int], bytes]:
    return array.dtype.str, list(array.shape), array.tobytes()


def _array(numpy: Any, scalar: Any) -> Description:
    has_dtype = isinstance(scalar, type) and issubclass(scalar, numpy.generic)

    def simplify(array: Any) -> tuple[str, list[int], bytes]:
        if type(array) not in (numpy.ndarray, numpy.memmap):
            raise TypeError(f"expected a plain ndarray, but got {type(array).__name__}")
        if array.dtype.kind not in "biufcmMSU":
            raise TypeError(f"an array of the dtype {array.dtype} cannot be sent or saved. Use a list")
        # Some dtypes have two classes, such as `int64` and `longlong`. The text of the dtype selects the usual one.
        if has_dtype and not numpy.issubdtype(array.dtype.str, scalar) and not numpy.issubdtype(array.dtype, scalar):
            raise TypeError(f"expected an array of {scalar.__name__}, but got {array.dtype}")
        return array_parts(array)

    def restore(parts: tuple[str, list[int], bytes]) -> Any:
        # The copy is writable and aligned.
        return numpy.frombuffer(parts[2], parts[0]).reshape(parts[1]).copy()

    def validate(array: Any, *_: object) -> Any:
        simplify(array)
        return array

    dtype = Description("string")
    if has_dtype:
        accepted = [numpy.dtype(code) for code in numpy.typecodes["All"] if numpy.issubdtype(code, scalar)]
        dtype = restricted(dtype, "dtype", sorted({f"{one.kind}{one.itemsize or ''}" for one in accepted}))
    parts = [dtype, Description("list", [Description("u64")]), Description("bytes")]
    return replace(converted(Description("tuple", parts), numpy.ndarray, simplify, restore), validate=validate)
