"""pydantic, numpy and the hints of the standard library that have no direct equivalent in Rust."""

import array
import asyncio
import enum
import math
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, time
from ipaddress import IPv4Address
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NotRequired, TypedDict, TypeVar
from zoneinfo import ZoneInfo

import numpy
import pydantic
import pytest
from numpy.typing import NDArray
from pydantic import BaseModel, Field

import odeon
from hosts import ENVIRONMENT
from odeon import _hints
from odeon.testing import TestSystem
from store import Line

T = TypeVar("T")
BERLIN = ZoneInfo("Europe/Berlin")


class Patch(TypedDict):
    name: NotRequired[str]
    note: "NotRequired[str | None]"


@dataclass
class Page(Generic[T]):
    items: list[T]


@dataclass
class Pairs(Page[tuple[T, int]]):
    first: T | None


class Size(enum.Enum):
    Small = "s"


class Right(enum.IntFlag):
    Read = 1
    Write = 2


class Cat(BaseModel):
    name: str


class Dog(Cat):
    tricks: int


class Box(BaseModel, Generic[T]):
    item: T


class Profile(BaseModel, extra="allow", use_enum_values=True, frozen=True):
    size: Size
    home: pydantic.HttpUrl = Field(alias="homePage")
    seen: datetime
    secret: pydantic.SecretStr
    more: pydantic.JsonValue = None
    _visits: list[int] = []


@pydantic.dataclasses.dataclass
class Age:
    years: int = Field(1, ge=0)


VALUES = [
    (dict[str, Any], {"a": [1, None], "b": 1.0}),
    (dict, {"a": 1}),
    (Sequence[int], [1]),
    (Mapping[str, int], {"a": 1}),
    (list[Patch], [{}, {"name": "a"}, {"note": None}]),
    (list[float | int | str | bool | None], [1, 1.0, 2**62 + 1, "1", True, None, math.inf]),
    (Literal["auto"] | list[int], "auto"),
    (Literal[1, 2], 2),
    (list[Literal["auto"] | str | None], ["auto", "other", None]),
    (Iterable[int], [1]),
    (list[Right], [Right(0), Right.Read, Right.Read | Right.Write]),
    (Page[Page[int]], Page([Page([1])])),
    (Pairs[str], Pairs([("a", 1)], "a")),
    (odeon.ZonedDateTime, datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=BERLIN)),
    (odeon.ZonedDateTime, datetime(1900, 1, 1)),
    (tuple[time, ZoneInfo, Path, IPv4Address], (time(9), BERLIN, Path("a"), IPv4Address("192.0.2.1"))),
    (NDArray[numpy.float32], numpy.array([[1, math.nan], [3, 4]], numpy.float32).T),
    (list[numpy.ndarray], [numpy.zeros((0, 3)), numpy.array(1), numpy.array(["ab"])]),
    (Line, Line(item="tea")),
    (list[Cat | Dog], [Cat(name="a"), Dog(name="b", tricks=1)]),
    (Box[int], Box[int](item=1)),
    (pydantic.RootModel[list[int]], pydantic.RootModel[list[int]]([1])),
    (
        Profile,
        Profile(size="s", homePage="https://example.com", seen=datetime(2020, 1, 1, tzinfo=BERLIN), secret="a", x=1),
    ),
    (Age, Age(3)),
]


@pytest.mark.parametrize(("hint", "value"), VALUES)
async def test_a_value_is_unchanged_as_a_message_a_state_and_a_reply(hint, value):
    class Swap(odeon.Message[list[hint]]):
        items: list[hint]

    class Keeper(odeon.Actor, name="keeper", durable="always"):
        items: list[hint] = []

        def swap(self, swap: Swap):
            before, self.items = self.items, swap.items
            return before

    async with TestSystem(strict=True) as system:
        await (keeper := system.named(Keeper, 1)).ask(Swap([value]))
        await system.crash(keeper)
        [loaded] = await keeper.ask(Swap([]))
    assert repr(loaded) == repr(value)
    if isinstance(value, BaseModel):
        assert (loaded, loaded.model_fields_set) == (value, value.model_fields_set)


