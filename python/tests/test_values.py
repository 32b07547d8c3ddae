"""Which type hints work, and what happens to values that do not match them."""

import enum
import re
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from functools import cached_property
from typing import Any, ClassVar, Literal, NamedTuple, NewType, TypedDict
from uuid import UUID

import pytest

import odeon
from odeon import _hints


class Colour(enum.Enum):
    Red = 1
    Green = 2


@dataclass(frozen=True, slots=True)
class Circle:
    radius: odeon.u8


@dataclass
class Dot:
    pass


@dataclass
class LabelledDot(Dot):
    label: str


class Point(NamedTuple):
    x: int
    y: int = 0


class Row(TypedDict):
    id: int


@dataclass
class Tree:
    children: list["Tree"]


# The bytes and the JSON are those of the equivalent Rust types.
GOLDEN = [
    (bool, True, "01", "true"),
    (int, -(2**63), "ffffffffffffffffff01", "-9223372036854775808"),
    (odeon.u8, 200, "c8", "200"),
    (odeon.i8, -1, "ff", "-1"),
    (odeon.u16, 200, "c801", "200"),
    (odeon.u128, 2**70, "8080808080808080808001", str(2**70)),
    (float, 0.1, "9a9999999999b93f", "0.1"),
    (odeon.f32, 1.5, "0000c03f", "1.5"),
    (str, "é\n", "03c3a90a", '"é\\n"'),
    (bytes, b"\0\xff", "0200ff", "[0,255]"),
    (int | None, None, "00", "null"),
    (int | None, 0, "0100", "0"),
    (list[int], [1, 2], "020204", "[1,2]"),
    (set[str], {"b", "a"}, "0201610162", '["a","b"]'),
    (deque[int], deque([1]), "0102", "[1]"),
    (tuple[int, ...], (1,), "0102", "[1]"),
    (tuple[int, str], (1, ""), "0200", '[1,""]'),
    (dict[int, bool], {1: False}, "010200", '{"1":false}'),
    (Counter[str], Counter("aa"), "01016104", '{"a":2}'),
    (dict[Colour, int], {Colour.Green: 0}, "010100", '{"Green":0}'),
    (Literal["a", "b"], "b", "01", '"b"'),
    (Dot | Circle, Dot(), "00", '"Dot"'),
    (Dot | Circle | None, Circle(3), "010103", '{"Circle":{"radius":3}}'),
    (Point, Point(1, 2), "0204", '{"x":1,"y":2}'),
    (Row, {"id": 1}, "02", '{"id":1}'),
    (NewType("Id", int), 1, "02", "1"),
    (timedelta, timedelta(seconds=1, microseconds=1), "01e807", '{"secs":1,"nanos":1000}'),
    (datetime, datetime(1970, 1, 1, 0, 1, tzinfo=UTC), "3c00", '{"secs_since_epoch":60,"nanos_since_epoch":0}'),
    (date, date(1900, 1, 2), "0a" + b"1900-01-02".hex(), '"1900-01-02"'),
    (Decimal, Decimal("1.10"), "04312e3130", '"1.10"'),
    (UUID, UUID(int=1), "10" + "00" * 15 + "01", f'"{UUID(int=1)}"'),
    (odeon.Json, [None], "06" + b"[null]".hex(), "[null]"),
]


@pytest.mark.parametrize(("hint", "value", "postcard", "json"), GOLDEN)
def test_a_value_has_the_bytes_and_the_json_of_rust(hint, value, postcard, json):
    assert _hints.codec(hint, "test").encode(value).hex() == postcard
    assert odeon.to_json(value, hint).decode() == json
    read = odeon.from_json(hint, json)
    assert (read, type(read)) == (value, type(value))


def order_with(hint):
    return type("Order", (odeon.Message,), {"__annotations__": {"item": hint}})


