"""The base class of messages."""

import dataclasses
import inspect
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, ClassVar, Generic, TypeVar, dataclass_transform, get_args, get_origin

from . import _hints, _native

R_co = TypeVar("R_co", covariant=True)

_NAME_BYTES_MAX = 128


@dataclasses.dataclass(frozen=True)
class MessageOptions:
    name: str
    was: list[str]
    doc: str
    idempotent: bool
    internal: bool
    fields: object
    """The dataclass's fields, by which a second `@dataclass` is detected."""


@dataclass_transform(field_specifiers=(dataclasses.field,))
class Message(Generic[R_co]):
    """A dataclass that actors receive. The parameter is the type of its reply.

    class Add(odeon.Message[int]):
        amount: int
    """

    _options: ClassVar[MessageOptions]

    def __init_subclass__(
        cls,
        *,
        name: str | None = None,
        was: str | Sequence[str] = (),
        idempotent: bool = False,
        internal: bool = False,
        frozen: bool = False,
        kw_only: bool = False,
    ) -> None:
        super().__init_subclass__()
        doc = inspect.cleandoc(cls.__doc__ or "")
        name = checked_name(cls, f"{package_of(cls.__module__)}.{cls.__name__}" if name is None else name)
        prefix = "".join(name.rpartition(".")[:2])
        former = [checked_name(cls, old if "." in old else prefix + old) for old in listed(was)]
        dataclasses.dataclass(frozen=frozen, kw_only=kw_only)(cls)
        cls._options = MessageOptions(name, former, doc, idempotent, internal, vars(cls)["__dataclass_fields__"])


def listed(names: str | Sequence[str]) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def package_of(module_name: str) -> str:
    """Returns the top package of a module. It is the same whether a script is run or imported."""
    if module_name in ("__main__", "__mp_main__"):
        module = sys.modules[module_name]
        spec, path = getattr(module, "__spec__", None), Path(getattr(module, "__file__", None) or "main")
        script = path.resolve().parent.name if path.stem == "__main__" else path.stem
        module_name = spec.name if spec is not None and spec.parent else script.replace(" ", "_")
    return module_name.partition(".")[0]


def checked_name(cls: type, name: str) -> str:
    is_plain = isinstance(name, str) and name.isprintable() and not {" ", "/"} & set(name)
    if not is_plain or not 0 < len(name.encode()) <= _NAME_BYTES_MAX or name.startswith("odeon:"):
        raise ValueError(
            f"{cls.__name__}: {name!r} is not a valid name. A name has 1 to {_NAME_BYTES_MAX} bytes, "
            "contains no whitespace or `/`, and does not begin with `odeon:`"
        )
    return name


def is_message(cls: object) -> bool:
    return isinstance(cls, type) and issubclass(cls, Message) and cls is not Message


def _reply_of(cls: type, where: str) -> Any:
    for owner in cls.__mro__:
        for base in vars(owner).get("__orig_bases__", ()):
            if get_origin(base) is Message:
                return _hints.resolve(get_args(base)[0], owner, where)
    return None


class _MessageTypes(dict[type[Message[Any]], _native.MessageType]):
    """Defines each class at its first use, when the classes that its hints name exist."""

    def __missing__(self, cls: type[Message[Any]]) -> _native.MessageType:
        if type in getattr(cls, "__mro__", ()):
            raise TypeError("a class was sent instead of a message. Send an instance, as in `Ping()`")
        if not is_message(cls):
            raise TypeError(f"`{getattr(cls, '__name__', cls)}` is not a message class. Derive it from `odeon.Message`")
        if vars(cls)["__dataclass_fields__"] is not cls._options.fields:
            raise TypeError(f"{cls.__name__}: remove `@dataclass`, because `odeon.Message` already applies it")
        reply = f"the reply to {cls.__name__}"
        codecs = _hints.codec(cls, cls.__name__), _hints.codec(_reply_of(cls, reply), reply)
        return self.setdefault(cls, _native.MessageType(cls._options, *codecs))


TYPES = _MessageTypes()
