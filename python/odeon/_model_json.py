"""Has pydantic read and write the JSON of a model, or of a union of models."""

import dataclasses
import importlib
import json as json_module
from functools import cached_property
from typing import Any

from . import _lazy_lists, _native
from ._description import Description, fields_of
from ._models import is_model, keys_of


def with_pydantic_json(hint: Any, of: Description, where: str) -> Description:
    return dataclasses.replace(of, json=ModelJson(hint, of, where))


class ModelJson:
    """`crates/python/src/codec/foreign.rs` calls the public methods with encoded values."""

    def __init__(self, hint: Any, of: Description, where: str) -> None:
        self._hint, self._of, self._where = hint, of, where
        self.can_read = not _has_array(of)

    @cached_property
    def _adapter(self) -> Any:
        return importlib.import_module("pydantic").TypeAdapter(self._hint)

    @cached_property
    def _codec(self) -> _native.Codec:
        return _native.Codec(self._where, self._of)

    @cached_property
    def _has_renames(self) -> bool:
        return _has_renames(self._of)

    @cached_property
    def _has_lazy_lists(self) -> bool:
        return _lazy_lists.may_have_any(self._adapter.core_schema)

    def _validate_eagerly(self, given: object) -> object:
        return _lazy_lists.fill(self._adapter.validate_python(given))

    def schema(self, is_input: bool) -> str:
        """Raises an error if pydantic cannot describe a field, such as an array."""
        schema = self._adapter.json_schema(mode="validation" if is_input else "serialization", by_alias=is_input)
        definitions = schema.pop("$defs", {})
        return json_module.dumps(_inlined(schema, definitions))

    def read(self, text: str, is_strict: bool | None) -> bytes:
        if self._has_renames:
            text = json_module.dumps(_with_current_names(self._of, json_module.loads(text)))
        if self._has_lazy_lists:
            # In JSON, pydantic takes a string for an iterable if the hint is `str | Iterable[T]`.
            value = _checked(self._validate_eagerly, json_module.loads(text))
        else:
            value = _checked(self._adapter.validate_json, text)
        if is_strict is not False and not self._codec.has_only_known_keys(text):
            _refuse_unknown(value, json_module.loads(text), bool(is_strict))
        return self._codec.encode(value)

    def validate(self, encoded: bytes) -> bytes:
        given = _as_input(self._codec.decode(encoded))
        return self._codec.encode(_checked(self._adapter.validate_python, given, by_name=True, by_alias=False))

    def write(self, encoded: bytes) -> str:
        # pydantic warns of a list in place of its own iterator.
        warnings = not self._has_lazy_lists
        text: bytes = self._adapter.dump_json(self._codec.decode(encoded), fallback=own_json, warnings=warnings)
        return text.decode()


def own_json(value: object) -> object:
    """Returns the JSON of a value that pydantic does not know, such as a reference or an array."""
    from ._json import to_json  # That module imports this one.

    return json_module.loads(to_json(value))


def _checked(validate: Any, given: object, **options: bool) -> object:
    try:
        return validate(given, **options)
    except importlib.import_module("pydantic").ValidationError as error:
        # Its own text repeats the input, which may be a secret.
        causes = (f"{'.'.join(map(str, (error.title, *one['loc'])))}: {one['msg']}" for one in error.errors())
        raise ValueError("; ".join(causes)) from None


def _inlined(schema: Any, definitions: dict[str, Any]) -> Any:
    """Replaces each reference with its definition, because the schema becomes part of a larger document.

    A type accepts anything where it occurs within itself.
    """
    if isinstance(schema, list):
        return [_inlined(item, definitions) for item in schema]
    if not isinstance(schema, dict):
        return schema
    if isinstance(reference := schema.get("$ref"), str):
        name = reference.removeprefix("#/$defs/")
        others = {key: value for key, value in schema.items() if key != "$ref"}
        return _inlined(definitions[name] | others, definitions | {name: {}})
    if "oneOf" in schema:  # The mapping of a discriminator has references too.
        schema = {key: value for key, value in schema.items() if key != "discriminator"}
    return {key: _inlined(value, definitions) for key, value in schema.items()}


