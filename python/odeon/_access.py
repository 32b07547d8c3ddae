"""Records which fields of one object some code reads and assigns."""

import contextlib
import threading
from collections.abc import Callable, Collection, Iterator
from typing import Any

from ._models import is_model

_patching = threading.RLock()


class WatchableDict(dict[str, object]):
    """Stands for a `TypedDict`, because the methods of `dict` itself cannot be replaced."""


@contextlib.contextmanager
def _intercepted(value: object, name: str, around: Callable[[Callable[[], Any], Any], Any]) -> Iterator[None]:
    """Replaces a method of the value's class. A proxy or a subclass would be refused if it ended up in a state."""
    cls = type(value)
    own, original = vars(cls).get(name), getattr(cls, name)

    def method(self: object, *arguments: object) -> Any:
        if self is not value:
            return original(self, *arguments)
        return around(lambda: original(self, *arguments), arguments[0] if arguments else None)

    with _patching:
        setattr(cls, name, method)
        try:
            yield
        finally:
            delattr(cls, name) if own is None else setattr(cls, name, own)


@contextlib.contextmanager
def reads_of(value: object, fields: list[str]) -> Iterator[Collection[str]]:
    """Collects the fields that are read from a dataclass, a `NamedTuple` or a `WatchableDict`."""
    read = set[str]()

    def one(call: Callable[[], Any], key: Any) -> Any:
        result = call()
        if issubclass(type(value), tuple) and not isinstance(key, str):
            read.update(fields[key] if isinstance(key, slice) else [fields[key]])
        else:
            read.update(fields if key in ("__dict__", "__reduce_ex__") else [key])
        return result

    def every(call: Callable[[], Any], _: object) -> Any:
        read.update(fields)
        return call()

    def none(call: Callable[[], Any], _: object) -> Any:
        before, result = set(read), call()
        read.intersection_update(before)
        return result

    # Logging the value does not count as using its fields.
    methods: dict[str, Callable[[Callable[[], Any], Any], Any]] = {"__repr__": none, "__getattribute__": one}
    if is_model(type(value)):
        # An assignment reads the model's `__dict__`.
        methods["__setattr__"] = none
    elif isinstance(value, tuple):
        methods |= {"__getitem__": one, "__iter__": every}
    elif isinstance(value, dict):
        methods = dict.fromkeys(("__getitem__", "get", "pop"), one)
        methods |= dict.fromkeys(("__iter__", "items", "values", "copy"), every)
    with contextlib.ExitStack() as stack:
        for name, around in methods.items():
            stack.enter_context(_intercepted(value, name, around))
        yield read


@contextlib.contextmanager
def assignments_to(value: object) -> Iterator[Collection[str]]:
    """Collects the attributes that are assigned, or the keys of a `WatchableDict`."""
    assigned = set[str]()

    def note(call: Callable[[], Any], name: str) -> Any:
        assigned.add(name)
        return call()

    with _intercepted(value, "__setitem__" if isinstance(value, dict) else "__setattr__", note):
        yield assigned
