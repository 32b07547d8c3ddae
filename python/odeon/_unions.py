"""Describes unions and literals."""

import enum
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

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


def _class_of(hint: Any, member: Description) -> type:
    if member.kind == "choice":
        return type(member.objects[0])
    return (
        member.loaded.cls if member.loaded else _CLASSES.get(member.kind, hint if member.kind == "library" else object)
    )


def untagged(hints: Sequence[Any], members: Sequence[Description]) -> Description | None:
    """Returns `None` if a value's class would not identify its variant, as in `list[int] | list[str]`."""
    variants = [(_class_of(hint, member), member) for hint, member in zip(hints, members, strict=True)]
    # JSON selects the first variant that accepts it. A whole number has to stay an `int`, and a string a `str`.
    # The runtime accepts any string for a library's type, so that comes last.
    variants.sort(key=lambda variant: (variant[0] not in (int, str), variant[1].kind == "library"))
    classes = {cls: index for index, (cls, _) in enumerate(variants)}
    if len({cls.__name__ for cls in classes} - {"object"}) < len(variants):
        return None

    def choose(value: object) -> int:
        for cls in (*type(value).__mro__, {int: float, tuple: list}.get(type(value))):
            if cls in classes:
                return classes[cls]
        raise TypeError(f"expected {' | '.join(cls.__name__ for cls in classes)}, but got {type(value).__name__}")

    return Description("untagged", [part for _, part in variants], [Label(cls.__name__) for cls in classes], [choose])
