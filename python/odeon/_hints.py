"""Turns type hints into descriptions, and refuses the hints that have no schema."""

import dataclasses
import enum
import inspect
import re
import sys
import typing
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from types import NoneType, SimpleNamespace, UnionType
from typing import Annotated, Any, Literal, TypeAlias, get_args, get_origin

from . import _attributes, _native
from ._description import GENERIC, JSON, SIMPLE, Description, Label, Loaded, converted
from ._methods import Method, assigned_attributes


class _As:
    """Marks a hint that has a fixed description."""

    def __init__(self, description: Description | str) -> None:
        self.description = Description(description) if isinstance(description, str) else description


u8: TypeAlias = Annotated[int, _As("u8")]
u16: TypeAlias = Annotated[int, _As("u16")]
u32: TypeAlias = Annotated[int, _As("u32")]
u64: TypeAlias = Annotated[int, _As("u64")]
u128: TypeAlias = Annotated[int, _As("u128")]
i8: TypeAlias = Annotated[int, _As("i8")]
i16: TypeAlias = Annotated[int, _As("i16")]
i32: TypeAlias = Annotated[int, _As("i32")]
i128: TypeAlias = Annotated[int, _As("i128")]
f32: TypeAlias = Annotated[float, _As("f32")]
Json: TypeAlias = Annotated[Any, _As(JSON)]
"""Free-form data: anything that `json.dumps` accepts."""


class Was:
    """Gives the former names of a field, oldest first: `balance: Annotated[int, odeon.Was("cents")]`."""

    def __init__(self, *names: str) -> None:
        self.names = names


def resolve(annotation: object, owner: type | Callable[..., Any], where: str) -> Any:
    """Evaluates an annotation, which may be a string or contain strings, in the module of its owner."""
    module = vars(sys.modules[owner.__module__]) if owner.__module__ in sys.modules else {}
    local = {}
    if isinstance(owner, type):
        local = {owner.__name__: owner} | {name: item for name, item in vars(owner).items() if isinstance(item, type)}
    holder = type("Holder", (), {"__annotations__": {"hint": annotation}})
    try:
        return typing.get_type_hints(holder, module, local, include_extras=True)["hint"]
    except (NameError, AttributeError, SyntaxError, TypeError) as error:
        raise TypeError(
            f"{where}: the type hint {annotation!r} cannot be evaluated: {error}. "
            "Define or import its types at the top level of the module, and not under `TYPE_CHECKING`"
        ) from None


def hint_of(method: Method, parameter: inspect.Parameter) -> Any:
    where = f"{method.__qualname__}({parameter.name})"
    if parameter.annotation is parameter.empty:
        raise TypeError(f"{where}: the parameter needs a type hint")
    return resolve(parameter.annotation, method, where)


def annotations(cls: type) -> dict[str, tuple[object, type]]:
    """Returns the annotated attributes of a class and its bases, each with the class that declares it."""
    bases = reversed(cls.__mro__)
    return {name: (hint, base) for base in bases for name, hint in inspect.get_annotations(base).items()}


def instance_attributes(cls: type) -> list[str]:
    return [name for name, (hint, _) in annotations(cls).items() if not re.match(r"(\w+\.)?ClassVar\b", str(hint))]


def unhinted_attributes(cls: type) -> set[str]:
    """Returns the class attributes that look like state but lack a type hint, such as `count = 0`."""
    members = ((name, value) for base in cls.__mro__ for name, value in vars(base).items() if name[0].islower())
    values = {name for name, value in members if not callable(value) and not hasattr(value, "__get__")}
    return values - {*annotations(cls)}


def codec(hint: Any, where: str) -> _native.Codec:
    return _native.Codec(where, describe(hint, where))


