"""Sends the exceptions that a message declares with `raises=`.

Such an exception is the last line of the error's text, so it passes through forwards, streams and stored replies:

    raised: Overdrawn,BankError {"args": ["5 cents are missing"], "missing": 5}

The line has the class and its bases, and the attributes. A caller only creates classes that its own message declares.
"""

import contextlib
import functools
import json
import logging
import traceback
from collections.abc import Iterator
from typing import Any

from ._annotations import annotations, resolve
from ._errors import Error, Handler
from ._json import codec_of
from ._methods import methods, parameters

Declared = tuple[type[Exception], ...]

_MARK = "\nraised: "
_SUMMARY_LENGTH = 100
"""A stored error is truncated, so a longer summary could displace the class."""
_TRACEBACK_LENGTH = 32_000
_OS_ATTRIBUTES = {"errno", "strerror", "filename", "filename2"}


class _Received(Handler):
    """The first base of a received exception's class. The second one is the class that was raised."""

    _odeon_text: str

    def __str__(self) -> str:
        return self._odeon_text


def traceback_of(error: BaseException) -> str:
    return "".join(traceback.format_exception(error))[-_TRACEBACK_LENGTH:]


def plain(text: str) -> str:
    """Keeps a user's text from being read as a declared exception."""
    return text.replace(_MARK, "\n " + _MARK[1:]).encode(errors="backslashreplace").decode()


def text_of(error: BaseException, declared: Declared) -> str:
    summary = plain(f"{type(error).__name__}: {error}".removesuffix(": "))
    if not isinstance(error, declared):
        return summary
    names = dict.fromkeys(cls.__name__ for cls in type(error).__mro__ if issubclass(cls, declared))
    attributes: dict[str, Any] = {"args": [item if _is_json(item) else str(item) for item in error.args]}
    if str(error) != str(Exception(*attributes["args"])):
        attributes["__str__"] = str(error)
    built_in = {name: getattr(error, name) for name in sorted(_OS_ATTRIBUTES)} if isinstance(error, OSError) else {}
    for name, value in (built_in | vars(error)).items():
        if name.startswith("_") or (isinstance(error, _Received) and name == "remote_traceback"):
            continue
        try:
            attributes[name] = _write(type(error), name, value)
        except (TypeError, ValueError, Error) as why:
            logging.getLogger("odeon").warning("%s.%s is not sent to the caller: %s", type(error).__name__, name, why)
    return f"{summary[:_SUMMARY_LENGTH]}{_MARK}{','.join(names)} {json.dumps(attributes)}"


def _is_json(value: object) -> bool:
    try:
        return bool(json.loads(json.dumps(value)) == value)
    except (TypeError, ValueError):
        return False


def _hint(cls: type, name: str) -> Any:
    """Returns the hint of an attribute, or of the constructor's parameter of that name."""
    if declared := annotations(cls.__bases__[1] if issubclass(cls, _Received) else cls).get(name):
        return resolve(*declared, name)
    constructor = methods(cls).get("__init__")
    for parameter in parameters(constructor) if constructor else ():
        if constructor and parameter.name == name and parameter.annotation is not parameter.empty:
            return resolve(parameter.annotation, constructor, name)
    return None


def _write(cls: type, name: str, value: object) -> object:
    if (hint := _hint(cls, name)) is not None:
        with contextlib.suppress(TypeError):
            return json.loads(codec_of(hint)[0].write_own_json(value))
    return json.loads(json.dumps(value, default=str))


def _family(cls: type[Exception]) -> Iterator[type[Exception]]:
    if not issubclass(cls, _Received):
        yield cls
        for subclass in cls.__subclasses__():
            yield from _family(subclass)


@functools.cache
def _received(cls: type[Exception]) -> Any:
    body = {"__module__": cls.__module__, "__qualname__": cls.__qualname__, "kind": "handler"}
    # The raised class keeps its own meaning of an attribute such as `http_status`.
    body |= {name: getattr(cls, name) for name in annotations(Handler) if hasattr(cls, name)}
    return type(cls.__name__, (_Received, cls), body)


def restored(error: Handler, declared: Declared) -> Handler:
    """Returns an exception that is also an instance of the raised class, or `error` if that is not declared."""
    summary, mark, line = str(error).rpartition(_MARK)
    names, _, payload = line.partition(" ")
    known = {cls.__name__: cls for base in declared for cls in _family(base)} if mark else {}
    for name in names.split(","):
        # Some classes cannot be created here, such as pydantic's `ValidationError`. Their bases then stand for them.
        with contextlib.suppress(KeyError, TypeError):
            return _copy(known[name], error, summary, payload)
    return error


def _copy(cls: Any, error: Handler, summary: str, payload: str) -> Handler:
    attributes: dict[str, Any] = {"args": [summary]}
    with contextlib.suppress(TypeError, ValueError):
        attributes.update(json.loads(payload))
    copy: Handler = (OSError if issubclass(cls, OSError) else Exception).__new__(_received(cls))
    object.__setattr__(copy, "args", attributes.pop("args"))
    object.__setattr__(copy, "__cause__", error.__cause__)
    text = str(attributes.pop("__str__", Exception(*copy.args)))
    for name in _OS_ATTRIBUTES & attributes.keys() if issubclass(cls, OSError) else ():
        object.__setattr__(copy, name, attributes.pop(name))
    for name, value in attributes.items():
        # The value may not match its hint, for example in another version of the class.
        vars(copy)[name] = value
        with contextlib.suppress(TypeError, Error):
            if (hint := _hint(cls, name)) is not None:
                vars(copy)[name] = codec_of(hint)[0].read_own_json(json.dumps(value).encode())
    vars(copy).update(_odeon_text=text, remote_traceback=error.remote_traceback)
    return copy
