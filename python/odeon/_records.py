"""Describes the classes that have fields: dataclasses, `NamedTuple` and `TypedDict`."""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from types import SimpleNamespace, UnionType
from typing import Annotated, Any, NotRequired, Required, Union, get_args, get_origin

from . import _attributes, _native
from ._annotations import annotations, instance_attributes, resolve, substituted, type_arguments, unhinted_attributes
from ._description import ABSENT, Description, Label, converted
from ._methods import assigned_attributes, attributes_set_to_none, parameters

Describe = Callable[[Any, str], Description]
"""Describes a hint, given the name of its field."""


class Was:
    """Gives the former names of a field, oldest first: `balance: Annotated[int, odeon.Was("cents")]`."""

    def __init__(self, *names: str) -> None:
        """Takes one name for each rename."""
        self.names = names
        """The former names."""


@dataclasses.dataclass(frozen=True)
class Field:
    name: str
    hint: Any
    default: object
    """It is `dataclasses.MISSING` if there is none, and `ABSENT` for a key that may be omitted."""
    factory: Callable[[], object] | None = None
    """Makes the default, if that may differ each time."""

    @property
    def is_computed(self) -> bool:
        return self.factory is not None

    @property
    def former_names(self) -> list[str]:
        return [name for mark in _marks(self.hint) if isinstance(mark, Was) for name in mark.names]


def _marks(hint: Any) -> list[object]:
    """Includes those in `Annotated[int, mark] | None`."""
    if get_origin(hint) is Annotated:
        return [*_marks(get_args(hint)[0]), *hint.__metadata__]
    members = get_args(hint) if get_origin(hint) in (Union, UnionType) else ()
    return [mark for member in members for mark in _marks(member)]


def default_of(field: "dataclasses.Field[Any]") -> object:
    return field.default if field.default_factory is dataclasses.MISSING else field.default_factory()


def is_computed(factory: object) -> bool:
    """Returns whether a default comes from a factory that may return another value in each run, as `uuid4` does."""
    if factory in (None, dataclasses.MISSING, list, dict, set):
        return False
    code = getattr(factory, "__code__", None)
    return code is None or bool(code.co_names or code.co_freevars)


def _computing_factory(field: "dataclasses.Field[Any]") -> Callable[[], object] | None:
    """The default may be a pydantic `Field`, which has its own factory."""
    factories = field.default_factory, getattr(field.default, "default_factory", None)
    return partial(_dataclass_default, field) if any(map(is_computed, factories)) else None


def fields_of(hint: Any, names: Sequence[str], defaults: Mapping[str, object]) -> list[Field]:
    """Returns some annotated attributes of a class, which may have type arguments."""
    cls = get_origin(hint) or hint
    declared, arguments, fields = annotations(cls), type_arguments(hint), []
    for name in names:
        resolved = resolve(*declared[name], f"{cls.__name__}.{name}")
        field = getattr(cls, "__dataclass_fields__", {}).get(name) or getattr(cls, name, None)
        factory = _computing_factory(field) if isinstance(field, dataclasses.Field) else None
        own = substituted(resolved, arguments.get(declared[name][1], {}))
        fields.append(Field(name, own, defaults.get(name, dataclasses.MISSING), factory))
    return fields


def record(
    cls: type,
    describe: Describe,
    fields: Sequence[Field],
    objects: Sequence[object] = (SimpleNamespace, SimpleNamespace),
) -> Description:
    """Describes the fields as a struct."""
    taken, parts, labels = {field.name for field in fields}, [], []
    for field in fields:
        where = f"{cls.__name__}.{field.name}"
        part = describe(field.hint, where)
        parts.append(Description("omittable", [part], objects=[ABSENT]) if field.default is ABSENT else part)
        if reused := taken.intersection(field.former_names) - {field.name}:
            raise TypeError(f"{where}: its former name {min(reused)!r} also belongs to another field")
        taken.update(field.former_names)
        labels.append(_label(field, parts[-1], where))
    return Description("record", parts, labels, objects)


def _label(field: Field, of: Description, where: str) -> Label:
    label = Label(field.name, field.former_names, None, field.is_computed, field.default is ABSENT)
    if field.default is dataclasses.MISSING:
        return label
    encode, factory = _native.Codec(f"the default of {where}", of).encode, field.factory
    fresh = None if factory is None else lambda: encode(factory())
    return dataclasses.replace(label, default=encode(field.default), default_factory=fresh)


