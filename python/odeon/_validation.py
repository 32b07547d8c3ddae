"""Finishes a value that was read from JSON: it runs `__post_init__`, and computes fresh defaults.

It leaves pydantic's models alone, because `_model_json` has validated them.
"""

import json as json_module
from collections.abc import Callable
from typing import Any

from ._description import ABSENT, Description, fields_of
from ._errors import Decode, from_native

_Step = Callable[[Any, Any, str], Any]
"""Takes a value, its JSON or `None` if that is unknown, and its path. Returns the finished value."""


def is_needed(of: Description) -> bool:
    return of.json is None and (of.validate is not None or of.kind == "library" or any(map(is_needed, of.parts)))


def validator(of: Description, name: str) -> Callable[[Any, bytes], Any]:
    """Returns a function that takes a decoded value and its JSON. It raises `Decode` if the value is invalid."""
    if not is_needed(of):
        return lambda value, _: value
    step = _step(of)
    return lambda value, json: step(value, json_module.loads(json.strip() or "null") or {}, name)


def _at(json: Any, key: object) -> Any:
    if isinstance(json, dict):
        return json.get(str(getattr(key, "name", key)), json.get(str(getattr(key, "value", key))))
    return json[key] if isinstance(json, list) and isinstance(key, int) and key < len(json) else None


def _step(of: Description) -> _Step:
    if not is_needed(of) or of.kind == "library":
        return lambda value, *_: value
    if of.validate is not None or of.kind == "record":
        return _record(of)
    parts = [*map(_step, of.parts)]
    functions: Any = of.objects

    def step(value: Any, json: Any, path: str) -> Any:
        match of.kind:
            case "option" | "omittable":
                return value if value is None or value is ABSENT else parts[0](value, json, path)
            case "list":
                return [parts[0](item, _at(json, at), f"{path}[{at}]") for at, item in enumerate(value)]
            case "set":
                return [parts[0](item, None, path) for item in value]
            case "tuple":
                return tuple(parts[at](item, _at(json, at), f"{path}[{at}]") for at, item in enumerate(value))
            case "map":
                return {key: parts[1](item, _at(json, key), f"{path}[{key!r}]") for key, item in value.items()}
            case "union":
                index = [part.objects[0] for part in of.parts].index(type(value))
                return parts[index](value, _at(json, of.labels[index].name), path)
            case "untagged":
                return parts[functions[0](value)](value, json, path)
            case _:
                return functions[1](parts[0](functions[0](value), json, path))

    return step


def _record(of: Description) -> _Step:
    fields = [(label, _step(part)) for label, part in fields_of(of)]

    def step(value: Any, json: Any, path: str) -> Any:
        given = {}
        for label, part in fields:
            keys = [key for key in (label.name, *reversed(label.was)) if json is None or key in json]
            if keys:
                given[label.name] = part(getattr(value, label.name), _at(json, keys[0]), f"{path}.{label.name}")
        try:
            return (of.validate or _assign)(value, given, json)
        except Exception as error:
            raise _invalid(path, error) from error

    return step


def _assign(value: object, given: dict[str, Any], _: object) -> object:
    for name, field in given.items():
        object.__setattr__(value, name, field)
    return value


def _invalid(path: str, error: Any) -> Exception:
    text = f"{path}: {str(error) or type(error).__name__}"
    return from_native(Decode.__name__.lower(), text, False, False, 422)
