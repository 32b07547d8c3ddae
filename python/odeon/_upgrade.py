"""Runs an `@odeon.upgrades` method, copies the fields that it has left alone, and refuses to lose any."""

import copy
import inspect
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Any

from . import _annotations, _hints, _models, _native
from ._access import WatchableDict, assignments_to, reads_of
from ._actor import Actor, options_of
from ._description import ABSENT, Description, Label, fields_of
from ._library_types import is_array
from ._methods import Method, parameters
from ._table import Table

if TYPE_CHECKING:
    from ._state import State

_RESET = "gives it a default. Copy it from the earlier state"


def field_of(record: Any, name: str) -> object:
    return record.get(name, ABSENT) if isinstance(record, dict) else getattr(record, name)


def _is_empty(record: Any, name: str) -> bool:
    value = field_of(record, name)
    return value is ABSENT or not (isinstance(value, Table) or is_array(value) or value)


def _watchable(record: object) -> object:
    return WatchableDict(record) if isinstance(record, dict) else record


def _replaced(record: Any, values: dict[str, object]) -> object:
    if isinstance(record, dict):
        return {key: value for key, value in {**record, **values}.items() if value is not ABSENT}
    if _models.is_model(type(record)):
        return _models.replaced(record, values)
    if hasattr(record, "_field_defaults"):
        return record._replace(**values)
    # A frozen object may be a constant that other actors share.
    record = copy.copy(record) if values and record.__dataclass_params__.frozen else record
    for name, value in values.items():
        object.__setattr__(record, name, value)
    return record


def _stored_name(label: Label) -> str:
    return [*label.was, label.name][0]


def _form(of: Description) -> object:
    """Returns a value that is equal for two types if each can take the other's bytes, whatever their classes."""
    if of.kind in ("converted", "model"):
        return _form(of.parts[0])
    return of.kind, [*map(_stored_name, of.labels)], [*map(_form, of.parts)]


class _CommonField:
    """A field that both the earlier and the current state have."""

    def __init__(self, where: str, old: tuple[Label, Description], new: tuple[Label, Description]) -> None:
        self.old_name, self.name, self.default = old[0].name, new[0].name, new[0].default
        self.path = f"{where}.{self.name}"
        self.old_codec, self.codec = _native.Codec(self.path, old[1]), _native.Codec(self.path, new[1])
        self.has_same_type = _form(old[1]) == _form(new[1])
        self.is_computed = new[0].is_default_computed
        self.old_type, self.type = old[1], new[1]
        self.parts = _common_fields(self.path, _unwrap(old[1], [])[0], _unwrap(new[1], [])[0])

    def encode(self, state: object) -> bytes | None:
        try:
            return self.codec.encode(field_of(state, self.name))
        except (TypeError, ValueError, AttributeError, KeyError):
            return None  # `started` may still correct it, and otherwise the save reports it.

    def stored_values(self, records: list[object]) -> dict[str, list[bytes]]:
        """Returns the values of this field in earlier records, and those of the fields within it, by path."""
        values = [field_of(record, self.old_name) for record in records]
        found = {self.path: [*map(self.old_codec.encode, values)]}
        for part in self.parts:
            found.update(part.stored_values(_unwrap(self.old_type, values)[1]))
        return found

    def reset_parts(self, records: list[object], stored: dict[str, list[bytes]]) -> Iterator["_CommonField"]:
        """Yields the fields within this one that have only defaults in place of their stored values."""
        _, inner = _unwrap(self.type, [field_of(record, self.name) for record in records])
        for part in self.parts:
            now, before = {*map(part.encode, inner)}, {*stored[part.path]}
            if now and not before <= now:
                is_reset = now.isdisjoint(before) if part.is_computed else now == {part.default}
                yield from [part] if is_reset else part.reset_parts(inner, stored)


def _unwrap(of: Description, values: list[Any]) -> tuple[Description, list[object]]:
    """Returns the type and the items within any collections and optional values."""
    plain = of.parts[0] if of.kind == "converted" else of
    if plain.kind in ("option", "omittable"):
        return _unwrap(plain.parts[0], [value for value in values if value is not None and value is not ABSENT])
    if plain.kind == "map":
        return _unwrap(plain.parts[1], [item for value in values for item in value.values()])
    if plain.kind in ("list", "set"):
        return _unwrap(plain.parts[0], [item for value in values for item in value])
    return of, values


def _common_fields(where: str, earlier: Description, current: Description) -> list[_CommonField]:
    by_name = {name: old for old in fields_of(earlier) for name in (*old[0].was, old[0].name)}
    common = []
    for new in fields_of(current):
        if found := [by_name[name] for name in (new[0].name, *new[0].was) if name in by_name]:
            common.append(_CommonField(where, found[0], new))
    return common