def typed_dict(hint: Any, describe: Describe) -> Description:
    cls, fields = get_origin(hint) or hint, []
    for field in fields_of(hint, list(annotations(cls)), {}):
        # `__optional_keys__` does not see the marks within string annotations.
        mark: Any = get_origin(field.hint)
        is_optional = mark is NotRequired or (mark is not Required and field.name in cls.__optional_keys__)
        inner = get_args(field.hint)[0] if mark in (Required, NotRequired) else field.hint
        fields.append(Field(field.name, inner, ABSENT if is_optional else dataclasses.MISSING))
    keys = dict.fromkeys(field.name for field in fields)
    omitted = {field.name: ABSENT for field in fields if field.default is ABSENT}

    def simplify(value: dict[str, object]) -> SimpleNamespace:
        if (whole := {**omitted, **value} if omitted else value).keys() != keys.keys():
            raise TypeError(f"expected the keys {list(keys)}, but got {list(value)}")
        return SimpleNamespace(**whole)

    def restore(read: SimpleNamespace) -> dict[str, object]:
        return {key: value for key, value in vars(read).items() if value is not ABSENT}

    return converted(record(cls, describe, fields), dict, simplify, restore if omitted else vars)


def named_tuple(hint: Any, describe: Describe) -> Description:
    cls = get_origin(hint) or hint
    return converted(
        record(cls, describe, fields_of(hint, cls._fields, cls._field_defaults)),
        cls,
        lambda value: SimpleNamespace(**value._asdict()),
        lambda read: cls(**vars(read)),
        _attributes.of_named_tuple(cls),
    )


def dataclass(hint: Any, describe: Describe) -> Description:
    cls = get_origin(hint) or hint
    # Libraries such as pydantic-ai keep an attribute out of the constructor in this way.
    extras = sorted(attributes_set_to_none(cls) - set(cls.__dataclass_fields__))
    _refuse_undeclared_attributes(cls, extras)
    defaults = {field.name: _dataclass_default(field) for field in dataclasses.fields(cls)}
    fields = fields_of(hint, list(defaults), defaults) + [Field(name, Any, None) for name in extras]
    setter = [] if cls.__setattr__ is object.__setattr__ else [object.__setattr__]
    return dataclasses.replace(
        record(cls, describe, fields, [cls, partial(object.__new__, cls), *setter]),
        loaded=_attributes.of_dataclass(cls, instance_attributes(cls), extras),
        validate=_validator(cls, [field.name for field in fields if field.is_computed]),
    )


def _dataclass_default(field: "dataclasses.Field[Any]") -> object:
    default: Any = default_of(field)
    if type(default).__module__ != "pydantic.fields":
        return default
    return dataclasses.MISSING if default.is_required() else default.get_default(call_default_factory=True)


def _validator(cls: Any, computed: list[str]) -> Callable[[Any, dict[str, Any], Any], Any] | None:
    # JSON has no values for an `InitVar`.
    has_hook = hasattr(cls, "__post_init__") and not parameters(cls.__post_init__)

    def validate(value: Any, given: dict[str, Any], _: object) -> Any:
        fresh = {name: _dataclass_default(cls.__dataclass_fields__[name]) for name in computed if name not in given}
        for name, field in (given | fresh).items():
            object.__setattr__(value, name, field)
        if has_hook:
            value.__post_init__()
        return value

    return validate if has_hook or computed else None


def _refuse_undeclared_attributes(cls: type, extras: Sequence[str]) -> None:
    """Refuses a dataclass whose copies would lack an attribute. A cache with a default in the class body is allowed."""
    fields = {field.name for field in dataclasses.fields(cls)}.union(extras)
    for name in sorted({*assigned_attributes(cls), *unhinted_attributes(cls)} - fields):
        if not (name.startswith("_") and hasattr(cls, name)):
            raise TypeError(
                f"{cls.__name__}.{name} would not be sent or saved. Declare its type in the class body, as in "
                f"`{name}: int = 0`. Use `functools.cached_property` for a derived value, and `ClassVar` for a constant"
            )
