"""Turns type hints into descriptions, and refuses the hints that have no schema."""

import dataclasses
import enum
import sys
import typing
from collections import Counter, OrderedDict, abc, defaultdict, deque
from collections.abc import Callable, Sequence
from datetime import datetime
from functools import partial, reduce
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, TypeAlias, get_args, get_origin

from . import _forms, _library_types, _models, _native, _records, _unions
from ._annotations import annotations, resolve, substituted
from ._description import GENERIC, JSON, SIMPLE, Description, Label, Loaded, converted
from ._model_json import with_pydantic_json
from ._recursion import ContainsItself, Recursion

_CONCRETE: dict[object, type] = {abc.Sequence: list, abc.Iterable: list, abc.Mapping: dict, abc.Set: set}
_CONCRETE |= {abc.MutableSequence: list, abc.MutableMapping: dict, abc.MutableSet: set}
_FREE_FORM: dict[object, tuple[Any, ...]] = {dict: (str, Any), list: (Any,)}
_Build = Callable[[tuple[Any, ...]], Description]
"""Describes a type, given the types around its parts."""


class _As:
    """Marks a hint that has a fixed description."""

    def __init__(self, description: Description | str) -> None:
        self.description = Description(description) if isinstance(description, str) else description


u8: TypeAlias = Annotated[int, _As("u8")]
"""An `int` from 0 to 255."""
u16: TypeAlias = Annotated[int, _As("u16")]
"""An `int` from 0 to 65,535."""
u32: TypeAlias = Annotated[int, _As("u32")]
"""An unsigned `int` of 32 bits."""
u64: TypeAlias = Annotated[int, _As("u64")]
"""An unsigned `int` of 64 bits."""
u128: TypeAlias = Annotated[int, _As("u128")]
"""An unsigned `int` of 128 bits."""
i8: TypeAlias = Annotated[int, _As("i8")]
"""An `int` from -128 to 127."""
i16: TypeAlias = Annotated[int, _As("i16")]
"""An `int` from -32,768 to 32,767."""
i32: TypeAlias = Annotated[int, _As("i32")]
"""A signed `int` of 32 bits. A plain `int` has 64."""
i128: TypeAlias = Annotated[int, _As("i128")]
"""A signed `int` of 128 bits."""
f32: TypeAlias = Annotated[float, _As("f32")]
"""A `float` of 32 bits."""
Json: TypeAlias = Annotated[Any, _As(JSON)]
"""Free-form data. `Any` means the same. A bare `dict` is a `dict[str, Any]`, and a bare `list` is a `list[Any]`.

NaN is refused, and so is every value that `json.dumps` refuses, such as a `datetime`, a set or a `numpy.int64`. In a
message, tuples become lists and keys become strings. Two keys that become equal are refused. An integer beyond 64 bits
stays exact, but Rust, `odeon inspect` and `odeon state show` see it as a float.
"""
ZonedDateTime: TypeAlias = Annotated[datetime, _As(_library_types.ZONED)]
"""A `datetime` that keeps its `ZoneInfo` or its offset. It may also be naive, or before 1970.

Its JSON is a string such as `"2026-07-01T09:00:00+02:00[Europe/Berlin]"`.
"""


def codec(hint: Any, where: str) -> _native.Codec:
    return _native.Codec(where, describe(hint, where))