def describe(hint: Any, where: str, outer: tuple[type, ...] = (), is_key: bool = False) -> Description:
    """`where` names the class and field for errors, and `outer` has the classes that contain this hint.

    A key or the item of a set needs a hash, so its lists are loaded as tuples, and its sets as frozen sets.
    """
    hint = NoneType if hint is None else hint
    origin, arguments = get_origin(hint) or hint, get_args(hint)
    inner = partial(describe, where=where, outer=outer, is_key=is_key)
    if is_key and arguments and origin in (set, list, deque):
        origin, arguments = (frozenset, arguments) if origin is set else (tuple, (arguments[0], ...))
    if origin is Annotated:
        fixed = [mark.description for mark in arguments[1:] if isinstance(mark, _As)]
        return fixed[0] if fixed else inner(arguments[0])
    if isinstance(hint, typing.NewType):
        return inner(hint.__supertype__)
    if hint in outer:
        raise _unsupported(hint, where, "It contains itself. Use `odeon.Json`, or a list of nodes with indexes")
    if type(hint).__name__ == "TypeAliasType":
        return describe(hint.__value__, where, (*outer, hint), is_key)
    if isinstance(origin, type) and origin in SIMPLE:
        return SIMPLE[origin]
    if isinstance(origin, type) and origin in GENERIC:
        return GENERIC[origin]([*map(inner, arguments)], where)
    if origin in (typing.Union, UnionType):
        return _union(hint, where, inner)
    if origin is Literal and all(type(choice) is str for choice in arguments):
        return Description("choice", labels=[Label(choice) for choice in arguments], objects=arguments)
    found = _container(origin, arguments, inner) if arguments else _class(hint, where, (*outer, hint))
    if found is not None:
        return found
    if origin in (list, set, frozenset, deque, tuple, dict, Counter):
        raise _unsupported(hint, where, "Give the types of its items, as in `dict[str, int]`, or use `odeon.Json`")
    raise _unsupported(hint, where, "Use a dataclass, a `list` or a `dict`, or `odeon.Json` for free-form data")


def _unsupported(hint: Any, where: str, advice: str) -> TypeError:
    name = hint.__name__ if isinstance(hint, type) else hint
    return TypeError(f"{where}: the type `{name}` cannot be sent or saved. {advice}")


def _container(origin: Any, arguments: tuple[Any, ...], inner: Callable[..., Description]) -> Description | None:
    if origin is tuple and arguments[-1] is not Ellipsis:
        return Description("tuple", [inner(item) for item in arguments])
    if origin is dict and len(arguments) == 2:
        return Description("map", [inner(arguments[0], is_key=True), inner(arguments[1])])
    if origin is Counter:
        counts = Description("map", [inner(arguments[0], is_key=True), inner(int)])
        return converted(counts, dict, dict, Counter, Loaded(Counter, is_mutable=True))
    if origin is list:
        return Description("list", [inner(arguments[0])])
    if origin in (tuple, deque):
        return converted(Description("list", [inner(arguments[0])]), (origin, list), _items, origin)
    if origin in (set, frozenset):
        items = Description("set", [inner(arguments[0], is_key=True)])
        return converted(items, (set, frozenset), tuple, origin, Loaded(origin, is_mutable=origin is set))
    return None


def _items(sequence: Sequence[object]) -> tuple[object, ...]:
    if getattr(sequence, "maxlen", None) is not None:
        raise ValueError("the `maxlen` of a deque would be lost. Use a deque without one, and trim it yourself")
    return tuple(sequence)


def _union(hint: Any, where: str, inner: Callable[[Any], Description]) -> Description:
    members = [member for member in get_args(hint) if member is not NoneType]
    if len(members) == 1:
        some = inner(members[0])
    elif all(map(dataclasses.is_dataclass, members)) and len({member.__name__ for member in members}) == len(members):
        some = Description("union", [inner(member) for member in members], [Label(one.__name__) for one in members])
    else:
        raise _unsupported(hint, where, "Use a union of dataclasses with different names, or `odeon.Json`")
    return Description("option", [some]) if NoneType in get_args(hint) else some