@pytest.mark.parametrize(
    ("hint", "value", "stored"),
    [
        (float | int, 1, b"\0\2"),
        (Patch, {"note": None}, b"\0\1\0"),
        (Cat, Cat(name="a"), b"\1a\0"),
        (odeon.ZonedDateTime, datetime(2020, 1, 1, tzinfo=BERLIN), b"\x282020-01-01T00:00:00+01:00[Europe/Berlin]"),
        (numpy.ndarray, numpy.array([7], "<u2"), b"\3<u2\1\1\2\7\0"),
    ],
)
def test_the_stored_bytes_do_not_change(hint, value, stored):
    assert _hints.codec(hint, "test").encode(value) == stored


@pytest.mark.parametrize(
    ("hint", "json"),
    [
        (list[float | int | str], '[1,1.0,"1"]'),
        (list[Cat | Dog], '[{"name":"a"},{"name":"b","tricks":1}]'),
        (list[Patch], '[{},{"name":"a"},{"note":null}]'),
    ],
)
def test_json_has_no_tags_and_omits_absent_keys(hint, json):
    assert odeon.to_json(odeon.from_json(hint, json), hint).decode() == json


@dataclass
class Span:
    low: int
    high: int

    def __post_init__(self):
        if self.low > self.high:
            raise ValueError("it is empty")


@pytest.mark.parametrize(
    ("hint", "json", "text"),
    [
        (dict[str, list[Span | None]], '{"a": [null, {"low": 2, "high": 1}]}', r"\['a'\]\[1\]: it is empty"),
        (Page[Line | int], '{"items": [{"item": "a", "quantity": 0}]}', r"`items`.*Line\.quantity: Input should be"),
        (Age, '{"years": -1}', r"Age\.years: Input should be"),
        (Literal[1, 2], "3", "3 is not one of"),
        (odeon.ZonedDateTime, '"2020-01-01T00:00[Mars]"', "'Mars' is unknown"),
    ],
)
def test_invalid_json_is_refused_with_its_path(hint, json, text):
    with pytest.raises(odeon.Decode, match=text):
        odeon.from_json(hint, json)


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Cat, Dog(name="a", tricks=1)),
        (int | str, 1.5),
        (Iterable[int], iter([1])),
        (NDArray[numpy.float32], numpy.zeros(1)),
        (numpy.ndarray, numpy.array([{}])),
        (numpy.ndarray, numpy.ma.array([1], mask=[1])),
    ],
)
def test_a_value_that_would_change_is_refused(hint, value):
    with pytest.raises(TypeError, match=r"expected|cannot be sent"):
        odeon.to_json(value, hint)


def test_an_array_of_long_long_is_one_of_int64():
    codec = _hints.codec(NDArray[numpy.int64], "test")
    assert codec.encode(numpy.asarray(array.array("q", [1, 2]))) == codec.encode(numpy.array([1, 2], numpy.int64))


def test_a_flag_with_a_bit_that_has_no_name_is_refused():
    assert odeon.to_json(Right(3)) == b'["Read","Write"]'
    with pytest.raises(ValueError, match="a bit without a member"):
        odeon.to_json(Right(5))


@pytest.mark.parametrize(("key", "text"), [(-7, "-7"), (1e-9, "1e-09"), (True, "true"), (None, "null")])
def test_keys_that_become_equal_in_free_form_json_are_refused(key, text):
    odeon.to_json({"apart": [{key: "a"}, {text: "b"}]}, dict[str, Any])
    with pytest.raises(ValueError, match=f"both become {text!r}"):
        odeon.to_json({"together": {key: "a", text: "b"}}, dict[str, Any])


class Change(odeon.Message[str]):
    fails: bool = False


class First(BaseModel):
    cents: int = 0
    note: str | None = None


class Second(BaseModel):
    note: str | None = None
    balance: Annotated[int, odeon.Was("cents")] = 0
    tags: list[str] = []


class Third(BaseModel):
    note: str | None = None
    euros: float = 0


