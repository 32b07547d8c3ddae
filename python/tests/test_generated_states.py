"""Generated state types and values: each one survives a crash unchanged, or its message fails.

`ODEON_SEED` and `ODEON_EXAMPLES` select other and more examples.
"""

import asyncio
import contextlib
import dataclasses
import enum
import os
from collections import Counter, OrderedDict, defaultdict, deque
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from functools import partial
from typing import Literal, NamedTuple, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

from hypothesis import HealthCheck, Phase, event, given, note, seed, settings
from hypothesis import strategies as st

import odeon
from odeon.testing import TestSystem
from scripted import Scripted, call

Level = enum.IntEnum("Level", ["Low", "High"])
Word = enum.StrEnum("Word", ["a", "b"])
WEST = timezone(timedelta(hours=-5))
ZONES = st.sampled_from([UTC, WEST, timezone(timedelta(hours=1), "CET"), ZoneInfo("Europe/Berlin")])
TEXT, INTEGERS = st.text("a1é\0😀", max_size=3), st.integers(-(2**63), 2**63 - 1)
TIMES = st.builds(
    lambda time, zone: time.replace(tzinfo=zone, fold=0),
    st.datetimes(datetime(1970, 1, 2), datetime(9999, 1, 1)),
    ZONES,
)
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | TEXT,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(TEXT, inner, max_size=2),
    max_leaves=4,
)

# Each hint has its proper values, and others that programs put there.
LEAVES = [
    (int, INTEGERS, [Level.Low, True, 2**63, 0.5]),
    (bool, st.booleans(), [1]),
    (odeon.u8, st.integers(0, 255), [256]),
    (float, st.floats(), [Decimal("0.1"), 1, 2**53 + 1]),
    (odeon.f32, st.floats(width=32), [0.1, 1e40]),
    (str, TEXT, [Word.a, "\ud800"]),
    (bytes, st.binary(max_size=3), [bytearray(b"a")]),
    (Decimal, st.decimals(allow_nan=False), [1]),
    (date, st.dates(), [datetime.min]),
    (datetime, TIMES, [datetime.max.replace(tzinfo=WEST), datetime(2020, 1, 1)]),
    (timedelta, st.timedeltas(timedelta(0)), [timedelta(-1)]),
    (UUID, st.uuids(), [""]),
    (Level, st.sampled_from(Level), [1]),
    (Literal["a", "b"], st.sampled_from("ab"), [Word.b]),
    (odeon.Json, JSON, [{1: "a", "1": "b"}, {"a": {1: (2,)}}, (1,), [Counter("a")], [[]] * 2, Level.Low, Word.a]),
]


class Values:
    """Draws the parts of one value, and remembers whether any of them was improper."""

    def __init__(self, draw):
        self.draw, self.is_proper = draw, True

    def strays(self):
        strays = self.draw(st.integers(0, 3)) == 3
        self.is_proper &= not strays
        return strays

    def any_of(self, *choices):
        return self.draw(st.sampled_from(choices))

    def pick(self, proper, *others):
        return self.draw(st.sampled_from(others)) if self.strays() else proper

    def several(self, make):
        items = [make(self) for _ in range(self.draw(st.sampled_from([1, 2, 0])))]
        return items * self.draw(st.sampled_from([1, 1, 2]))

    def keys(self, make):
        keys = []
        for key in self.several(make):
            frozen = {list: tuple, set: frozenset}.get(type(key), lambda key: key)(key)
            self.is_proper &= frozen is key
            with contextlib.suppress(TypeError):
                keys.extend({frozen})
        return keys


class Kind(NamedTuple):
    hint: object
    make: object


def leaf(hint, proper, others):
    return Kind(hint, lambda values: values.pick(values.draw(proper), *others))


def sequence(cls, item):
    hint = tuple[item.hint, ...] if cls is tuple else cls[item.hint]
    return Kind(hint, lambda values: values.pick(values.any_of(cls, list), tuple)(values.several(item.make)))


def set_of(cls, item):
    return Kind(cls[item.hint], lambda values: values.any_of(cls, set, frozenset)(values.keys(item.make)))


