"""The base class of messages."""

import dataclasses
import inspect
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, ClassVar, Generic, TypeVar, dataclass_transform, get_args, get_origin

from . import _annotations, _hints, _models, _native, _validation
from ._errors import Handler
from ._raised import Declared
from ._stream import Stream, StreamType

R_co = TypeVar("R_co", covariant=True)


@dataclasses.dataclass(frozen=True)
class MessageOptions:
    name: str
    was: list[str]
    doc: str
    idempotent: bool
    internal: bool
    raises: Declared
    fields: object
    """The dataclass's fields, by which a second `@dataclass` is detected."""


@dataclass_transform(field_specifiers=(dataclasses.field,))
class Message(Generic[R_co]):
    """The base class of messages. Its parameter is the type of the reply.

    ```python
    class Add(odeon.Message[int]):
        amount: int
    ```

    A subclass is a dataclass without the decorator. A message is serialized when it is sent, even within one process,
    so the receiver gets a copy. As with `pickle`, the copy is built without `__init__` and `__post_init__`.

    # Message keywords

    Write them in the class statement, as in `class Pay(odeon.Message[None], name="bank.Pay")`.

    - `name` identifies the message in the cluster. The default is `PACKAGE.Class`, where `PACKAGE` is the top package
      or the name of the file.
    - `was` gives a former name, or a list with the oldest first. If you rename the file or the class, keep the old name
      with `name` or `was`, because saved reminders and running programs still use it.
    - `idempotent=True` declares that handling the message twice is harmless. `retry=True` then also repeats an ask
      whose outcome is unknown.
    - `internal=True` makes HTTP, the dashboard and the command line refuse the message.
    - `raises` declares the exceptions that callers can catch by their class.
    - `frozen` and `kw_only` work as for a dataclass.

    # Validation

    A message that arrives as JSON, over HTTP or from `odeon ask`, has not been through a constructor. Its receiver
    therefore runs `__post_init__` and pydantic's validators, and calls the default factories of omitted fields. If one
    of them raises an exception, the handler does not run, and an HTTP ask gets 422. A `__post_init__` that takes an
    `InitVar` is not run.

    The JSON arguments of `odeon create` are validated like a message, and a global name keeps the result. Several
    arguments are a JSON list. Messages from Rust are only checked against their types.

    # Declared exceptions

    With `class Withdraw(odeon.Message[int], raises=(Overdrawn, KeyError))`, an ask raises an object that is both an
    `Overdrawn` and an `odeon.Handler`. Either `except` clause matches it. Subclasses count as declared.

    - The object has the same text, `args` and public attributes as the original, but its `__init__` does not run.
    - An attribute that is not plain JSON needs a type hint, in the class body or on the constructor's parameter of the
      same name. Otherwise a value such as a `UUID` arrives as its text, as it does in `args`.
    - A declared exception is an expected result. Its traceback is not logged, and it does not crash an actor with
      `on_error="crash"`. The handler is still undone.
    - HTTP clients get the class and the attributes as the fields `class` and `data` of the error. Rust callers get them
      in the last line of the error's text.
    - An ask that is repeated with its idempotency key gets only the first 400 bytes of that text. Its exception lacks
      the attributes if they did not fit.
    - For a deferred reply, use `ctx.reply_later(message)`, and pass the exception to `ReplyTo.fail`.
    """

    _options: ClassVar[MessageOptions]

    def __init_subclass__(
        cls,
        *,
        name: str | None = None,
        was: str | Sequence[str] = (),
        idempotent: bool = False,
        internal: bool = False,
        raises: type[Exception] | Sequence[type[Exception]] = (),
        frozen: bool = False,
        kw_only: bool = False,
    ) -> None:
        super().__init_subclass__()
        doc = inspect.cleandoc(cls.__doc__ or "")
        name = checked_name(cls, f"{package_of(cls.__module__)}.{cls.__name__}" if name is None else name)
        prefix = "".join(name.rpartition(".")[:2])
        former = [checked_name(cls, old if "." in old else prefix + old) for old in listed(was)]
        declared = tuple(raises) if isinstance(raises, Sequence) else (raises,)
        if not all(
            isinstance(one, type) and issubclass(one, Exception) and not issubclass(Handler, one) for one in declared
        ):
            raise TypeError(f"{cls.__name__}: `raises` takes specific exception classes, not {raises!r}")
        declared += tuple(one for base in cls.__bases__ if is_message(base) for one in vars(base)["_options"].raises)
        if not _models.is_model(cls):
            dataclasses.dataclass(frozen=frozen, kw_only=kw_only)(cls)
        fields = vars(cls).get("__dataclass_fields__")
        cls._options = MessageOptions(name, former, doc, idempotent, internal, declared, fields)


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
    longest = _native.TYPE_NAME_BYTES_MAX
    if not is_plain or not 0 < len(name.encode()) <= longest or name.startswith("odeon:"):
        raise ValueError(
            f"{cls.__name__}: {name!r} is not a valid name. A name has 1 to {longest} bytes, "
            "contains no whitespace or `/`, and does not begin with `odeon:`"
        )
    return name


def is_message(cls: object) -> bool:
    return isinstance(cls, type) and issubclass(cls, Message) and cls is not Message


def _reply_of(cls: type, where: str) -> Any:
    for owner in cls.__mro__:
        for base in vars(owner).get("__orig_bases__", ()):
            if get_origin(base) is Message:
                return _annotations.resolve(get_args(base)[0], owner, where)
    return None


class _MessageTypes(dict[type[Message[Any]], _native.MessageType]):
    """Defines each class at its first use, when the classes that its hints name exist."""

    def __init__(self) -> None:
        self.validators: dict[type, Callable[[Any, bytes], Any]] = {}
        self.streams: dict[type, StreamType] = {}

    def __missing__(self, cls: type[Message[Any]]) -> _native.MessageType:
        if type in getattr(cls, "__mro__", ()):
            raise TypeError("a class was sent instead of a message. Send an instance, as in `Ping()`")
        if not is_message(cls):
            raise TypeError(f"`{getattr(cls, '__name__', cls)}` is not a message class. Derive it from `odeon.Message`")
        if vars(cls).get("__dataclass_fields__") is not cls._options.fields:
            raise TypeError(f"{cls.__name__}: remove `@dataclass`, because `odeon.Message` already applies it")
        body = _hints.describe(cls, cls.__name__)
        self.validators[cls] = _validation.validator(body, cls.__name__)
        codecs = _native.Codec(cls.__name__, body), self._reply_codec(cls)
        return self.setdefault(cls, _native.MessageType(cls._options, *codecs, _validation.is_needed(body)))

    def _reply_codec(self, cls: type[Message[Any]]) -> _native.Codec:
        where = f"the reply to {cls.__name__}"
        reply = _reply_of(cls, where)
        if get_origin(reply) is not Stream:
            return _hints.codec(reply, where)
        stream = self.streams.setdefault(cls, StreamType(get_args(reply)[0], where, cls._options.raises))
        return _native.Codec(where, stream.description)


TYPES = _MessageTypes()
