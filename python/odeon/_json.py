"""The JSON form of values, which is the one that the command line and the agent's HTTP port use."""

from collections.abc import Callable
from typing import Any, TypeVar

from . import _hints, _native, _validation

T = TypeVar("T")

_codecs: dict[object, tuple[_native.Codec, Callable[[Any, bytes], Any]]] = {}


def codec_of(hint: Any) -> tuple[_native.Codec, Callable[[Any, bytes], Any]]:
    """Returns the codec of a hint, and its validator."""
    if hint not in _codecs:
        name = getattr(hint, "__name__", str(hint))
        description = _hints.describe(hint, name)
        _codecs[hint] = _native.Codec(name, description), _validation.validator(description, name)
    return _codecs[hint]


def from_json(hint: type[T], json: bytes | str, *, strict: bool | None = None) -> T:
    """Parses and checks JSON, with the same format and validation as `odeon ask`. Raises `Decode` if it does not match.

    An unknown field is refused if its object also omits one. `strict=True` always refuses it, and `False` never does.
    """
    (codec, validate), json = codec_of(hint), json.encode() if isinstance(json, str) else json
    value: T = validate(codec.read_json(json, strict), json)
    return value


def to_json(value: object, hint: Any = None) -> bytes:
    """Serializes a value as `odeon ask` prints it. A container needs its type, as in `to_json(orders, list[Order])`."""
    return codec_of(hint or type(value))[0].write_json(value)
