"""Whatever is saved loads again and is equal, or its message fails with the class and the field."""

import enum
import functools
import threading
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from http import HTTPStatus
from typing import Annotated, Any, NamedTuple, TypedDict
from zoneinfo import ZoneInfo

import numpy
import pytest

import odeon
from scripted import NOTES, Note, Scripted, awaiting, call


@dataclass
class Order:
    paid: int = 0
    lines: list[str] = field(default_factory=list)

    @functools.cached_property
    def total(self):
        return self.paid


class Stamped:
    version: int = 0


@dataclass
class Mixed(Stamped):
    paid: int = 0
    derived: int = field(default=0, init=False)


class Undecorated(Order):
    tags: list[str] = []


class Slotted:
    __slots__ = ("version",)


@dataclass(slots=True)
class Compact(Slotted):
    paid: int = 0


@dataclass(frozen=True)
class Key:
    parts: list[int] | None = None


@dataclass
class Failure(Exception):
    code: int


class Point(NamedTuple):
    x: int
    y: int


class Row(TypedDict):
    x: int
    y: int


class Level(enum.IntEnum):
    Low = 1


class Price(Decimal):
    def __str__(self):
        return f"${self:.2f}"


class Seasonal(tzinfo):
    def utcoffset(self, time):
        return timedelta(hours=time.month > 3)


LAST = datetime.max.replace(tzinfo=timezone(timedelta(hours=-5)))


def having(value, **attributes):
    for name, attribute in attributes.items():
        setattr(value, name, attribute)
    return value


def shop_with(hint, default=None, **options):
    body = {"__annotations__": {"item": hint}, "item": default}
    return type("Shop", (Scripted,), body, **{"name": "shop", "durable": "always", "transactional": True, **options})


def store(value, name="item"):
    return call(lambda actor: setattr(actor, name, value))


async def reloaded(system, actor, timeout=None):
    found = []
    await system.crash(actor)
    await actor.ask(call(lambda actor: found.append(actor.item)), timeout)
    return found[0]


class Cents(Order):
    paid = property(lambda self: vars(self)["paid"], lambda self, euros: vars(self).update(paid=euros * 100))


@dataclass(unsafe_hash=True)
class Tag:
    name: str


def with_equal_keys():
    tags = {Tag("a"), Tag("b")}
    for tag in tags:
        tag.name = "c"
    return tags


def reordered():
    entries = OrderedDict(a=1, b=2)
    entries.move_to_end("a")
    return entries


BERLIN = ZoneInfo("Europe/Berlin")


@pytest.mark.parametrize("state", [{}, {"state": "item"}])
@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (dict[str, int], Counter("aab")),
        (dict[str, int], reordered()),
        (OrderedDict[str, int], reordered()),
        (dict[str, list[int]], defaultdict(list, a=[1])),
        (defaultdict[str, list[int]], defaultdict(list, a=[1])),
        (defaultdict[str, float], defaultdict(int, a=1.5)),
        (list[dict[str, int]], [{}, defaultdict(int), Counter(), defaultdict(int), defaultdict(None)]),
        (list[int], (1, 2)),
        (deque[int], [1]),
        (bytes, bytearray(b"a")),
        (dict[int, int], {Level.Low: HTTPStatus.OK}),
        (set[set[int]], {frozenset({1})}),
        (set[Key], {Key((1,))}),
        (dict[list[int], int], {(1, 2): 3}),
        (dict[odeon.Json, int], {(1,): 1}),
        (dict[str, Any], {"a": {1: {2: "b"}}, "c": [(1, [2, (3,)]), Counter([4])]}),
        (datetime, datetime(2020, 6, 1, tzinfo=BERLIN)),
        (datetime, datetime(2020, 10, 25, 2, 30, tzinfo=BERLIN, fold=1)),
        (datetime, datetime(2020, 3, 29, 2, 30, tzinfo=BERLIN)),
        (datetime, datetime(2020, 6, 1, tzinfo=timezone(timedelta(hours=2), "Summer time"))),
        (list[datetime], [datetime(2020, 1, 1, tzinfo=zone) for zone in (UTC, BERLIN, BERLIN, UTC, BERLIN)]),
        (datetime, LAST),
        (datetime, datetime.max.replace(tzinfo=ZoneInfo("America/New_York"))),
        (Point, Point(1, 2)),
        (Row, Row(x=1, y=2)),
        (timedelta, timedelta(1, 2, 3)),
    ],
)
async def test_a_value_is_loaded_with_its_classes_and_zones(system, hint, value, state):
    actor = system.named(shop_with(hint, value, **state) if state else shop_with(hint | None), 1)
    await actor.ask(store(value))
    assert repr(await reloaded(system, actor)) == repr(value)