class Upgrade:
    def __init__(self, method: Method, state: "State") -> None:
        if inspect.iscoroutinefunction(method) or len(parameters(method)) != 1:
            raise TypeError(f"{method.__qualname__}: an upgrade is a `def` whose one parameter is the earlier state")
        earlier = _hints.describe(_annotations.hint_of(method, parameters(method)[0]), method.__qualname__)
        self._method, self._state, self.codec = method, state, _native.Codec(method.__qualname__, earlier)
        self._old_names = [label.name for label, _ in fields_of(earlier)]
        self._names = [label.name for label, _ in fields_of(state.description)]
        self._common = _common_fields(state.name, earlier, state.description)
        # These are copied together, so that an object in two of them stays one object.
        self._copyable = [field for field in self._common if field.has_same_type]
        self._old_values = _native.Codec(state.name, Description("tuple", [one.old_type for one in self._copyable]))
        self._values = _native.Codec(state.name, Description("tuple", [one.type for one in self._copyable]))

    def run(self, actor: Actor, old: object) -> None:
        if not (self._old_names and self._names):
            self._call(actor, old)
            return
        attribute, old, initial = self._state.attribute, _watchable(old), self._state.get(actor)
        if attribute is not None:
            setattr(actor, attribute, initial := _watchable(initial))
        before = [(field, field.stored_values([old]), field.encode(initial)) for field in self._common]
        stored_copies = self._copies(actor, old)
        with (
            reads_of(old, self._old_names) as read,
            reads_of(initial, self._names) as used,
            assignments_to(initial) as assigned,
        ):
            self._call(actor, old)
        state, copies = self._state.get(actor), {}
        # An upgrade that does not touch the new state has not kept what it has read, unless that was empty.
        is_touched = {*used, *assigned} & {*self._names} or state is not initial
        kept = [name for name in self._old_names if name in read and (is_touched or _is_empty(old, name))]
        losses = self._dropped(kept)
        for field, parts, default in before:
            stored, now = parts[field.path][0], field.encode(state)
            if now == stored:
                continue
            is_default = now is not None and (now == default or (state is not initial and now == field.default))
            # A copy of a state lacks the attributes that only `__init__` sets.
            is_unset = now is None and state is actor and not hasattr(actor, field.name)
            is_read = field.old_name in read
            if field.name in assigned or not (is_default or is_unset):
                if field.name in used and not is_read and stored != default:
                    losses[field.path] = f"edits its default. Read `{field.old_name}` from the earlier state"
                elif state is not initial and field.is_computed and not is_read:
                    losses[field.path] = _RESET
                elif field.parts and now is not None and is_read:
                    losses |= {part.path: _RESET for part in field.reset_parts([state], parts)}
            elif field.has_same_type and not is_read:
                copies[field.name] = stored_copies[field.name]
            elif not is_unset:
                cause = f"reads the earlier `{field.old_name}`" if is_read else "has it with another type"
                losses[field.path] = f"{cause}, but leaves it at its default. Assign it in the upgrade"
        self._refuse(losses, options_of(type(actor)).purge)
        self._state.assign(actor, copies if attribute is None else {attribute: _replaced(state, copies)})

    def _copies(self, actor: Actor, old: object) -> dict[str, object]:
        snapshot = self._old_values.snapshot((*(field_of(old, field.old_name) for field in self._copyable),))
        values = self._values.restore(snapshot, actor.ctx.system._system)
        return {field.name: value for field, value in zip(self._copyable, values, strict=True)}

    def _call(self, actor: Actor, old: object) -> None:
        result, state = self._method(actor, old), self._state.get(actor)
        if result is not state and isinstance(result, type(state)):
            raise TypeError(f"{self._method.__qualname__} returns a new state. Set the attributes of `self` instead")

    def _dropped(self, kept: Collection[str]) -> dict[str, str]:
        handled = {*kept, *(field.old_name for field in self._common)}
        text = "does not use this earlier field. Use it in the upgrade, or declare a rename with `odeon.Was`"
        return {f"{self._state.name}.{name}": text for name in self._old_names if name not in handled}

    def _refuse(self, losses: dict[str, str], purged: Collection[str]) -> None:
        """Raises an error with every loss that `purge` does not name. The keys begin with the state's name."""
        fields = {path.removeprefix(f"{self._state.name}."): cause for path, cause in losses.items()}
        texts = [
            f"the stored value of `{field}` would be lost, because the upgrade `{self._method.__name__}` {cause}. "
            f'If you no longer need the value, add `purge="{field}"`'
            for field, cause in fields.items()
            if field not in purged
        ]
        if texts:
            raise ValueError(". Also, ".join(texts))
