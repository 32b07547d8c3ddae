"""Describes pydantic's models and field types. It imports pydantic only if the program has.

A copy is built without validation, because a validator may not be repeatable: it could hash a password twice.
"""

import copy
import sys
from collections.abc import Callable, Sequence
from dataclasses import MISSING, replace
from datetime import date
from types import SimpleNamespace
from typing import Annotated, Any

from . import _lazy_lists
from ._description import FIELDS_SET, JSON, SIMPLE, Description, Label, Loaded, converted
from ._library_types import ZONED, as_string
from ._records import Field, is_computed

_VERSION_MIN = (2, 11)
_STAND_INS = {"EmailStr": SIMPLE[str], "JsonValue": JSON, "PastDate": SIMPLE[date], "FutureDate": SIMPLE[date]}
_STAND_INS |= {f"{kind}Datetime": ZONED for kind in ("Aware", "Naive", "Past", "Future")}


def is_model(cls: object) -> bool:
    main = sys.modules.get("pydantic.main")
    return main is not None and isinstance(cls, type) and main.BaseModel in cls.__mro__


def has_model(of: Description) -> bool:
    return (of.loaded is not None and is_model(of.loaded.cls)) or any(map(has_model, of.parts))


def field_type(hint: Any) -> Description | None:
    """Describes one of pydantic's own types, such as `EmailStr`."""
    if not getattr(hint, "__module__", "").startswith(("pydantic.types", "pydantic.networks")):
        return None
    name = getattr(hint, "__name__", "")
    if name == "SecretStr":
        return as_string("secret", hint, hint.get_secret_value, hint)
    return as_string(name, hint, str, hint) if name.endswith(("Url", "Dsn")) else _STAND_INS.get(name)


def fields_of(cls: Any) -> list[Field]:
    """Returns the fields of a model."""
    version = sys.modules["pydantic.version"].VERSION
    if tuple(map(int, version.split(".")[:2])) < _VERSION_MIN:
        raise TypeError(f"{cls.__name__}: Odeon needs pydantic 2.11 or later, but {version} is installed")
    cls.model_rebuild()
    fields = []
    for name, info in cls.__pydantic_fields__.items():
        hint: Any = Annotated[(info.annotation, *info.metadata, info)]
        has_default = not info.is_required() and not info.default_factory_takes_validated_data
        default = info.get_default(call_default_factory=True) if has_default else MISSING
        fields.append(Field(name, hint, default, info.default_factory if is_computed(info.default_factory) else None))
    return fields


def replaced(model: Any, values: dict[str, Any]) -> object:
    """Returns a copy with other values, without validation."""
    fields = {name: value for name, value in values.items() if name != "model_extra"}
    return model.model_copy(update=values.get("model_extra", {}) | fields)


def parts_of(model: Any) -> dict[str, object]:
    """Returns everything that is saved of a model."""
    fields = {name: getattr(model, name) for name in model.__pydantic_fields__}
    return fields | {"__pydantic_extra__": model.model_extra, "__pydantic_fields_set__": model.model_fields_set}


def _equals(value: object, default: object) -> bool:
    try:
        return value is default or (type(value) is type(default) and bool(value == default))
    except ValueError:
        return False  # An array has no truth value.


class _Model:
    """Converts between a model and a record of its fields.

    `model_dump(exclude_unset=True)` needs to know which fields were set. A field counts as set unless it equals its
    constant default, and the hidden field `model_fields_set` has the exceptions from that rule.
    """

    def __init__(self, cls: Any, fields: Sequence[Field]) -> None:
        self._cls, self._names = cls, frozenset(field.name for field in fields)
        self.classes = (cls, cls.__pydantic_generic_metadata__["origin"] or cls)
        self._defaults = [
            (one.name, one.default) for one in fields if one.default is not MISSING and not one.is_computed
        ]
        self._current_names = {name: field.name for field in fields for name in (*field.former_names, field.name)}
        self.has_extras = cls.model_config.get("extra") == "allow"
        self._has_lazy_lists = _lazy_lists.may_have_any(cls.__pydantic_core_schema__)

    def _probably_set(self, values: dict[str, Any]) -> set[str]:
        names = set(self._names)
        for name, default in self._defaults:
            if _equals(values.get(name), default):
                names.remove(name)
        return names

    def simplify(self, model: Any) -> SimpleNamespace:
        if type(model) not in self.classes:
            raise TypeError(f"expected {self._cls.__name__}, but got {type(model).__name__}")
        values, given = model.__dict__, model.__pydantic_fields_set__
        if self._has_lazy_lists:
            _lazy_lists.fill(values)
        differing = (self._probably_set(values) ^ given) & self._names
        exceptions = {name: name in given for name in sorted(differing)} if differing else {}
        return SimpleNamespace(**values, model_extra=model.__pydantic_extra__, model_fields_set=exceptions)

    def restore(self, record: SimpleNamespace) -> Any:
        values, model, set_slot = vars(record), object.__new__(self._cls), object.__setattr__
        extras, exceptions = values.pop("model_extra", None), values.pop("model_fields_set", {})
        given = self._probably_set(values)
        given.update(extras or ())
        for name in self._names.intersection(extras) if extras else ():
            # An earlier version has stored this field as an extra one.
            adapter = sys.modules["pydantic"].TypeAdapter(self._cls.__pydantic_fields__[name].annotation)
            values[name] = adapter.validate_python(extras.pop(name))
        for name, is_set in exceptions.items():
            if name in self._current_names:
                (given.add if is_set else given.discard)(self._current_names[name])
        set_slot(model, "__pydantic_private__", None)
        if self._cls.__private_attributes__:
            # `model_post_init` creates the private attributes, but it must not change the fields a second time.
            set_slot(model, "__dict__", {name: _shallow_copy(value) for name, value in values.items()})
            set_slot(model, "__pydantic_fields_set__", set(given))
            set_slot(model, "__pydantic_extra__", copy.copy(extras))
            model.model_post_init(None)
        set_slot(model, "__dict__", values)
        set_slot(model, "__pydantic_fields_set__", given)
        set_slot(model, "__pydantic_extra__", extras)
        return model


def _shallow_copy(value: object) -> object:
    return copy.copy(value) if isinstance(value, list | dict | set) else value


def _alias(info: Any) -> str | None:
    return info.validation_alias if isinstance(info.validation_alias, str) else None


def _with_options(cls: Any, label: Label, of: Description) -> Label:
    """An older value must not get 0 or "" for a new field, because that could violate its constraints."""
    if (info := cls.__pydantic_fields__.get(label.name)) is None:
        return label
    return replace(label, is_required=of.kind != "option", is_hidden=bool(info.exclude), alias=_alias(info))


def describe(cls: Any, record_of: Callable[[Sequence[Field]], Description]) -> Description:
    fields = fields_of(cls)
    model = _Model(cls, fields)
    record = record_of([*fields, Field("model_extra", dict[str, Any], {})] if model.has_extras else fields)
    if fields:
        labels = [_with_options(cls, label, part) for label, part in zip(record.labels, record.parts, strict=True)]
        exceptions = Description("map", [SIMPLE[str], SIMPLE[bool]])
        record = replace(record, labels=[*labels, FIELDS_SET], parts=[*record.parts, exceptions])
    loaded = Loaded(cls, is_mutable=bool(fields) and not cls.model_config.get("frozen"))
    return converted(record, model.classes, model.simplify, model.restore, loaded)
