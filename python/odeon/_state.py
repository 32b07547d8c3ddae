"""Finds the attributes of an actor, and the ones among them that are saved."""

import copy
import dataclasses
import inspect
import weakref
from collections import defaultdict
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from . import _annotations, _attributes, _hints, _losses, _native, _records
from ._actor import Actor, allocate
from ._description import Loss, fields_of
from ._methods import assigned_attributes, methods
from ._upgrade import Upgrade, field_of


def declared_attributes(cls: type[Actor]) -> list[str]:
    return [name for name in _annotations.instance_attributes(cls) if name != "ctx"]


def defaults(cls: type[Actor]) -> dict[str, Callable[[], object]]:
    """Returns a factory for each declared attribute with a value, so that `items: list[str] = []` is not shared."""

    def factory(value: object) -> Callable[[], object]:
        if isinstance(value, dataclasses.Field):
            return lambda: _records.default_of(value)
        return lambda: copy.deepcopy(value)

    values = {name: getattr(cls, name) for name in declared_attributes(cls) if hasattr(cls, name)}
    return {name: factory(value) for name, value in values.items() if not inspect.isdatadescriptor(value)}


def blank(cls: type[Actor], system: object) -> Any:
    """Returns an object with the defaults of its class, into which a copy of a state can be loaded."""
    actor: Any = allocate(cls)
    actor.ctx = _losses.CopyContext(system)
    for name, make in defaults(cls).items():
        setattr(actor, name, make())
    return actor


class State:
    """The durable part of an actor class: one attribute, or else all declared attributes without an underscore."""

    def __init__(self, cls: type[Actor], attribute: str | None) -> None:
        declared, self.attribute = declared_attributes(cls), attribute
        self.saved = [name for name in declared if not name.startswith("_")] if attribute is None else [attribute]
        self.name = cls.__name__ if attribute is None else f"{cls.__name__}.{attribute}"
        unsaved = {*declared, *assigned_attributes(cls)} - {*self.saved}
        self.has_unsaved_fields = bool(unsaved)
        if attribute is None:
            undeclared = {name for name in unsaved if not name.startswith("_")} | _annotations.unhinted_attributes(cls)
            if undeclared:
                name = min(undeclared)
                raise TypeError(
                    f"{cls.__name__}.{name} would not be saved. Declare its type in the class body, as in "
                    f"`{name}: int`, or rename it to `_{name}` if it is not part of the durable state"
                )
            initial = {name: make() for name, make in defaults(cls).items() if name in self.saved}
            record = _records.record(
                cls, _hints.describe, _records.fields_of(cls, self.saved, initial), [cls, SimpleNamespace]
            )
            self.description = dataclasses.replace(record, loaded=_attributes.of_actor(cls, self.saved))
        else:
            if attribute not in declared:
                raise TypeError(f"{self.name} is the state, so declare its type in the class body")
            self.description = _hints.describe(
                _annotations.resolve(*_annotations.annotations(cls)[attribute], self.name), self.name
            )
        self.codec, self.report = _native.Codec(self.name, self.description), _losses.report
        self._upgrades = [
            Upgrade(method, self) for method in methods(cls).values() if hasattr(method, "_odeon_upgrades")
        ]
        self.earlier = [upgrade.codec for upgrade in self._upgrades]
        self._read_only = [name for name in self.saved if getattr(getattr(cls, name, None), "fset", True) is None]
        self._failed_upgrades = weakref.WeakSet[object]()
        fields = [(label.name, of) for label, of in fields_of(self.description)] or [("", self.description)]
        self._tables: dict[str, Any] = {name: of.objects[-1] for name, of in fields if of.kind == "table"}

    def check(self, actor: Actor) -> None:
        """Refuses a new actor that could not be saved, or that would behave differently after it was loaded."""
        for name in self.saved:
            where = f"{type(actor).__name__}.{name}"
            if not hasattr(actor, name):
                raise TypeError(f"{where} has no value. Give it a default, or set it in `__init__`")
            _refuse_defaultdict(getattr(actor, name), where)
        self.codec.encode(self.get(actor))
        for name in self._read_only:
            text = "it is a property without a setter, so it is not loaded. Add a setter, or remove its type hint"
            self.report(actor, [(f"{type(actor).__name__}.{name}", text)])

    def get(self, actor: Actor) -> object:
        return actor if self.attribute is None else getattr(actor, self.attribute)

    def tables(self, actor: Actor) -> list[_native.Table]:
        """Returns the tables in the state, and gives a new one the types of its field."""
        state = self.get(actor)
        return [adopt(field_of(state, name) if name else state) for name, adopt in self._tables.items()]

    def load(self, actor: Actor, state: object, upgrade: int | None) -> None:
        # The runtime tries other types after a failure. That would give defaults to the fields that the upgrade sets.
        if actor.ctx in self._failed_upgrades:
            raise RuntimeError("an upgrade has failed")
        if upgrade is None:
            self.assign(actor, self._attributes_of(state))
            return
        try:
            self._upgrades[upgrade].run(actor, state)
        except BaseException:
            self._failed_upgrades.add(actor.ctx)
            raise

    def _attributes_of(self, state: object) -> dict[str, object]:
        return vars(state) if self.attribute is None else {self.attribute: state}

    def assign(self, actor: Actor, attributes: dict[str, object]) -> None:
        for name, value in attributes.items():
            if name not in self._read_only:
                setattr(actor, name, value)

    def path(self, index: int) -> str:
        """Names one of the values that `encode_fields` returns."""
        fields = fields_of(self.description)
        return f"{self.name}.{fields[index][0].name}" if index < len(fields) else self.name

    def reload(self, actor: Actor, may_be_undone: bool = False) -> None:
        """Saves the state, loads a copy, and reports the differences. The actor keeps its own objects."""
        try:
            fields, losses = self.codec.save(self.get(actor))
        except Exception as error:
            if not may_be_undone:
                self.report(actor, [(self.name, f"it cannot be saved: {error}")])
            return
        self.report(actor, losses or self._differences(actor, b"".join(fields)))

    def _differences(self, actor: Actor, saved: bytes) -> list[Loss]:
        try:
            loaded = self._attributes_of(self.codec.load(saved, actor.ctx.system._system))
            names = [name for name, value in loaded.items() if not _losses.is_equal(getattr(actor, name), value)]
        except Exception as error:
            return [(self.name, f"it cannot be loaded: {error}")]
        text = (
            "it is loaded as another value. Check its classes for setters that change a value, and for keys that change"
        )
        return [(f"{type(actor).__name__}.{name}", text) for name in names]


def _refuse_defaultdict(value: object, where: str) -> None:
    if isinstance(value, defaultdict):
        raise TypeError(
            f"{where} would be loaded as a plain dict. Use `setdefault` or a `Counter`, not a `defaultdict`"
        )
    for field in dataclasses.fields(value) if dataclasses.is_dataclass(value) else ():
        _refuse_defaultdict(getattr(value, field.name), f"{where}.{field.name}")
