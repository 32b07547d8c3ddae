"""Finds the attributes of an object that a save leaves out."""

import dataclasses
import inspect
from collections import deque
from collections.abc import Collection, Sequence
from enum import Enum
from functools import cached_property
from typing import Any

from ._description import SIMPLE, Loaded, Loss
from ._library_types import is_array

_PRIVATE_NAMES_MAX = 256
"""An actor class remembers this many private attributes, so that most saves need only one comparison of sets."""

_CONTAINERS = (list, dict, set, deque, bytearray)
_NOT_A_FIELD = (
    "it is not a field of {}, so it is not saved. Declare its type in a class that has `@dataclass`. "
    "A base class or a subclass needs its own decorator"
)
_NOT_DECLARED = (
    "it is not declared, so it is not saved. Declare its type in the class body, "
    "or begin its name with an underscore if it is not part of the durable state"
)
_NOTHING_SAVED = (
    "its name begins with an underscore, so it is not saved, and this durable actor saves no other attribute. "
    "Remove the underscore, and declare its type in the class body"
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


def of_dataclass(cls: Any, annotated: Collection[str]) -> Loaded:
    """`annotated` has the attributes with a type hint, including those of bases that are not dataclasses."""
    fields, members = dataclasses.fields(cls), _members(cls)
    known = {field.name for field in fields} | _caches(cls) | {"__orig_class__"}
    known |= {name for name in members if name.startswith("_")} - _slots(cls)
    known |= {f"_{field.name}" for field in fields if inspect.isdatadescriptor(members.get(field.name))}
    # A change to a container in the class body leaves no trace in the instance.
    elsewhere = sorted(
        (_slots(cls) | {name for name in annotated if isinstance(members.get(name), _CONTAINERS)}) - known
    )
    text = _NOT_A_FIELD.format(cls.__name__)

    def check(value: object) -> Sequence[Loss]:
        return [(f".{name}", text) for name in _others(value, known, elsewhere)]

    def refuse(_: object) -> Sequence[Loss]:
        raise TypeError(f"{cls.__name__} derives from a built-in class, so it cannot be loaded. Remove that base class")

    try:
        if cls.__new__ is not object.__new__:
            object.__new__(cls)
    except TypeError:
        return Loaded(cls, check=refuse)
    is_mutable = cls.__eq__ is object.__eq__ or (bool(fields) and not cls.__dataclass_params__.frozen)
    if not elsewhere and not cls.__dictoffset__:
        return Loaded(cls, is_mutable)
    is_counted = not elsewhere and not _slots(cls) and _sets_every_field(cls)
    return Loaded(cls, is_mutable, check, len(fields) if is_counted else None)


def _sets_every_field(cls: Any) -> bool:
    """Returns whether the class has the generated `__init__`, and whether that leaves no field to the class body."""
    code = getattr(cls.__init__, "__code__", None)
    if code is None or code.co_qualname != "__create_fn__.<locals>.__init__":
        return False
    return all(field.name in code.co_varnames or not hasattr(cls, field.name) for field in dataclasses.fields(cls))


def of_named_tuple(cls: Any) -> Loaded:
    """Only a subclass of a `NamedTuple` can have further attributes or its own constructor."""

    def check(value: Any) -> Sequence[Loss]:
        losses = [
            (f".{name}", "it is not saved. Make it a field of the `NamedTuple`") for name in _others(value, known, ())
        ]
        if tuple(cls(**value._asdict())) != tuple(value):
            losses.append(
                ("", f"`{cls.__name__}.__new__` changes it again when it is loaded. Use a class method instead")
            )
        return losses

    known = _caches(cls)
    return Loaded(cls, check=None if "_fields" in vars(cls) else check)


def of_actor(cls: type, saved: Collection[str]) -> Loaded:
    known = {*saved, "ctx", *_caches(cls)}
    slots = sorted(_slots(cls) - known)

    def check(actor: object) -> Sequence[Loss]:
        if not slots and known.issuperset(vars(actor)):
            return ()
        losses = []
        for name in _others(actor, known, slots):
            if not name.startswith("_"):
                losses.append((f".{name}", _NOT_DECLARED))
            elif not saved and _is_data(getattr(actor, name)):
                losses.append((f".{name}", _NOTHING_SAVED))
            elif saved and len(known) < len(saved) + _PRIVATE_NAMES_MAX:
                known.add(name)
        return losses

    return Loaded(cls, check=check)


def _is_data(value: object) -> bool:
    """Tells a value that could be state from a resource such as a connection."""
    kinds = (*_CONTAINERS, tuple, frozenset, Enum, *SIMPLE)
    has_fields = dataclasses.is_dataclass(value) or hasattr(type(value), "__pydantic_fields__")
    return value is not None and (isinstance(value, kinds) or has_fields or is_array(value))