@pytest.mark.parametrize(
    ("hint", "value", "error", "text"),
    [
        (int, 2**63, ValueError, ": 9223372036854775808 is out of range for int"),
        (odeon.u64, -1, ValueError, ": -1 is out of range for odeon.u64"),
        (odeon.f32, 1e40, ValueError, ": 1e+40 is out of range"),
        (int, 1.5, TypeError, ": expected int, but got float"),
        (str, None, TypeError, ": expected str, but got None"),
        (str, "\ud800", ValueError, ": 'utf-8' codec"),
        (list[str], "ab", TypeError, ": expected list, but got str"),
        (dict[str, list[Circle]], {"a": [Circle(256)]}, ValueError, "['a'][0].radius: 256 is out of range"),
        (tuple[int, int], (1,), TypeError, ": expected 2 items"),
        (Dot, LabelledDot("a"), TypeError, ": expected Dot, but got LabelledDot"),
        (Row, {"id": 1, "more": 2}, TypeError, ": expected the keys"),
        (Literal["a"], "b", ValueError, ": 'b' is not one of 'a'"),
        (deque[int], deque(maxlen=3), ValueError, ": the `maxlen`"),
        (datetime, datetime(2020, 1, 1), ValueError, ": 2020-01-01 00:00:00 has no time zone"),
        (date, datetime(2020, 1, 1), TypeError, ": expected date"),
        (timedelta, timedelta(seconds=-1), ValueError, ": the duration"),
        (odeon.Json, {1}, TypeError, ": Object of type set"),
    ],
)
def test_a_wrong_value_is_refused_with_its_path(hint, value, error, text):
    with pytest.raises(error, match=re.escape("Order.item" + text)):
        odeon.to_json(order_with(hint)(value))


@pytest.mark.parametrize(
    "hint",
    [
        object,
        set,
        set[Any],
        list[int] | list[object],
        Literal[1, "a"],
        re.Pattern,
        defaultdict[str, UUID],
        "Missing",
    ],
)
def test_an_unsupported_hint_is_refused_with_its_field(hint):
    with pytest.raises(TypeError, match=r"^Order\.item: the type "):
        odeon.to_json(order_with(hint)(None))


def test_a_recursive_dataclass_is_refused():
    with pytest.raises(TypeError, match=r"Tree\.children: .* contains itself"):
        odeon.to_json(Tree([]))


@pytest.mark.parametrize(
    "body",
    [
        "def __post_init__(self): self.seen = set()",
        "def __post_init__(self): self._seen = set()",
        "seen = 0\n def add(self): self.seen += 1",
        "seen = []",
    ],
)
def test_a_dataclass_with_an_undeclared_attribute_is_refused(body):
    scope = dict(globals())
    exec(f"@dataclass\nclass Tally:\n {body}", scope)
    with pytest.raises(TypeError, match=r"^Tally\._?seen would not be sent or saved"):
        odeon.to_json(order_with(scope["Tally"] | None)(None))


def test_a_dataclass_may_have_derived_fields_constants_and_caches():
    @dataclass
    class Square:
        side: int
        area: int = field(init=False)
        corners: ClassVar[int] = 4
        _label = None

        def __post_init__(self):
            self.area = self.side**2

        @cached_property
        def perimeter(self):
            return self.corners * self.side

        def label(self):
            self._label = self._label or f"{self.area} {self.perimeter}"
            return self._label

    assert odeon.from_json(Square, odeon.to_json(Square(3))).label() == "9 12"


def test_json_may_omit_defaults_but_no_other_field():
    class Search(odeon.Message):
        text: str
        tags: list[str] = field(default_factory=lambda: ["all"])

    assert odeon.from_json(Search, '{"text": "a"}') == Search("a", ["all"])
    assert odeon.from_json(Search, '{"text": "a", "more": 1}', strict=False) == Search("a", ["all"])
    with pytest.raises(odeon.Decode, match="`more` is unknown and `tags` is omitted"):
        odeon.from_json(Search, '{"text": "a", "more": 1}')
    for json, why in [("{}", "missing field `text`"), ('{"text": 1}', "field `text`"), ('{"text":"","x":1}', "`x`")]:
        with pytest.raises(odeon.Decode, match=why):
            odeon.from_json(Search, json, strict=True)


@pytest.mark.parametrize(
    ("hint", "json"),
    [
        (date, '"2023-02-29"'),
        (Decimal, '"1,50"'),
        (timedelta, '{"secs": 86400000000000, "nanos": 0}'),
        (datetime, '{"secs_since_epoch": 253402387200, "nanos_since_epoch": 0}'),
    ],
)
def test_json_that_python_cannot_represent_is_refused_as_not_run(hint, json):
    with pytest.raises(odeon.Decode, match="expected a") as refused:
        odeon.from_json(hint, json)
    assert not refused.value.may_have_run


def test_a_decimal_in_json_may_have_the_digits_of_any_script():
    assert odeon.from_json(Decimal, r'"\u0664.5"') == Decimal("4.5")
