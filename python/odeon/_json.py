"""The JSON form of values, which is the one that the command line and the agent's HTTP port use."""

from typing import Any, TypeVar

from . import _hints, _native

T = TypeVar("T")

_codecs: dict[object, _native.Codec] = {}


def _codec(hint: Any) -> _native.Codec:
    return _codecs.get(hint) or _codecs.setdefault(hint, _hints.codec(hint, getattr(hint, "__name__", str(hint))))


def from_json(hint: type[T], json: bytes | str, *, strict: bool = False) -> T:
    """Parses and checks JSON. Raises `Decode` if it does not match, or with `strict` if it has an unknown field."""
    value: T = _codec(hint).read_json(json.encode() if isinstance(json, str) else json, strict)
    return value


def to_json(value: object, hint: Any = None) -> bytes:
    """Serializes a value. A container needs its type, as in `to_json(orders, list[Order])`."""
    return _codec(hint or type(value)).write_json(value)