def describe(hint: Any, where: str, outer: tuple[Any, ...] = (), is_key: bool = False) -> Description:
    """`where` names the class and field for errors, and `outer` has the classes that contain this hint.

    A key or the item of a set needs a hash, so its lists are loaded as tuples, and its sets as frozen sets.
    """
    hint = NoneType if hint is None else hint
    origin, arguments = get_origin(hint) or hint, get_args(hint)
    inner = partial(describe, where=where, outer=outer, is_key=is_key)
    if isinstance(origin, type):
        origin = _CONCRETE.get(origin, origin)
        arguments = arguments or _FREE_FORM.get(origin, ())
    if is_key and arguments and origin in (set, list, deque):
        origin, arguments = (frozenset, arguments) if origin is set else (tuple, (arguments[0], ...))
    if origin is Annotated:
        fixed = [mark.description for mark in arguments[1:] if isinstance(mark, _As)]
        described = fixed[0] if fixed else inner(arguments[0])
        # The marks may have a discriminator or a validator.
        return described if described.json is None else with_pydantic_json(hint, described, where)
    if isinstance(hint, typing.NewType):
        return inner(hint.__supertype__)
    if hint in outer:
        return _link(hint, where, outer)
    if hint is Any and not is_key:
        return JSON
    if hint is datetime and any(map(_models.is_model, outer)):
        return _library_types.ZONED
    if found := _models.field_type(hint):
        return found
    if _is_alias(hint):
        variables = dict(zip(origin.__type_params__, arguments, strict=False))
        value = substituted(resolve(origin.__value__, origin, where), variables)
        return _enclosing(hint, where, outer, lambda within: describe(value, where, within, is_key))
    if isinstance(origin, type) and origin in SIMPLE:
        return SIMPLE[origin]
    if isinstance(origin, type) and origin in GENERIC:
        return GENERIC[origin]([*map(inner, arguments)], where)
    if origin in (typing.Union, UnionType):
        return _union(hint, where, inner)
    if origin is Literal:
        found = _unions.literal(arguments)
    elif isinstance(origin, type):
        found = (_container(origin, arguments, inner) if arguments else None) or _class(hint, where, outer)
    if found is not None:
        return found
    if isinstance(hint, typing.TypeVar):
        raise _unsupported(hint, where, "Give the class its type arguments where you use it, as in `Page[int]`")
    if origin is defaultdict:
        raise _unsupported(hint, where, "Its values need a built-in class, as in `defaultdict[str, list[int]]`")
    if origin in (set, frozenset, deque, tuple, Counter, OrderedDict):
        raise _unsupported(hint, where, "Give the types of its items, as in `set[str]`, or use `odeon.Json`")
    raise _unsupported(hint, where, "Use a dataclass, a `list` or a `dict`, or `odeon.Json` for free-form data")


def _unsupported(hint: Any, where: str, advice: str) -> TypeError:
    name = hint.__name__ if isinstance(hint, type) else hint
    return TypeError(f"{where}: the type `{name}` cannot be sent or saved. {advice}")


def _link(hint: Any, where: str, outer: tuple[Any, ...]) -> Description:
    for recursion in outer:
        if isinstance(recursion, Recursion) and recursion.hint == hint:
            return recursion.link
    # Odeon's own JSON would show the list of nodes.
    if not (_models.is_model(hint) or (_is_alias(hint) and "pydantic" in sys.modules)):
        raise _unsupported(hint, where, "It contains itself. Use a pydantic model, or `odeon.Json`")
    raise ContainsItself(hint)


def _is_alias(hint: Any) -> bool:
    return type(get_origin(hint) or hint).__name__ == "TypeAliasType"


def _enclosing(hint: Any, where: str, outer: tuple[Any, ...], build: _Build) -> Description:
    """Describes a type that may contain itself."""
    try:
        return build((*outer, hint))
    except ContainsItself as found:
        if found.hint != hint:
            raise
    recursion = Recursion(hint, where)
    return with_pydantic_json(hint, recursion.whole(build((*outer, recursion, hint))), where)


def _model(cls: Any, outer: tuple[Any, ...]) -> Description:
    described = _models.describe(cls, partial(_records.record, cls, partial(describe, outer=outer)))
    return with_pydantic_json(cls, described, cls.__name__)