async def test_ordinary_values_are_loaded_equal(system):
    order, key, now = Order(), Key(), datetime.now(UTC)
    hint = tuple[Order, list[Key], list[float], list[int], list[datetime], Row, Mixed, odeon.Ref[Scripted]]
    actor = system.named(shop_with(hint | None), 1)
    numbers = [order.total, numpy.float64(0.1), numpy.float32(0.1)]
    value = (order, [key, key], numbers, [True, numpy.int64(2)], [now, now], Row(y=1, x=2), Mixed(), actor)
    await actor.ask(store(value))
    assert await reloaded(system, actor) == value


@pytest.mark.parametrize(
    ("hint", "value", "places"),
    [
        (tuple[Order, list[Order]], (order := Order(), [Order(), order]), lambda item: (item[0], item[1][1])),
        (list[list[int]], [[0]] * 2, lambda item: item),
        (dict[str, set[int]], dict.fromkeys("ab", {1} - {2}), lambda item: item.values()),
        (tuple[list[int], odeon.Json], (items := [1], {"a": items}), lambda item: (item[0], item[1]["a"])),
        (list[Order | Key], [Key(items), Key(items)], lambda item: (item[0].parts, item[1].parts)),
    ],
)
async def test_one_object_in_two_places_stays_one_object(system, hint, value, places):
    actor = system.named(shop_with(hint | None), 1)
    await actor.ask(store(value))
    loaded = await reloaded(system, actor)
    one, other = places(loaded)
    assert loaded == value and one is other


class Till(Scripted, name="till", durable="always", transactional=True):
    orders: list[Order] = []
    current: Order | None = None
    sold: dict[str, int] = defaultdict(int)
    opened: datetime = datetime(2020, 1, 1, tzinfo=UTC)


def open_order(till):
    till.orders += [Order(), Order()]
    till.current = till.orders[1]
    till.opened = datetime(2020, 6, 1, tzinfo=BERLIN)


def pay(till):
    till.current.paid += 1
    till.sold["tea"] += 1
    return [[order.paid for order in till.orders], till.sold["tea"], till.opened.isoformat()]


async def test_an_undo_and_a_restart_keep_the_objects_of_several_fields(system):
    till = system.named(Till, 1)
    await till.ask(call(open_order))
    with pytest.raises(odeon.Handler):
        await till.ask(call(lambda till: (pay(till), 1 / 0)))
    assert await till.ask(call(pay)) == [[0, 1], 1, "2020-06-01T00:00:00+02:00"]
    await system.crash(till)
    assert await till.ask(call(pay)) == [[0, 2], 2, "2020-06-01T00:00:00+02:00"]


@dataclass
class LargerOrder:
    table: int = 0
    lines: list[str] = field(default_factory=list)
    paid: int = 0


class Reordered(Scripted, name="till", durable="always"):
    tips: list[int] = ()
    current: LargerOrder | None = None
    all: Annotated[list[LargerOrder], odeon.Was("orders")] = []


@dataclass
class OldTill:
    notes: list[str]
    orders: list[Order]
    current: Order | None
    sold: dict[str, int]
    opened: datetime


class Upgraded(Till, name="till"):
    total: int = 0

    @odeon.upgrades
    def from_old(self, old: OldTill):
        self.total = 7


async def test_other_versions_keep_the_objects(tmp_path, monkeypatch):
    monkeypatch.setenv("ODEON_ALLOW_DATA_LOSS", "1")  # The review would take `opened` and `tips` for a rename.

    async def run(version, script):
        async with odeon.local(states=tmp_path) as system:
            return await system.named(version, 1).ask(call(script))

    await run(Till, open_order)
    assert await run(Reordered, lambda till: [till.current is till.all[1], till.tips == ()]) == [True, True]
    # That version has carried the fields which it lacks.
    assert await run(Till, pay) == [[0, 1], 1, "2020-06-01T00:00:00+02:00"]


async def test_an_upgrade_keeps_one_object_in_two_fields(tmp_path):
    for version, script in [(Till, open_order), (Upgraded, lambda till: [till.total, *pay(till)])]:
        async with odeon.local(states=tmp_path) as system:
            result = await system.named(version, 1).ask(call(script))
    assert result == [7, [0, 1], 1, "2020-06-01T00:00:00+02:00"]


async def test_many_zoned_times_take_no_more_room(system):
    actor = system.named(shop_with(list[datetime], []), 1)
    times = [datetime(2020, 1, 1, tzinfo=BERLIN)] * 150_000
    # The unoptimized extension needs seconds for them, and other tests run at the same time.
    await actor.ask(store(times), timeout="60s")
    assert (await reloaded(system, actor, timeout="60s"))[-1].tzinfo is BERLIN


