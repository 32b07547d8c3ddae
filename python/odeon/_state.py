"""Finds the attributes of an actor, and the ones among them that are saved."""

import copy
import dataclasses
import inspect
import re
from collections import defaultdict
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from . import _hints, _native
from ._actor import Actor
from ._methods import Method, assigned_attributes, methods, parameters


def hint_of(method: Method, parameter: inspect.Parameter) -> Any:
    where = f"{method.__qualname__}({parameter.name})"
    if parameter.annotation is parameter.empty:
        raise TypeError(f"{where}: the parameter needs a type hint")
    return _hints.resolve(parameter.annotation, method, where)


def declared_attributes(cls: type[Actor]) -> list[str]:
    found = _hints.annotations(cls).items()
    return [name for name, (hint, _) in found if name != "ctx" and not re.match(r"(\w+\.)?ClassVar\b", str(hint))]


def defaults(cls: type[Actor]) -> dict[str, Callable[[], object]]:
    """Returns a factory for each declared attribute with a value, so that `items: list[str] = []` is not shared."""

    def factory(value: object) -> Callable[[], object]:
        if isinstance(value, dataclasses.Field):
            return lambda: _hints.default_of(value)
        return lambda: copy.deepcopy(value)

    values = {name: getattr(cls, name) for name in declared_attributes(cls) if hasattr(cls, name)}
    return {name: factory(value) for name, value in values.items() if not inspect.isdatadescriptor(value)}


class State:
    """The durable part of an actor class: one attribute, or else all declared attributes without an underscore."""

    def __init__(self, cls: type[Actor], attribute: str | None) -> None:
        declared, self._attribute = declared_attributes(cls), attribute
        self.saved = [name for name in declared if not name.startswith("_")] if attribute is None else [attribute]
        unsaved = {*declared, *assigned_attributes(cls)} - {*self.saved}
        self.has_unsaved_fields = bool(unsaved)
        if attribute is None:
            undeclared = {name for name in unsaved if not name.startswith("_")} | _hints.unhinted_attributes(cls)
            if undeclared:
                name = min(undeclared)
                raise TypeError(
                    f"{cls.__name__}.{name} would not be saved. Declare its type in the class body, as in "
                    f"`{name}: int`, or rename it to `_{name}` if it is not part of the durable state"
                )
            initial = {name: make() for name, make in defaults(cls).items() if name in self.saved}
            self.codec = _native.Codec(cls.__name__, _hints.record(cls, self.saved, initial, [cls, SimpleNamespace]))
        else:
            where = f"{cls.__name__}.{attribute}"
            if attribute not in declared:
                raise TypeError(f"{where} is the state, so declare its type in the class body")
            self.codec = _hints.codec(_hints.resolve(*_hints.annotations(cls)[attribute], where), where)
        self._upgrades = [method for method in methods(cls).values() if hasattr(method, "_odeon_upgrades")]
        self.earlier = [_earlier_type(method) for method in self._upgrades]

    def check(self, actor: Actor) -> None:
        """Refuses a new actor that could not be saved, or that would behave differently after it was loaded."""
        for name in self.saved:
            where = f"{type(actor).__name__}.{name}"
            if not hasattr(actor, name):
                raise TypeError(f"{where} has no value. Give it a default, or set it in `__init__`")
            _refuse_defaultdict(getattr(actor, name), where)
        self.codec.encode(self.get(actor))

    def get(self, actor: Actor) -> object:
        return actor if self._attribute is None else getattr(actor, self._attribute)

    def load(self, actor: Actor, state: object, upgrade: int | None) -> None:
        if upgrade is not None:
            self._upgrades[upgrade](actor, state)
            return
        for name, value in vars(state).items() if self._attribute is None else [(self._attribute, state)]:
            setattr(actor, name, value)


def _refuse_defaultdict(value: object, where: str) -> None:
    if isinstance(value, defaultdict):
        raise TypeError(
            f"{where} would be loaded as a plain dict. Use `setdefault` or a `Counter`, not a `defaultdict`"
        )
    for field in dataclasses.fields(value) if dataclasses.is_dataclass(value) else ():
        _refuse_defaultdict(getattr(value, field.name), f"{where}.{field.name}")


def _earlier_type(upgrade: Method) -> _native.Codec:
    if inspect.iscoroutinefunction(upgrade) or len(parameters(upgrade)) != 1:
        raise TypeError(f"{upgrade.__qualname__}: an upgrade is a `def` whose one parameter is the earlier state")
    return _hints.codec(hint_of(upgrade, parameters(upgrade)[0]), upgrade.__qualname__)
