"""Inspects the methods of a class."""

import dis
import inspect
import itertools
import sys
from collections.abc import Callable, Iterator
from typing import Any

Method = Callable[..., Any]

LAZY_ANNOTATIONS: dict[str, Any] = {}
"""Keeps Python 3.14 from raising `NameError` for a hint that Odeon does not need."""
if sys.version_info >= (3, 14):
    import annotationlib

    LAZY_ANNOTATIONS["format"] = annotationlib.Format.FORWARDREF


def signature(function: Method) -> inspect.Signature:
    return inspect.signature(function, **{f"annotation_{key}": value for key, value in LAZY_ANNOTATIONS.items()})


def methods(cls: type) -> dict[str, Method]:
    """Returns the ordinary methods of a class and its bases."""
    members = {name: member for base in reversed(cls.__mro__) for name, member in vars(base).items()}
    return {name: member for name, member in members.items() if inspect.isfunction(member)}


def is_async(method: Method) -> bool:
    return inspect.iscoroutinefunction(method) or inspect.iscoroutinefunction(inspect.unwrap(method))


def yields(method: Method) -> bool:
    return inspect.isgeneratorfunction(method) or inspect.isasyncgenfunction(method)


def parameters(method: Method) -> list[inspect.Parameter]:
    """Returns the parameters after `self`."""
    return list(signature(method).parameters.values())[1:]


def assigned_attributes(cls: type) -> Iterator[str]:
    """Yields each `x` for which a method contains `self.x = ...`."""
    for method in (method for base in cls.__mro__ for method in methods(base).values()):
        # A method can wrap a built-in function, which has no code.
        code = getattr(inspect.unwrap(method), "__code__", method.__code__)
        for load, store in itertools.pairwise(dis.get_instructions(code)):
            # Since Python 3.13, one instruction can load two variables.
            target = load.argval[-1:] if isinstance(load.argval, tuple) else (load.argval,)
            is_assignment = store.opname == "STORE_ATTR" and target == code.co_varnames[:1]
            if is_assignment and not isinstance(getattr(cls, store.argval, None), property):
                yield store.argval


def attributes_set_to_none(cls: type) -> set[str]:
    """Returns each public `x` for which a `__post_init__` contains `self.x = None`."""
    names = set()
    for hook in filter(None, (vars(base).get("__post_init__") for base in cls.__mro__)):
        steps = list(dis.get_instructions(hook)) if inspect.isfunction(hook) else []
        for value, store in zip(steps, steps[2:], strict=False):
            if value.opname == "LOAD_CONST" and value.argval is None and store.opname == "STORE_ATTR":
                names.add(store.argval)
    return {name for name in names.intersection(assigned_attributes(cls)) if not name.startswith("_")}