@pytest.mark.parametrize(
    ("hint", "value", "text"),
    [
        (Mixed, having(Mixed(), version=2), ": `version` is not a field of Mixed"),
        (Undecorated, Undecorated(), ": `tags` is not a field of Undecorated"),
        (Compact, having(Compact(), version=2), ": `version` is not a field"),
        (list[Order | Key], [Key(), having(Order(), _tip=1)], "[1]: `_tip` is not a field"),
        (dict[str, int], defaultdict(lambda: 1), ": the `default_factory` of this `defaultdict` cannot be saved"),
        (float, Decimal("0.5"), ": a value of the type `Decimal` would be loaded as `float`"),
        (Decimal, Price("1.5"), ": a value of the type `Price`"),
        (int, enum.IntEnum("Local", ["A"]).A, ": a value of the type `Local`"),
        (float, 2**53 + 1, ": 9007199254740993 would be loaded as 9007199254740992.0"),
        (float, numpy.int64(2**53 + 1), ": np.int64(9007199254740993) would be loaded as"),
        (odeon.f32, 0.1, ": 0.1 would be loaded as 0.10000000149011612"),
        (odeon.Json, {1: "a", "1": "b"}, ": two keys of free-form JSON both become '1'"),
        (odeon.Json, [{1: "a", "b": "c"}], ": a key of the type `int`"),
        (odeon.Json, functools.reduce(lambda inner, _: [inner], range(850), []), ": JSON can be nested at most"),
        (datetime, datetime(2020, 6, 1, tzinfo=Seasonal()), ": its time zone"),
        (odeon.ZonedDateTime, datetime(2020, 6, 1, tzinfo=Seasonal()), ": its time zone"),
        (Failure, Failure(1), ": Failure derives from a built-in class"),
        (Cents, Cents(1), ": it would be loaded as another value"),
        (set[Tag], with_equal_keys(), ": it would be loaded as another value"),
        (tuple[list[float], list[int]], (items, items), ": it would be loaded as another value"),
    ],
)
async def test_a_value_that_would_change_fails_its_message(system, hint, value, text):
    actor = system.named(shop_with(hint | None), 1)
    with pytest.raises(odeon.Error) as failure:
        await actor.ask(store(value))
    assert f"Shop.item{text}" in str(failure.value)
    assert await actor.ask(call(lambda actor: actor.item)) is None
    assert await reloaded(system, actor) is None


async def test_an_undeclared_attribute_fails_its_message_and_is_removed(system):
    actor = system.named(shop_with(int, 0), 1)
    with pytest.raises(odeon.Error, match="Shop: the attribute `total` is not declared"):
        await actor.ask(store(1, "total"))
    assert not await actor.ask(call(lambda actor: hasattr(actor, "total")))
    await actor.ask(store(1, "_cache"))


async def test_an_actor_with_one_saved_attribute_can_have_any_others(system):
    await system.named(shop_with(int, 0, state="item"), 1).ask(store(1, "cache"))


async def test_an_actor_that_saves_nothing_cannot_change_its_data(system):
    class Look(odeon.Message[None]): ...

    class Shop(odeon.Actor, name="shop", durable="always", transactional=True):
        _n: int = 0

        def look(self, _: Look):
            self._lock = threading.Lock()

        def note(self, _: Note):
            self._n += 1

    shop = system.named(Shop, 1)
    await shop.ask(Look())
    with pytest.raises(odeon.Error, match="Shop: `_n` has changed, but would not be saved"):
        await shop.ask(Note(""))
    await shop.ask(Look())


async def test_a_saved_property_needs_a_setter(system):
    with pytest.raises(TypeError, match=r"Shop\.item is a property without a setter"):
        await system.named(shop_with(int, property(lambda _: 1)), 1).ask(NOTES)


@pytest.mark.parametrize(
    ("hint", "value", "text"),
    [
        (Order, having(Order(), author="ann"), "`author` is not a field"),
        (dict[str, int], Counter(), "`Counter` in a row would be read as `dict`"),
        (datetime, datetime(2020, 6, 1, tzinfo=BERLIN), "Use the type hint `odeon.ZonedDateTime`"),
        (odeon.Json, {1: 2}, "integer keys"),
        (list[list[int]], [[0]] * 2, "the same `list` object twice"),
    ],
)
async def test_a_row_that_would_change_is_not_inserted(system, hint, value, text):
    actor = system.named(shop_with(odeon.Table[int, hint], odeon.Table()), 1)
    with pytest.raises(odeon.Handler, match=rf"a row of Shop\.item: .*{text}|a row of Shop\.item\[1\]: .*{text}"):
        await actor.ask(call(lambda actor: actor.item.insert(1, value)))
    assert await actor.ask(awaiting(lambda actor: actor.item.count())) == 0