def _class(cls: Any, where: str, outer: tuple[type, ...]) -> Description | None:
    plain = [SimpleNamespace, SimpleNamespace]
    if isinstance(cls, enum.EnumType):
        if enum.Flag in cls.__mro__:
            raise _unsupported(cls, where, "Use a `set` of an `Enum` instead of a `Flag`")
        members: list[enum.Enum] = list(cls)
        return Description("choice", labels=[Label(member.name) for member in members], objects=members)
    if typing.is_typeddict(cls):
        if cls.__optional_keys__:
            raise _unsupported(cls, where, "All of its keys must be required. Use `T | None` for an optional value")
        keys = annotations(cls)
        return converted(record(cls, list(keys), {}, plain, outer), dict, partial(_from_dict, keys), vars)
    if hasattr(cls, "_field_defaults") and annotations(cls):
        named = record(cls, cls._fields, cls._field_defaults, plain, outer)
        return converted(
            named,
            cls,
            lambda value: SimpleNamespace(**value._asdict()),
            lambda read: cls(**vars(read)),
            _attributes.of_named_tuple(cls),
        )
    if not hasattr(cls, "__dataclass_fields__"):
        return None
    _refuse_undeclared_attributes(cls)
    fields = dataclasses.fields(cls)
    defaults = {field.name: value for field in fields if (value := default_of(field)) is not dataclasses.MISSING}
    setter = [] if cls.__setattr__ is object.__setattr__ else [object.__setattr__]
    described = record(
        cls, [field.name for field in fields], defaults, [cls, partial(object.__new__, cls), *setter], outer
    )
    return dataclasses.replace(described, loaded=_attributes.of_dataclass(cls, instance_attributes(cls)))


def _refuse_undeclared_attributes(cls: type) -> None:
    """Refuses a dataclass whose copies would lack an attribute. A cache with a default in the class body is allowed."""
    fields = {field.name for field in dataclasses.fields(cls)}
    for name in sorted({*assigned_attributes(cls), *unhinted_attributes(cls)} - fields):
        if not (name.startswith("_") and hasattr(cls, name)):
            raise TypeError(
                f"{cls.__name__}.{name} would not be sent or saved. Declare its type in the class body, as in "
                f"`{name}: int = 0`. Use `functools.cached_property` for a derived value, and `ClassVar` for a constant"
            )


def _from_dict(keys: Mapping[str, object], value: dict[str, object]) -> SimpleNamespace:
    if value.keys() != keys.keys():
        raise TypeError(f"expected the keys {list(keys)}, but got {list(value)}")
    return SimpleNamespace(**value)


def default_of(field: "dataclasses.Field[Any]") -> object:
    return field.default if field.default_factory is dataclasses.MISSING else field.default_factory()


def _is_default_computed(cls: type, name: str) -> bool:
    """Returns whether a default comes from a factory that may return another value in each run, as `uuid4` does."""
    field = getattr(cls, "__dataclass_fields__", {}).get(name) or getattr(cls, name, None)
    if not isinstance(field, dataclasses.Field) or field.default_factory in (dataclasses.MISSING, list, dict, set):
        return False
    code = getattr(field.default_factory, "__code__", None)
    return code is None or bool(code.co_names or code.co_freevars)


def record(
    cls: type,
    names: Sequence[str],
    defaults: Mapping[str, object],
    objects: Sequence[object],
    outer: tuple[type, ...] = (),
) -> Description:
    """Describes some annotated attributes of a class as a struct."""
    declared, taken, parts, labels = annotations(cls), set(names), [], []
    for name in names:
        where = f"{cls.__name__}.{name}"
        hint = resolve(*declared[name], where)
        parts.append(describe(hint, where, outer))
        was = [former for mark in getattr(hint, "__metadata__", ()) if isinstance(mark, Was) for former in mark.names]
        if reused := taken.intersection(was):
            raise TypeError(f"{where}: its former name {min(reused)!r} also belongs to another field")
        taken.update(was)
        default = (
            _native.Codec(f"the default of {where}", parts[-1]).encode(defaults[name]) if name in defaults else None
        )
        labels.append(Label(name, was, default, _is_default_computed(cls, name)))
    return Description("record", parts, labels, objects)
