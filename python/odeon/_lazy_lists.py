"""Reads the iterators that pydantic puts in place of the lists that it gets for an `Iterable[T]`."""

import dataclasses
from typing import Any


def may_have_any(schema: object) -> bool:
    """Takes the core schema of a model."""
    if isinstance(schema, dict):
        return schema.get("type") == "generator" or any(map(may_have_any, schema.values()))
    return isinstance(schema, list | tuple) and any(map(may_have_any, schema))


def fill(value: Any) -> Any:
    """Replaces them with lists. It changes their containers, because an iterator can be read only once."""
    if type(value).__name__ == "ValidatorIterator":
        return [*map(fill, value)]
    if type(value) is tuple:
        return tuple(map(fill, value))
    if isinstance(value, list):
        value[:] = map(fill, value)
    elif isinstance(value, dict):
        value.update({key: fill(item) for key, item in value.items()})
    elif hasattr(value, "__pydantic_fields_set__"):
        fill(vars(value))
    elif dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            object.__setattr__(value, field.name, fill(getattr(value, field.name)))
    return value
