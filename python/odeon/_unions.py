"""Describes unions, literals and flags."""

import enum
import operator
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property, reduce
from types import UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from . import _native
from ._description import SIMPLE, Description, Label, converted, restricted

_CLASSES: dict[str, type] = {"bool": bool, "string": str, "bytes": bytes, "list": list, "tuple": tuple, "map": dict}
_CLASSES |= {f"{sign}{bits}": int for sign in "iu" for bits in (8, 16, 32, 64, 128)} | {"f32": float, "f64": float}


def label_of(choice: str | enum.Enum) -> Label:
    if not isinstance(choice, enum.Enum):
        return Label(choice)
    return Label(choice.name, alias=choice.value if isinstance(choice.value, str) else None)


def literal(choices: tuple[Any, ...]) -> Description | None:
    kinds = {*map(type, choices)}
    if kinds == {str} or (len(kinds) == 1 and isinstance(choices[0], enum.Enum)):
        return Description("choice", labels=[*map(label_of, choices)], objects=choices)
    if kinds not in ({int}, {bool}):
        return None

    def check(value: object, *_: object) -> object:
        if value not in choices:
            raise ValueError(f"{value!r} is not one of {', '.join(map(repr, choices))}")
        return value

    stored = restricted(SIMPLE[cls := kinds.pop()], "value", [str(choice).lower() for choice in sorted(choices)])
    return replace(converted(stored, cls, check, cls), validate=check)


def flags(cls: type[enum.Flag]) -> Description:
    """Describes a `Flag` as a list of its members' names, so that their numbers may change."""

    def combine(members: list[enum.Flag]) -> enum.Flag:
        return reduce(operator.or_, members, cls(0))

    def split(value: enum.Flag) -> list[enum.Flag]:
        members = [member for member in cls if member in value]
        if combine(members) != value:
            raise ValueError(f"{value!r} has a bit without a member of its own. Declare one")
        return members

    member = Description("choice", labels=[*map(label_of, cls)], objects=[*cls])
    return converted(Description("list", [member]), cls, split, combine)


def without_covered_literals(members: list[Any]) -> list[Any]:
    """Removes each `Literal` whose values belong to another member of the union, as in `Literal["a"] | str`."""

    def is_covered(member: Any) -> bool:
        return get_origin(member) is Literal and all(type(value) in members for value in get_args(member))

    return [member for member in members if not is_covered(member)]


def _class_of(hint: Any, member: Description) -> type:
    if member.kind == "choice":
        return type(member.objects[0])
    return (
        member.loaded.cls if member.loaded else _CLASSES.get(member.kind, hint if member.kind == "library" else object)
    )


def untagged(hints: Sequence[Any], members: Sequence[Description], where: str) -> Description:
    """Describes a union in which a value's class selects its variant, or else the first variant that accepts it."""
    variants = [_Variant(hint, member, where) for hint, member in zip(hints, members, strict=True)]
    # JSON selects the first variant that accepts it. A whole number has to stay an `int`, and a string a `str`.
    # The runtime accepts any string for a library's type, so that comes last.
    variants.sort(key=lambda one: (one.cls not in (int, str), one.of.kind in ("library", "json")))
    by_class: dict[type | None, list[int]] = {}
    for index, variant in enumerate(variants):
        by_class.setdefault(variant.cls, []).append(index)
    of_any_class = by_class.pop(object, [])
    labels = _labels(variants)

    def choose(value: object) -> int:
        classes = (*type(value).__mro__, {int: float, tuple: list}.get(type(value)))
        candidates = next((by_class[cls] for cls in classes if cls in by_class), []) + of_any_class
        if len(candidates) == 1:
            return candidates[0]
        refusals = []
        for index in candidates:
            if (refusal := variants[index].refusal(value)) is None:
                return index
            refusals.append(f"{labels[index].name}: {refusal}")
        causes = f" ({'; '.join(refusals)})" if refusals else ""
        raise TypeError(f"expected {' | '.join(one.name for one in labels)}, but got {type(value).__name__}{causes}")

    return Description("untagged", [variant.of for variant in variants], labels, [choose])


class _Variant:
    def __init__(self, hint: Any, of: Description, where: str) -> None:
        self.of, self._where = of, where
        self.cls = _class_of(hint, of)
        self.declared_name = _name_of(hint)

    @cached_property
    def _codec(self) -> _native.Codec:
        return _native.Codec(self._where, self.of)

    def refusal(self, value: object) -> str | None:
        try:
            self._codec.encode(value)
        except (TypeError, ValueError) as error:
            return str(error).removeprefix(self._where).lstrip(".: ")
        return None


def _name_of(hint: Any) -> str:
    """Returns a name such as `list[Order]`, which does not depend on modules, marks or the order of a union."""
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Annotated:
        return _name_of(arguments[0])
    if origin in (Union, UnionType):
        return "|".join(sorted(map(_name_of, arguments)))
    name = str(getattr(origin or hint, "__name__", hint))
    return f"{name}[{','.join(map(_name_of, arguments))}]" if arguments else name


def _labels(variants: Sequence[_Variant]) -> list[Label]:
    """A variant is stored under the name of its class, or of its hint if several have that class."""
    classes = Counter(variant.cls.__name__ for variant in variants)
    seen, labels = Counter[str](), []
    for variant in variants:
        name = variant.cls.__name__
        if classes[name] > 1:
            name = variant.declared_name
        seen[name] += 1
        labels.append(Label(name if seen[name] == 1 else f"{name}_{seen[name]}"))
    return labels
