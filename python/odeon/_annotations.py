"""Reads and evaluates the annotations of classes and methods."""

import inspect
import re
import sys
import typing
from collections.abc import Callable, Mapping
from typing import Any, TypeVar, get_args, get_origin

from ._methods import LAZY_ANNOTATIONS, Method


def resolve(annotation: object, owner: type | Callable[..., Any], where: str) -> Any:
    """Evaluates an annotation, which may be a string or contain strings, in the module of its owner."""
    module = vars(sys.modules[owner.__module__]) if owner.__module__ in sys.modules else {}
    local = {}
    if isinstance(owner, type):
        local = {owner.__name__: owner} | {name: item for name, item in vars(owner).items() if isinstance(item, type)}
    local |= {parameter.__name__: parameter for parameter in getattr(owner, "__type_params__", ())}
    holder = type("Holder", (), {"__annotations__": {"hint": annotation}})
    try:
        return typing.get_type_hints(holder, module, local, include_extras=True)["hint"]
    except (NameError, AttributeError, SyntaxError, TypeError) as error:
        raise TypeError(
            f"{where}: the type hint {annotation!r} cannot be evaluated: {error}. "
            "Define or import its types at the top level of the module, and not under `TYPE_CHECKING`"
        ) from None


def hint_of(method: Method, parameter: inspect.Parameter) -> Any:
    where = f"{method.__qualname__}({parameter.name})"
    if parameter.annotation is parameter.empty:
        raise TypeError(f"{where}: the parameter needs a type hint")
    return resolve(parameter.annotation, method, where)


def annotations(cls: type) -> dict[str, tuple[object, type]]:
    """Returns the annotated attributes of a class and its bases, each with the class that declares it."""
    bases = reversed(cls.__mro__)
    return {
        name: (hint, base) for base in bases for name, hint in inspect.get_annotations(base, **LAZY_ANNOTATIONS).items()
    }


def instance_attributes(cls: type) -> list[str]:
    return [name for name, (hint, _) in annotations(cls).items() if not re.match(r"(\w+\.)?ClassVar\b", str(hint))]


def unhinted_attributes(cls: type) -> set[str]:
    """Returns the class attributes that look like state but lack a type hint, such as `count = 0`."""
    members = ((name, value) for base in cls.__mro__ for name, value in vars(base).items() if name[0].islower())
    values = {name for name, value in members if not callable(value) and not hasattr(value, "__get__")}
    return values - {*annotations(cls)}


def type_arguments(hint: Any) -> dict[type, dict[object, Any]]:
    """Returns the values of the type variables of a class such as `Page[int]`, and of each of its bases."""
    cls = get_origin(hint) or hint
    own = dict(zip(vars(cls).get("__parameters__", ()), get_args(hint), strict=False))
    found = {cls: own}
    for base in vars(cls).get("__orig_bases__", cls.__bases__):
        origin: Any = get_origin(base) or base
        if isinstance(origin, type) and origin.__module__ != "typing":
            found |= type_arguments(substituted(base, own))
    return found


def substituted(hint: Any, arguments: Mapping[object, Any]) -> Any:
    """Replaces the type variables in a hint."""
    if isinstance(hint, TypeVar):
        return arguments.get(hint, hint)
    variables = getattr(hint, "__parameters__", ()) if arguments and get_origin(hint) else ()
    return hint[tuple(arguments.get(variable, variable) for variable in variables)] if variables else hint
