"""Undoes a transaction in place.

A task may refer to an object in the state, as in `spawn(self._run(self.jobs[key]))`. If a rollback replaced that object
with a copy, the task's later changes would not be saved.
"""

import dataclasses
import operator
from collections import deque
from typing import TYPE_CHECKING, Any

from . import _models
from ._library_types import is_array
from ._table import Table

if TYPE_CHECKING:
    from ._definition import Definition

_IMMUTABLE = {type(None), bool, int, float, str, bytes}


def path_of(definition: "Definition", actor: object, field: int) -> list[str]:
    """Returns the attributes that lead from an actor to a field of its state."""
    if (attribute := definition.options.state) is None:
        return definition.state.saved[field : field + 1] if definition.state else []
    return [attribute, *_field_names(getattr(actor, attribute))[field : field + 1]]


def _field_names(value: object) -> list[str]:
    if _models.is_model(type(value)):
        return [name for name, part in _models.parts_of(value).items() if part is not None or name[0] != "_"]
    return [field.name for field in dataclasses.fields(value)] if dataclasses.is_dataclass(value) else []


def _holds(collection: Any, contents: Any) -> bool:
    """Returns whether a collection has exactly these objects."""
    if isinstance(collection, dict) and not _holds(collection.values(), contents.values()):
        return False
    return len(collection) == len(contents) and all(map(operator.is_, collection, contents))


class Remembered:
    """The objects of which one field consists, and their contents at one time."""

    def __init__(self, actor: object, path: list[str]) -> None:
        self._attributes: list[tuple[object, str, object]] = []
        self._collections: list[tuple[Any, Any]] = []
        self._tables: list[tuple[Table[Any, Any], bytes]] = []
        self._arrays: list[tuple[Any, Any]] = []
        value = actor
        for name in path:
            value = self._remember_attribute(value, name)
        self._remember(value)

    def _remember_attribute(self, owner: object, name: str) -> object:
        value = getattr(owner, name)
        self._attributes.append((owner, name, value))
        return value

    def _remember(self, value: Any) -> None:
        """The value has just been serialized, so it does not contain itself."""
        if isinstance(value, Table):
            self._tables.append((value, value._raw.root()))
            return
        if is_array(value) and value.flags.writeable:
            self._arrays.append((value, value.copy()))
            return
        if isinstance(value, dict):
            self._collections.append((value, dict(value)))
            parts: Any = value.values()
        elif isinstance(value, list | deque | set | bytearray):
            self._collections.append((value, parts := list(value)))
        elif isinstance(value, tuple | frozenset):
            parts = value
        else:
            parts = [self._remember_attribute(value, name) for name in _field_names(value)]
            if parts and hasattr(value, "__dict__"):
                # This includes the values of `cached_property`, which may have been computed from undone changes.
                self._collections.append((vars(value), dict(vars(value))))
        for part in parts:
            if type(part) not in _IMMUTABLE:
                self._remember(part)

    def restore(self) -> None:
        for owner, name, value in self._attributes:
            object.__setattr__(owner, name, value)
        for array, items in self._arrays:
            array[...] = items
        for table, root in self._tables:
            table._raw.load(root)
        for collection, contents in self._collections:
            if _holds(collection, contents):
                continue  # A task may be iterating over it.
            collection.clear()
            if isinstance(collection, dict | set):
                collection.update(contents)
            else:
                collection.extend(contents)