def mapping(key, item):
    def make(values):
        entries = dict(zip(values.keys(key.make), values.several(item.make), strict=False))
        return values.pick(
            values.any_of(dict, OrderedDict, Counter, partial(defaultdict, int)), partial(defaultdict, id)
        )(entries)

    return Kind(dict[key.hint, item.hint], make)


def record(style, one, two):
    hints = {"one": one.hint, "two": two.hint}
    if isinstance(style, dict):
        cls = dataclasses.make_dataclass("Record", hints.items(), **style)
    else:
        cls = style("Record", hints if style is TypedDict else hints.items())

    def make(values):
        value = cls(one=one.make(values), two=two.make(values))
        if hasattr(value, "__dict__") and values.strays():
            vars(value)["extra"] = 1
        return value

    return Kind(cls, make)


def union(item):
    cls, empty = dataclasses.make_dataclass("Some", [("item", item.hint)]), dataclasses.make_dataclass("Empty", [])
    return Kind(
        cls | empty | None, lambda values: values.draw(st.sampled_from([cls(item.make(values)), empty(), None]))
    )


def compound(kinds):
    styles = st.sampled_from([{}, {"frozen": True}, {"slots": True}, {"eq": False}, NamedTuple, TypedDict])
    return st.one_of(
        st.builds(sequence, st.sampled_from([list, tuple, deque]), kinds),
        st.builds(set_of, st.sampled_from([set, frozenset]), kinds),
        st.builds(mapping, kinds, kinds),
        st.builds(record, styles, kinds, kinds),
        st.builds(union, kinds),
    )


KINDS = st.recursive(st.sampled_from([leaf(*row) for row in LEAVES]), compound, max_leaves=5)


def picture(value, mutable):
    """Returns all that a program can tell about a value, and adds the ids of its mutable objects to a list."""
    if isinstance(value, datetime):
        return f"{value.isoformat()} {value.tzinfo}"
    if type(value) in (bool, int, float):
        return repr(int(value)) if value % 1 == 0 else repr(value)
    if dataclasses.is_dataclass(value):
        parts = sorted(vars(value).items()) if hasattr(value, "__dict__") else [value.one, value.two]
    elif isinstance(value, dict | list | tuple | deque | set | frozenset):
        parts = value.items() if isinstance(value, dict) else value
    else:
        return repr(value)
    if isinstance(value, defaultdict):
        parts = [*parts, value.default_factory]
    if type(value).__hash__ in (None, object.__hash__) and type(value).__name__ != "Empty":
        mutable.append(id(value))
    parts = [picture(part, mutable) for part in parts]
    return f"{type(value).__name__}({', '.join(sorted(parts) if isinstance(value, set | frozenset) else parts)})"


def observed(value):
    mutable = []
    return picture(value, mutable), len(set(mutable))


async def save_and_load(hint, value):
    """Returns the error of the save, and the value after a kill. The actor has to start again in any case."""
    body = {"__annotations__": {"item": list[hint]}, "item": []}
    cls, refusal, loaded = type("Shop", (Scripted,), body, name="shop", durable="always", transactional=True), None, []
    async with TestSystem() as system:
        actor = system.named(cls, 1)
        try:
            await actor.ask(call(lambda actor: actor.item.append(value) or setattr(actor, "_is_first", True)))
        except odeon.Error as error:
            refusal = str(error)
        await system.crash(actor)
        assert not await actor.ask(call(lambda actor: loaded.extend(actor.item) or hasattr(actor, "_is_first")))
    return refusal, loaded


@seed(int(os.environ.get("ODEON_SEED", 1)))
@settings(
    max_examples=int(os.environ.get("ODEON_EXAMPLES", 300)),
    deadline=None,
    database=None,
    phases=[Phase.generate],  # The examples are small, and shrinking one takes minutes.
    suppress_health_check=list(HealthCheck),
)
@given(KINDS, st.data())
def test_a_state_survives_or_its_message_fails(kind, data):
    values = Values(data.draw)
    value = kind.make(values)
    note(f"{kind.hint}: {value!r}")
    refusal, loaded = asyncio.run(save_and_load(kind.hint, value))
    event("refused" if refusal else "kept")
    if refusal:
        assert not values.is_proper and "Shop" in refusal and "item" in refusal and loaded == []
    else:
        assert observed(loaded) == observed([value])
