"""Finds the attributes of an actor, and the ones among them that are saved."""

import copy
import dataclasses
import inspect
import weakref
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any, cast

from . import _annotations, _attributes, _hints, _native, _records
from ._actor import Actor, allocate
from ._description import Loaded, fields_of
from ._methods import assigned_attributes, methods
from ._upgrade import Upgrade, field_of

Snapshot = list[tuple[bytes, bytes]]
"""The value and the notes of each field."""


class CopyContext:
    """Stands for `ctx` in a copy of a saved state, which does not run."""

    def __init__(self, system: object) -> None:
        self.system = system


class TrialContext:
    """Stands for `ctx` and for its system while a review tries an upgrade."""

    _system = None

    @property
    def system(self) -> "TrialContext":
        return self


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


def blanks(cls: type[Actor], system: object) -> Iterator[Any]:
    """Yields objects with the defaults of their class, into which copies of states can be loaded."""
    factories = defaults(cls)
    while True:
        actor: Any = allocate(cls)
        actor.ctx = CopyContext(system)
        for name, make in factories.items():
            setattr(actor, name, make())
        yield actor


class State:
    """The durable part of an actor class: one attribute, or else all declared attributes without an underscore."""

    def __init__(self, cls: type[Actor], attribute: str | None) -> None:
        declared, self.attribute = declared_attributes(cls), attribute
        self.saved = [name for name in declared if not name.startswith("_")] if attribute is None else [attribute]
        self.name = cls.__name__ if attribute is None else f"{cls.__name__}.{attribute}"
        unsaved = {*declared, *assigned_attributes(cls)} - {*self.saved}
        self.has_unsaved_fields = bool(unsaved)
        self._cls, self._defaults, self._known = cls, defaults(cls), {*declared, *unsaved}
        self._others = _attributes.ActorAttributes(cls, self.saved) if attribute is None else None
        _refuse_read_only(cls, self.saved)
        if self._others is not None:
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
            self.description = dataclasses.replace(record, loaded=Loaded(cls, check=self._others.check))
        else:
            if attribute is None or attribute not in declared:
                raise TypeError(f"{self.name} is the state, so declare its type in the class body")
            self.description = _hints.describe(
                _annotations.resolve(*_annotations.annotations(cls)[attribute], self.name), self.name
            )
        self.codec = _native.Codec(self.name, self.description)
        self._upgrades = [
            Upgrade(method, self) for method in methods(cls).values() if hasattr(method, "_odeon_upgrades")
        ]
        self.earlier = [upgrade.codec for upgrade in self._upgrades]
        self._failed_upgrades = weakref.WeakSet[object]()
        fields = [(label.name, of) for label, of in fields_of(self.description)] or [("", self.description)]
        self._tables: dict[str, Any] = {name: of.objects[-1] for name, of in fields if of.kind == "table"}
        self.has_tables = bool(self._tables)

    def check(self, actor: Actor) -> None:
        """Refuses a new actor that could not be saved."""
        for name in self.saved:
            where = f"{type(actor).__name__}.{name}"
            if not hasattr(actor, name):
                raise TypeError(f"{where} has no value. Give it a default, or set it in `__init__`")
        self.codec.encode(self.get(actor))
        if self._others is not None:
            try:
                self._others.check(actor)
            except TypeError as error:
                raise TypeError(f"{self.name}: {error}") from None
            self._others.reset(actor)

    def blank_for_trial(self) -> Actor:
        actor: Any = allocate(self._cls)
        actor.ctx = TrialContext()
        self.assign(actor, {name: make() for name, make in self._defaults.items()})
        return cast(Actor, actor)

    def needs_start(self, actor: Actor, error: BaseException | None) -> bool:
        """Returns whether a blank object has failed for lack of `__init__` or `ctx`. Without an error, a save has."""
        if error is None:
            return not all(hasattr(actor, name) for name in self.saved)
        if not isinstance(error, AttributeError):
            return False
        return error.obj is actor.ctx or (error.obj is actor and error.name in self._known)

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
            if self._others is not None:
                self._others.reset(actor)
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
            setattr(actor, name, value)

    def path(self, index: int) -> str:
        """Names one of the fields of a snapshot."""
        fields = fields_of(self.description)
        return f"{self.name}.{fields[index][0].name}" if index < len(fields) else self.name

    def snapshot(self, actor: Actor) -> Snapshot:
        return self.codec.snapshot(self.get(actor))

    def restore(self, actor: Actor, snapshot: Snapshot) -> None:
        self.load(actor, self.codec.restore(snapshot, actor.ctx.system._system), None)


def _refuse_read_only(cls: type[Actor], saved: list[str]) -> None:
    for name in saved:
        if getattr(getattr(cls, name, None), "fset", True) is None:
            raise TypeError(
                f"{cls.__name__}.{name} is a property without a setter, so it could not be loaded. "
                "Add a setter, or remove its type hint"
            )