def _container(origin: Any, arguments: tuple[Any, ...], inner: Callable[..., Description]) -> Description | None:
    if origin is tuple and arguments[-1] is not Ellipsis:
        return Description("tuple", [inner(item) for item in arguments])
    if origin is dict and len(arguments) == 2:
        return Description("map", [inner(arguments[0], is_key=True), inner(arguments[1])])
    if origin is Counter:
        counts = Description("map", [inner(arguments[0], is_key=True), inner(int)])
        return converted(counts, dict, dict, Counter, Loaded(Counter, is_mutable=True))
    if origin in (OrderedDict, defaultdict) and len(arguments) == 2:
        entries = Description("map", [inner(arguments[0], is_key=True), inner(arguments[1])])
        return _defaultdict(entries, arguments[1]) if origin is defaultdict else _ordered(entries)
    if origin is list:
        return Description("list", [inner(arguments[0])])
    if origin in (tuple, deque):
        return converted(Description("list", [inner(arguments[0])]), (origin, list), _items, origin)
    if origin in (set, frozenset):
        items = Description("set", [inner(arguments[0], is_key=True)])
        return converted(items, (set, frozenset), tuple, origin, Loaded(origin, is_mutable=origin is set))
    return None


def _ordered(entries: Description) -> Description:
    return converted(entries, dict, dict, OrderedDict, Loaded(OrderedDict, is_mutable=True))


def _defaultdict(entries: Description, value: Any) -> Description | None:
    """The class of the values is the `default_factory` of a copy."""
    factory = get_origin(value) or value
    if factory not in _forms.FACTORIES.values():
        return None

    def form(found: defaultdict[Any, Any]) -> str | None:
        return None if found.default_factory is factory else _forms.form_of(found, defaultdict)

    return converted(entries, dict, dict, partial(defaultdict, factory), Loaded(defaultdict, True, form))


def _items(sequence: Sequence[object]) -> tuple[object, ...]:
    if getattr(sequence, "maxlen", None) is not None:
        raise ValueError("the `maxlen` of a deque would be lost. Use a deque without one, and trim it yourself")
    return tuple(sequence)


def _union(hint: Any, where: str, inner: Callable[[Any], Description]) -> Description:
    members = _unions.without_covered_literals([member for member in get_args(hint) if member is not NoneType])
    parts, classes = [*map(inner, members)], [get_origin(member) or member for member in members]
    if len(members) == 1:
        some = parts[0]
    elif all(map(dataclasses.is_dataclass, classes)) and len({cls.__name__ for cls in classes}) == len(members):
        some = Description("union", parts, [Label(cls.__name__) for cls in classes])
    else:
        some = _unions.untagged(members, parts, where)
        if all(part.json is not None for part in parts):
            some = with_pydantic_json(reduce(lambda one, other: one | other, members), some, where)
    return Description("option", [some]) if NoneType in get_args(hint) else some


def _class(hint: Any, where: str, outer: tuple[Any, ...]) -> Description | None:
    cls, inner = get_origin(hint) or hint, partial(describe, outer=(*outer, hint))
    if isinstance(cls, enum.EnumType):
        members: list[enum.Enum] = list(cls)
        if issubclass(cls, enum.Flag):
            return _unions.flags(cls)
        has_values = outer and _models.is_model(outer[-1]) and outer[-1].model_config.get("use_enum_values")
        objects = [member.value for member in members] if has_values else members
        return Description("choice", labels=[*map(_unions.label_of, members)], objects=objects)
    if _models.is_model(cls):
        return _enclosing(cls, cls.__name__, outer, partial(_model, cls))
    # `typing.is_typeddict` does not recognize the class of `typing_extensions`, which pydantic needs on Python 3.11.
    if hasattr(cls, "__optional_keys__"):
        return _records.typed_dict(hint, inner)
    if hasattr(cls, "_field_defaults") and annotations(cls):
        return _records.named_tuple(hint, inner)
    if hasattr(cls, "__dataclass_fields__"):
        described = _records.dataclass(hint, inner)
        return with_pydantic_json(hint, described, where) if "__pydantic_validator__" in vars(cls) else described
    return _library_types.describe(cls, get_args(hint))