async def test_a_model_as_the_state_is_undone_renamed_and_upgraded(tmp_path):
    class V1(odeon.Actor, name="account", durable="always", state="data", transactional=True):
        data: First = First()

        def started(self):
            self.ctx.spawn(asyncio.Event().wait())

        def change(self, change: Change):
            self.data.cents += 50
            self.data.note = f"{self.data.note}."
            assert not change.fails
            return repr(self.data)

    class V2(V1, name="account"):
        data: Second = Second()

        def change(self, _: Change):
            self.data.balance += 50
            return str(self.data.model_dump(exclude_unset=True))

    class V3(V1, name="account", purge="tags"):
        data: Third = Third()

        @odeon.upgrades
        def from_second(self, old: Second):
            self.data.euros = old.balance / 100

        def change(self, _: Change):
            return repr(self.data)

    async with odeon.local(states=tmp_path) as system:
        with pytest.raises(odeon.Handler):
            await system.named(V1, 1).ask(Change(fails=True))
        assert await system.named(V1, 1).ask(Change()) == "First(cents=50, note='None.')"
    for version, expected in [(V2, "{'note': 'None.', 'balance': 100}"), (V3, "Third(note='None.', euros=1.0)")]:
        async with odeon.local(states=tmp_path) as system:
            assert await system.named(version, 1).ask(Change()) == expected


class Card(BaseModel):
    kind: Literal["card"] = "card"
    first_name: str = Field(alias="firstName")
    size: Size = Size.Small
    pin: pydantic.SecretStr | None = None
    hash: str = Field("", exclude=True)


class Cash(BaseModel):
    kind: Literal["cash"] = "cash"


class Payment(BaseModel):
    by: Card | Cash = Field(discriminator="kind")


def test_json_takes_aliases_needs_a_discriminator_and_shows_no_secrets():
    json = '{"by": {"kind": "card", "firstName": "a", "size": "s", "pin": "1", "hash": "2"}}'
    assert (payment := odeon.from_json(Payment, json, strict=True)) == Payment.model_validate_json(json)
    assert odeon.to_json(payment.by) == b'{"kind":"card","first_name":"a","size":"s","pin":"**********"}'
    with pytest.raises(odeon.Decode, match=r"Payment\.by: Unable to extract tag"):
        odeon.from_json(Payment, '{"by": {}}')


async def test_a_new_field_gets_no_invented_value_and_takes_over_an_extra_one(tmp_path):
    async def loaded(initial, **fields):
        model = pydantic.create_model("Data", __config__={"extra": "allow"}, name=(str, ""), **fields)

        class Keeper(odeon.Actor, name="keeper", durable="always"):
            data: model = model(**initial)

            def change(self, _: Change):
                self.data.name = "a"
                return repr(self.data)

        async with odeon.local(states=tmp_path) as system:
            return await system.named(Keeper, 1).ask(Change())

    await loaded({"rank": 7})
    with pytest.raises(odeon.StartFailed, match="age"):
        await loaded({"age": 1}, age=(int, Field(gt=0)))
    assert await loaded({}, rank=(int, 0)) == "Data(name='a', rank=7)"


async def test_the_exceptions_of_libraries_can_be_declared(system):
    class Check(odeon.Message[None], raises=(ValueError, OSError)):
        file: str

    class Checker(odeon.Actor, name="checker", on_error="crash"):
        def check(self, check: Check):
            Cat(name=Path(check.file).read_text() if check.file else None)

    checker = await system.create(Checker)
    with pytest.raises(ValueError, match="valid string"):
        await checker.ask(Check(""))
    with pytest.raises(FileNotFoundError) as raised:
        await checker.ask(Check("missing"))
    assert (raised.value.errno, raised.value.filename) == (2, "missing")


def test_no_optional_package_is_imported():
    code = "import odeon, sys; odeon.to_json([], list); assert not {'pydantic', 'numpy', 'gevent'} & {*sys.modules}"
    subprocess.run([sys.executable, "-c", code], env=ENVIRONMENT, check=True)
