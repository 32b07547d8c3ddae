"""Inspects an actor class, and defines its type in the runtime."""

import dataclasses
import inspect
import typing
from types import UnionType
from typing import TYPE_CHECKING, Any

from . import _hints, _models, _native, _validation
from ._actor import Actor, options_of
from ._annotations import hint_of
from ._checks import checking_reads
from ._description import Description
from ._message import TYPES, Message, is_message
from ._methods import Method, is_async, methods, parameters, yields
from ._producer import streaming
from ._read_rows import checking_rows
from ._state import State, defaults
from ._task_functions import tasks_of

if TYPE_CHECKING:
    from ._instance import Instance
    from ._system import System

_HOOKS = {"started": 0, "stopping": 0, "returned": 1, "child_exited": 1}
"""The hooks, with the number of their parameters."""


@dataclasses.dataclass(frozen=True)
class Handler:
    message: _native.MessageType
    function: Method
    validate: Method
    reads: bool
    is_inline: bool
    """Whether the extension calls it directly, because it needs neither a task nor a thread."""


class Definition:
    """Everything that is known about an actor class."""

    def __init__(self, cls: type[Actor]) -> None:
        self.cls, self.options, self.defaults = cls, options_of(cls), defaults(cls)
        found = methods(cls)
        self.async_methods = {method for method in found.values() if is_async(method)}
        self.hooks = {name: _checked_hook(found[name], count) for name, count in _HOOKS.items() if name in found}
        self.handlers = self._find_handlers(found)
        self.tasks = tasks_of(cls, self.options.durable)
        self._arguments = _constructor_parameters(cls, found.get("__init__"))
        name, arguments = self._describe_arguments()
        self.args = _native.Codec(name, arguments)
        self.parameters = [parameter.name for parameter in self._arguments]
        self._validate = _validation.validator(arguments, name)
        self._has_model = _models.has_model(arguments)
        self.state = State(cls, self.options.state) if self.options.durable else None
        if self.state is not None:
            self._add_checks(self.state)
        try:
            self.native = _native.ActorType(self)
        except ValueError as error:
            raise ValueError(f"{cls.__name__}: {error}") from None

    def _find_handlers(self, found: dict[str, Method]) -> list[Handler]:
        handlers, taken = [], dict[str, str]()
        for name, method in found.items():
            if name.startswith("_") or name in _HOOKS or hasattr(method, "_odeon_upgrades"):
                continue
            for message in _messages_of(method):
                for wire_name in {message._options.name, *message._options.was}:
                    if wire_name in taken:
                        raise TypeError(
                            f"{self.cls.__name__}: `{taken[wire_name]}` and `{name}` both handle {wire_name}. "
                            "Begin the name of a helper method with an underscore"
                        )
                    taken[wire_name] = name
                handlers.append(self._handler(message, method))
        return handlers

    def _handler(self, message: type[Message[Any]], method: Method) -> Handler:
        kind = TYPES[message]
        if message in TYPES.streams:
            self.async_methods.add(method := streaming(method, self.options))
        elif yields(method):
            raise TypeError(
                f"{method.__qualname__}: a handler cannot `yield` unless its reply is a stream. "
                f"Write `class {message.__name__}(odeon.Message[odeon.Stream[str]])`, for example"
            )
        is_inline = not self.options.blocking and method not in self.async_methods
        return Handler(kind, method, TYPES.validators[message], hasattr(method, "_odeon_reads"), is_inline)

    def _add_checks(self, state: State) -> None:
        self.hooks = {name: self._checked(hook, state, reads=False) for name, hook in self.hooks.items()}
        self.handlers = [
            dataclasses.replace(handler, function=self._checked(handler.function, state, handler.reads))
            for handler in self.handlers
        ]

    def _checked(self, method: Method, state: State, reads: bool) -> Method:
        awaits = method in self.async_methods
        if state.has_tables and (awaits or self.options.blocking):
            method = checking_rows(method, awaits)
        if reads:
            method = checking_reads(method, state, awaits, self.options.blocking)
        if awaits:
            self.async_methods.add(method)
        return method

    def _describe_arguments(self) -> tuple[str, Description]:
        names = [f"{self.cls.__name__}.__init__({parameter.name})" for parameter in self._arguments]
        hints = [hint_of(self.cls.__init__, parameter) for parameter in self._arguments]
        parts = [_hints.describe(hint, name) for hint, name in zip(hints, names, strict=True)]
        if len(parts) == 1:
            return names[0], parts[0]
        return f"the arguments of {self.cls.__name__}", Description("tuple" if parts else "unit", parts)

    def pack(self, args: tuple[object, ...]) -> object:
        """Returns the one value as which the constructor's arguments are sent."""
        try:
            bound = inspect.Signature(self._arguments).bind(*args)
        except TypeError as error:
            raise TypeError(f"{self.cls.__name__}.__init__: {error}") from None
        bound.apply_defaults()
        return bound.args[0] if len(bound.args) == 1 else bound.args or None

    def finish_args(self, encoded: bytes, json: bytes) -> bytes:
        """Validates the arguments that were read from JSON, and computes their defaults."""
        return self.args.encode(self._validate(self.args.decode(encoded), json))

    def construct(self, actor: Actor, packed: Any, json: bytes | None = None) -> None:
        # Release 0.1 has stored the JSON of named actors without running `__post_init__`, and those must still start.
        if json is not None and (self._has_model or actor.ctx.global_name is None):
            packed = self._validate(packed, json)
        for name, default in self.defaults.items():
            setattr(actor, name, default())
        self.cls.__init__(actor, *([packed] if len(self._arguments) == 1 else packed or ()))
        if self.state is not None:
            self.state.check(actor)

    def instantiate(self, system: "System", context: _native.Context) -> "Instance":
        from ._instance import Instance  # An instance's context defines other classes, so the import is circular.

        return Instance(self, system, context)


def _checked_hook(hook: Method, count: int) -> Method:
    if len(parameters(hook)) != count:
        raise TypeError(f"{hook.__qualname__} is a hook, which takes {'one' if count else 'no'} parameter after `self`")
    return hook


def _messages_of(method: Method) -> list[type[Message[Any]]]:
    """Returns the messages that a method handles. It is a helper if there are none."""
    found = parameters(method)
    if not found or found[0].annotation is inspect.Parameter.empty:
        return []
    hint = hint_of(method, found[0])
    messages = list(typing.get_args(hint)) if typing.get_origin(hint) in (typing.Union, UnionType) else [hint]
    if not all(map(is_message, messages)):
        return []
    if len(found) > 1:
        raise TypeError(
            f"{method.__qualname__}: a handler takes only its message, and its context is `self.ctx`. "
            "Begin the name of a helper method with an underscore"
        )
    return messages


def _constructor_parameters(cls: type, constructor: Method | None) -> list[inspect.Parameter]:
    if constructor is None:
        return []
    if is_async(constructor):
        raise TypeError(f"{cls.__name__}.__init__ cannot be async. Await in `async def started(self)` instead")
    found = parameters(constructor)
    if dataclasses.is_dataclass(cls):
        found = [parameter for parameter in found if parameter.default is parameter.empty]
    if any(parameter.kind > parameter.POSITIONAL_OR_KEYWORD for parameter in found):
        raise TypeError(f"{cls.__name__}.__init__ can only have positional parameters")
    return found


_definitions: dict[type[Actor], Definition] = {}


def definition_of(cls: type[Actor]) -> Definition:
    """Defines a class at its first use, when the classes that its hints name exist."""
    return _definitions.get(cls) or _definitions.setdefault(cls, Definition(cls))
