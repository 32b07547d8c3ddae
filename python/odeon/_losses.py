"""Reports the parts of a state that will not survive a restart."""

import dataclasses
import logging
from collections import deque
from collections.abc import Iterable
from typing import Any

from . import _models, _native
from ._actor import Actor
from ._description import Loss
from ._library_types import array_parts, is_array
from ._table import Table

_log = logging.getLogger("odeon")

TESTED: dict[object, list[str]] = {}
"""Each running `TestSystem`, with the warnings that it has not shown yet."""


class CopyContext:
    """Stands for `ctx` in a copy of a saved state, which does not run."""

    def __init__(self, system: object) -> None:
        self.system = system


def report(actor: Actor, losses: Iterable[Loss]) -> None:
    """Warns once for each type and field: in the log, in `odeon doctor`, and in a test."""
    if isinstance(actor.ctx, CopyContext):
        return
    context = actor.ctx._raw
    for field, text in losses:
        if _native.ActorType.warn_of_state(context, field, text):
            warning = f"{context.label()}: {field}: {text}"
            _log.warning("%s", warning)
            TESTED.get(actor.ctx.system, []).append(warning)


def is_equal(one: Any, other: Any) -> bool:
    """Compares like `==`, except that NaN equals itself and that dataclasses are compared by all their fields."""
    if type(one) is not type(other):
        return bool(one == other)
    if isinstance(one, Table):
        return bool(one._raw.root() == other._raw.root())
    if is_array(one):
        return array_parts(one) == array_parts(other)
    if _models.is_model(type(one)):
        return is_equal(_models.parts_of(one), _models.parts_of(other))
    if dataclasses.is_dataclass(one):
        return all(is_equal(getattr(one, field.name), getattr(other, field.name)) for field in dataclasses.fields(one))
    if isinstance(one, list | tuple | deque):
        return len(one) == len(other) and all(map(is_equal, one, other))
    if isinstance(one, dict):
        if one.keys() == other.keys():
            return all(is_equal(value, other[key]) for key, value in one.items())
        return is_equal(list(one.items()), list(other.items()))
    if isinstance(one, set | frozenset):
        unmatched = other - one
        return len(one) == len(other) and all(any(is_equal(item, copy) for copy in unmatched) for item in one - other)
    return repr(one) == repr(other) or bool(one == other)
