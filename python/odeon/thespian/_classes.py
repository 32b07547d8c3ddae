"""Identifies an actor's class to another process."""

import functools
import importlib
import sys
from dataclasses import dataclass
from typing import Any
from weakref import WeakValueDictionary

from thespian.system.sourceLoader import loadModuleFromHashSource
from thespian.system.utilis import actualActorClass, withPossibleInitArgs

_unnamed: WeakValueDictionary[int, Any] = WeakValueDictionary()


@dataclass(frozen=True)
class ClassName:
    module: str | None
    """It is `None` if the program has named the class with a string."""
    name: str
    identity: int | None = None
    """It is set if the class cannot be imported, so that only its own process can find it."""

    def __str__(self) -> str:
        return f"{self.module}.{self.name}" if self.module else self.name


def name_of(cls: Any) -> ClassName:
    if not hasattr(cls, "__qualname__"):
        return ClassName(None, str(cls))
    found: Any = sys.modules.get(cls.__module__)
    for part in cls.__qualname__.split("."):
        found = getattr(found, part, None)
    if found is cls:
        return ClassName(cls.__module__, cls.__qualname__)
    _unnamed[id(cls)] = cls
    return ClassName(cls.__module__, cls.__qualname__, id(cls))


def load(name: ClassName, digest: str | None, archive: bytes) -> Any:
    """Imports a class from the loaded source `digest`, or from `sys.path`."""
    if name.identity is not None and getattr(cls := _unnamed.get(name.identity), "__qualname__", None) == name.name:
        return cls
    # The modules of a loaded source have the prefix `{{digest}}`.
    if name.module is None or name.module.startswith("{{"):
        loader = functools.partial(loadModuleFromHashSource, digest, {digest: archive}) if digest else None
        return actualActorClass(str(name), loader)
    return functools.reduce(getattr, name.name.split("."), importlib.import_module(name.module))


def construct(cls: Any, capabilities: dict[Any, Any], requirements: Any) -> Any:
    # Inspecting a signature takes a millisecond in a new process.
    code = getattr(cls.__init__, "__code__", None)
    if code and code.co_argcount <= 1 and not hasattr(cls.__init__, "__signature__"):
        return cls()
    return withPossibleInitArgs(capabilities=capabilities, requirements=requirements).create(cls)
