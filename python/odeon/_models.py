"""Describes pydantic's models and field types. It imports pydantic only if the program has.

A copy is built without validation, because a validator may not be repeatable: it could hash a password twice.
"""

import copy
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import MISSING, replace
from datetime import date
from typing import Annotated, Any

from . import _lazy_lists
from ._description import FIELDS_SET, JSON, SIMPLE, Description, Label, Loaded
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


def keys_of(name: str, info: Any, config: Any) -> Iterator[str]:
    """Yields the keys under which JSON can have a field."""
    alias = getattr(info, "validation_alias", None)
    if alias is None or config.get("validate_by_name") or config.get("populate_by_name"):
        yield name
    for choice in getattr(alias, "choices", [alias] * (alias is not None)):
        yield choice if isinstance(choice, str) else choice.path[0]


class ModelClass:
    """What `crates/python/src/codec/model.rs` needs to write and build the objects of a model."""

    allocate = staticmethod(object.__new__)
    set_slot = staticmethod(object.__setattr__)

    def __init__(self, cls: Any, fields: Sequence[Field]) -> None:
        self.cls = cls
        self.origin = cls.__pydantic_generic_metadata__["origin"] or cls
        self.defaults = [[] if field.default is MISSING or field.is_computed else [field.default] for field in fields]
        """For each field, a list with its constant default if it has one."""
        self.has_extras = cls.model_config.get("extra") == "allow"
        self.current_names = {name: field.name for field in fields for name in (*field.former_names, field.name)}
        keys = [keys_of(field.name, cls.__pydantic_fields__[field.name], cls.model_config) for field in fields]
        self.json_keys = None if cls.__pydantic_root_model__ else {key: at for at, of in enumerate(keys) for key in of}
        """The index of the field for each key of its JSON object."""
        self.fill_lazy_lists = _lazy_lists.fill if _lazy_lists.may_have_any(cls.__pydantic_core_schema__) else None
        self.create_private = _create_private if cls.__private_attributes__ else None

    def adopt_extras(self, values: dict[str, Any], given: set[str], extras: dict[str, Any]) -> None:
        """Counts the extra fields as set, and moves those that an earlier version did not declare to their fields."""
        given.update(extras)
        for name in values.keys() & extras.keys():
            adapter = sys.modules["pydantic"].TypeAdapter(self.cls.__pydantic_fields__[name].annotation)
            values[name] = adapter.validate_python(extras.pop(name))


def _create_private(model: Any, values: dict[str, Any], given: set[str], extras: dict[str, Any] | None) -> None:
    """`model_post_init` creates the private attributes, but it must not change the fields a second time."""
    object.__setattr__(model, "__dict__", {name: _shallow_copy(value) for name, value in values.items()})
    object.__setattr__(model, "__pydantic_fields_set__", set(given))
    object.__setattr__(model, "__pydantic_extra__", copy.copy(extras))
    model.model_post_init(None)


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
    model = ModelClass(cls, fields)
    record = record_of([*fields, Field("model_extra", dict[str, Any], {})] if model.has_extras else fields)
    if fields:
        labels = [_with_options(cls, label, part) for label, part in zip(record.labels, record.parts, strict=True)]
        exceptions = Description("map", [SIMPLE[str], SIMPLE[bool]])
        record = replace(record, labels=[*labels, FIELDS_SET], parts=[*record.parts, exceptions])
    loaded = Loaded(cls, is_mutable=bool(fields) and not cls.model_config.get("frozen"))
    return Description("model", [record], objects=[model], loaded=loaded)