def _has_array(of: Description) -> bool:
    return (of.loaded is not None and of.loaded.cls.__name__ == "ndarray") or any(map(_has_array, of.parts))


def _has_renames(of: Description) -> bool:
    return any(label.was for label in of.labels) or any(map(_has_renames, of.parts))


def _with_current_names(of: Description, json: Any) -> Any:
    """Replaces the names from `odeon.Was`, which pydantic does not know. The newest name of a field wins."""
    if isinstance(json, dict) and (fields := fields_of(of)):
        for label, part in fields:
            key = label.alias or label.name
            for former in reversed(label.was):
                if former != key and former in json:
                    json.setdefault(key, json.pop(former))
            if key in json:
                json[key] = _with_current_names(part, json[key])
    elif isinstance(json, dict) and of.kind == "map":
        json = {key: _with_current_names(of.parts[1], item) for key, item in json.items()}
    elif isinstance(json, list) and of.kind in ("list", "set"):
        json = [_with_current_names(of.parts[0], item) for item in json]
    elif of.kind in ("converted", "model", "option", "omittable"):
        json = _with_current_names(of.parts[0], json)
    return json


def _refuse_unknown(value: Any, json: Any, is_strict: bool) -> None:
    """Refuses an object with an unknown field if it also omits one, or if `is_strict` is set."""
    if getattr(value, "__pydantic_root_model__", False):
        _refuse_unknown(value.root, json, is_strict)
    elif isinstance(json, list) and isinstance(value, list | tuple):
        for item, given in zip(value, json, strict=False):
            _refuse_unknown(item, given, is_strict)
    elif isinstance(json, dict) and isinstance(value, dict):
        for item, given in zip(value.values(), json.values(), strict=False) if len(value) == len(json) else ():
            _refuse_unknown(item, given, is_strict)
    elif isinstance(json, dict) and (is_model(type(value)) or dataclasses.is_dataclass(value)):
        _refuse_unknown_in_object(value, json, is_strict)


def _refuse_unknown_in_object(value: Any, json: dict[str, Any], is_strict: bool) -> None:
    cls = type(value)
    config = getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", {})
    fields = getattr(cls, "__pydantic_fields__", None)
    if fields is None:
        fields = {field.name: field for field in dataclasses.fields(cls)}
    unknown, omitted = set(json), []
    for name, info in fields.items():
        keys = [key for key in keys_of(name, info, config) if key in json]
        unknown.difference_update(keys)
        if keys:
            _refuse_unknown(getattr(value, name, None), json[keys[0]], is_strict)
        elif name not in getattr(value, "model_fields_set", ()):
            omitted.append(name)
    if unknown and is_strict and config.get("extra") != "allow":
        raise ValueError(f"{cls.__name__}: unknown field `{min(unknown):.200}`")
    if unknown and omitted and "extra" not in config:
        raise ValueError(
            f"{cls.__name__}: the field `{min(unknown):.200}` is unknown and `{omitted[0]}` is omitted, which looks "
            "like a misspelling. Correct it, give the model an `extra` setting, or over HTTP add `?strict=false`"
        )


def _as_input(value: Any) -> object:
    """Takes the objects in a value apart, so that pydantic validates each of them once."""
    if getattr(value, "__pydantic_root_model__", False):
        return _as_input(value.root)
    if is_model(type(value)):
        return {name: _as_input(getattr(value, name)) for name in value.model_fields_set}
    if dataclasses.is_dataclass(value):
        return {field.name: _as_input(getattr(value, field.name)) for field in dataclasses.fields(value)}
    if isinstance(value, dict):
        return {key: _as_input(item) for key, item in value.items()}
    return type(value)(map(_as_input, value)) if type(value) in (list, tuple) else value
