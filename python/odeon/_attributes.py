"""Refuses to save an object that has an attribute which the save would leave out."""

import dataclasses
import inspect
from collections import deque
from collections.abc import Collection
from enum import Enum
from functools import cached_property
from typing import Any

from ._description import SIMPLE, Loaded
from ._library_types import is_array

_PRIVATE_NAMES_MAX = 256
"""An actor class remembers this many private attributes, so that most saves need only one comparison of sets."""

_INITIAL_DATA = "_odeon_initial_data"
_CONTAINERS = (list, dict, set, deque, bytearray)
_NOT_A_FIELD = (
    "`{}` is not a field of {}, so it would not be saved. Declare its type in a class that has `@dataclass`. "
    "A base class or a subclass needs its own decorator"
)
_NOT_DECLARED = (
    "the attribute `{}` is not declared, so it would not be saved. Declare its type in the class body, "
    "or begin its name with an underscore if it is not part of the durable state"
)
_NOTHING_SAVED = (
    "`{}` has changed, but would not be saved because of its underscore, and this durable actor saves no other "
    "attribute. Remove the underscore. If it is only a cache, declare the attributes that are to be saved"
)


def _members(cls: type) -> dict[str, object]:
    return {name: member for base in reversed(cls.__mro__) for name, member in vars(base).items()}


def _caches(cls: type) -> set[str]:
    return {name for name, member in _members(cls).items() if isinstance(member, cached_property)}


def _slots(cls: type) -> set[str]:
    return {name for name, member in _members(cls).items() if inspect.ismemberdescriptor(member)}


def _others(value: object, known: set[str], elsewhere: Collection[str]) -> list[str]:
    """Returns the attributes that are not `known`. Those in `elsewhere` would not be in the object's `__dict__`."""
    names = getattr(value, "__dict__", {})
    if not elsewhere and known.issuperset(names):
        return []
    return [name for name in (*names, *elsewhere) if name not in known and hasattr(value, name)]


def of_dataclass(cls: Any, annotated: Collection[str], extras: Collection[str]) -> Loaded:
    """`annotated` has the attributes with a type hint, including those of bases that are not dataclasses.

    `extras` are saved too, although they are not fields.
    """
    fields, members = dataclasses.fields(cls), _members(cls)
    known = {field.name for field in fields} | _caches(cls) | {"__orig_class__", *extras}
    known |= {name for name in members if name.startswith("_")} - _slots(cls)
    known |= {f"_{field.name}" for field in fields if inspect.isdatadescriptor(members.get(field.name))}
    # A change to a container in the class body leaves no trace in the instance.
    elsewhere = sorted(
        (_slots(cls) | {name for name in annotated if isinstance(members.get(name), _CONTAINERS)}) - known
    )

    def check(value: object) -> None:
        if others := _others(value, known, elsewhere):
            raise TypeError(_NOT_A_FIELD.format(others[0], cls.__name__))

    def refuse(_: object) -> None:
        raise TypeError(f"{cls.__name__} derives from a built-in class, so it cannot be loaded. Remove that base class")

    try:
        if cls.__new__ is not object.__new__:
            object.__new__(cls)
    except TypeError:
        return Loaded(cls, check=refuse)
    is_mutable = cls.__eq__ is object.__eq__ or (bool(fields) and not cls.__dataclass_params__.frozen)
    has_setters = any(
        inspect.isdatadescriptor(members.get(name)) for name in {one.name for one in fields} - _slots(cls)
    )
    # A key that has changed may have become equal to another one.
    has_custom_code = has_setters or (is_mutable and cls.__hash__ not in (None, object.__hash__))
    if not elsewhere and not cls.__dictoffset__:
        return Loaded(cls, is_mutable, has_custom_code=has_custom_code)
    is_counted = not elsewhere and not extras and not _slots(cls) and _sets_every_field(cls)
    return Loaded(cls, is_mutable, check, len(fields) if is_counted else None, has_custom_code)


def _sets_every_field(cls: Any) -> bool:
    """Returns whether the class has the generated `__init__`, and whether that leaves no field to the class body."""
    code = getattr(cls.__init__, "__code__", None)
    if code is None or code.co_qualname != "__create_fn__.<locals>.__init__":
        return False
    return all(field.name in code.co_varnames or not hasattr(cls, field.name) for field in dataclasses.fields(cls))


def of_named_tuple(cls: Any) -> Loaded:
    """Only a subclass of a `NamedTuple` can have further attributes or its own constructor."""

    def check(value: Any) -> None:
        if others := _others(value, known, ()):
            raise TypeError(f"`{others[0]}` would not be saved. Make it a field of the `NamedTuple`")
        if tuple(cls(**value._asdict())) != tuple(value):
            raise ValueError(f"`{cls.__name__}.__new__` would change it again when it is loaded. Use a class method")

    known = _caches(cls)
    return Loaded(cls, check=None if "_fields" in vars(cls) else check)


class ActorAttributes:
    """The attributes that the actors of one class have besides the saved ones."""

    def __init__(self, cls: type, saved: Collection[str]) -> None:
        self._known = {*saved, "ctx", *_caches(cls)}
        self._known_max = len(self._known) + _PRIVATE_NAMES_MAX
        self._slots = sorted(_slots(cls) - self._known)
        self._saves_nothing = not saved

    def check(self, actor: object) -> None:
        if not self._slots and self._known.issuperset(vars(actor)):
            return
        if undeclared := self._undeclared(actor):
            raise TypeError(_NOT_DECLARED.format(undeclared[0]))
        if self._saves_nothing:
            current = self._private_data(actor)
            initial = vars(actor).get(_INITIAL_DATA, current)
            if changed := [name for name, text in current.items() if initial.get(name) != text]:
                raise TypeError(_NOTHING_SAVED.format(changed[0]))
        elif len(self._known) < self._known_max:
            self._known.update(vars(actor))

    def reset(self, actor: object) -> None:
        """Makes an actor acceptable whose state has just been created, loaded or undone."""
        for name in self._undeclared(actor):
            delattr(actor, name)
        if self._saves_nothing:
            vars(actor)[_INITIAL_DATA] = self._private_data(actor)

    def _undeclared(self, actor: object) -> list[str]:
        return [name for name in _others(actor, self._known, self._slots) if not name.startswith("_")]

    def _private_data(self, actor: object) -> dict[str, str]:
        values = {name: getattr(actor, name) for name in _others(actor, self._known, self._slots)}
        return {name: repr(value) for name, value in values.items() if name != _INITIAL_DATA and _is_data(value)}


def _is_data(value: object) -> bool:
    """Tells a value that could be state from a resource such as a connection."""
    kinds = (*_CONTAINERS, tuple, frozenset, Enum, *SIMPLE)
    has_fields = dataclasses.is_dataclass(value) or hasattr(type(value), "__pydantic_fields__")
    return value is not None and (isinstance(value, kinds) or has_fields or is_array(value))
