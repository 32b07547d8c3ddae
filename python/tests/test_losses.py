"""Whatever is saved loads again and is equal, or the user is told the class and the field."""

import asyncio
import enum
import functools
import sys
import threading
from collections import Counter, OrderedDict, defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import NamedTuple, TypedDict

import pytest

import odeon
from hosts import dev_cluster, until
from odeon.testing import TestSystem
from scripted import Call, Note, Scripted, call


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
    return type("Shop", (Scripted,), body, **{"name": "shop", "durable": "always", **options})


def store(value, name="item"):
    return call(lambda actor: setattr(actor, name, value))


async def reloaded(system, actor):
    found = []
    await system.crash(actor)
    await actor.ask(call(lambda actor: found.append(actor.item)))
    return found[0]


async def send_twice(cls, message):
    """Runs outside a `TestSystem`, so that only the checks of a real program apply."""
    async with odeon.local(in_memory=True) as system:
        for key in (1, 2):
            await system.named(cls, key).ask(message)


@pytest.mark.parametrize(
    ("hint", "value", "text"),
    [
        (
            tuple[Order, list[Order]],
            (order := Order(), [order]),
            "[1][*]: it holds the same `Order` object as Shop.item[0]",
        ),
        (list[list[int]], [[0]] * 2, "[*]: it holds the same `list` object more than once"),
        (dict[str, set[int]], dict.fromkeys("ab", {1} - {2}), "[*]: it holds the same `set`"),
        (tuple[list[int], odeon.Json], (items := [], {"a": items}), "[1]: it holds the same `list`"),
        (Mixed, having(Mixed(), version=2), ".version: it is not a field of Mixed"),
        (Undecorated, Undecorated(), ".tags: it is not a field of Undecorated"),
        (Compact, having(Compact(), version=2), ".version: it is not a field"),
        (list[Order | Key], [Key(), having(Order(), _tip=1)], "[*]._tip: it is not a field"),
        (dict[str, int], Counter(), ": a value of the type `Counter` is loaded as `dict`"),
        (dict[str, int], defaultdict(int), ": a value of the type `defaultdict`"),
        (dict[str, int], OrderedDict(), ": a value of the type `OrderedDict`"),
        (float, Decimal("0.1"), ": a value of the type `Decimal` is loaded as `float`"),
        (float, 2**53 + 1, ": a number is rounded"),
        (dict[int, int], {Level.Low: 1}, ".(key): a value of the type `Level`"),
        (odeon.Json, {1: "a", "1": "b"}, ": a key of the type `int`"),
        (datetime, datetime(2020, 6, 1, tzinfo=Seasonal()), ": its time zone"),
        (datetime, LAST, ": its time zone UTC-05:00 is not saved"),
    ],
)
async def test_a_save_warns_once_of_what_it_loses(caplog, hint, value, text):
    await send_twice(shop_with(hint | None), store(value))
    (warning,) = warnings_in(caplog)
    assert f"shop/1: Shop.item{text}" in warning


def warnings_in(caplog):
    return [message for message in caplog.messages if "Shop" in message]


async def test_attributes_of_an_actor_that_are_not_saved_are_named(caplog):
    class Shop(odeon.Actor, name="shop", durable="always"):
        _n: int = 0

        def note(self, _: Note):
            self._n, self._lock = self._n + 1, threading.Lock()

    await send_twice(Shop, Note(""))
    await send_twice(shop_with(int, 0), store(1, "total"))
    await send_twice(shop_with(int, 0), store(1, "_cache"))
    await send_twice(shop_with(int, 0, state="item"), store(1, "cache"))
    await send_twice(shop_with(int, property(lambda _: 1)), Note(""))
    assert [warning.split(": ")[1] for warning in warnings_in(caplog)] == ["Shop._n", "Shop.total", "Shop.item"]


@pytest.mark.parametrize("blocking", [False, True])
async def test_a_change_under_reads_is_named_but_that_of_a_task_is_not(caplog, blocking):
    class Shop(odeon.Actor, name="shop", durable="always", blocking=blocking):
        by_task: int = 0
        hits: int = 0
        seen: list[str] = []

        @odeon.reads
        def count(self, _: Call):
            self.hits += 1

        @odeon.reads
        async def look(self, note: Note):
            await self.ctx.spawn(self._task())
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0):
                    await asyncio.Event().wait()
            self.seen.append(note.text)

        async def _task(self):
            self.by_task += 1

    await send_twice(Shop, Call(0))
    await send_twice(Shop, Note(""))
    hits, seen = warnings_in(caplog)
    assert "Shop.hits: `count` changes it" in hits and "Shop.seen: `look` changes it" in seen


@pytest.mark.filterwarnings("ignore:shop/1")
@pytest.mark.parametrize(
    ("hint", "default", "value"),
    [
        (set[set[int]], set(), {frozenset({1})}),
        (dict[list[int], int], {}, {(1, 2): 3}),
        (datetime | None, None, LAST),
        (Decimal, Decimal(0), Price("1.5")),
        (Point, Point(0, 0), Point(1, 2)),
        (Row, Row(x=0, y=0), Row(x=1, y=2)),
        (datetime, LAST, datetime(2020, 1, 1, tzinfo=UTC)),
        (timedelta, timedelta(0), timedelta(1, 2, 3)),
    ],
)
async def test_a_saved_value_loads_again(system, hint, default, value):
    actor = system.named(shop_with(hint, default, state="item"), 1)
    await actor.ask(store(value))
    assert await reloaded(system, actor) == value


@pytest.mark.filterwarnings("ignore:shop/1")
@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (set[Key], {Key((1,))}),
        (dict[odeon.Json, int], {(1,): 1}),
        (Failure, Failure(1)),
        (odeon.Json, functools.reduce(lambda inner, _: [inner], range(850), [])),
    ],
)
async def test_a_value_that_might_not_load_is_not_stored(system, hint, value):
    actor = system.named(shop_with(hint | None), 1)
    with pytest.raises(odeon.Error, match=r"Shop.*item"):
        await actor.ask(store(value))
    assert await reloaded(system, actor) is None


async def test_ordinary_values_pass_a_strict_test():
    order, key, now = Order(), Key(), datetime.now(UTC)
    hint = tuple[Order, list[Key], list[float], int, list[datetime], Row, Mixed, odeon.Ref[Scripted]]
    async with TestSystem(strict=True) as system:
        actor = system.named(shop_with(hint | None, transactional=True), 1)
        numbers = [order.total, float("nan")]
        await actor.ask(store((order, [key, key], numbers, True, [now, now], Row(y=1, x=2), Mixed(), actor)))
        with pytest.raises(odeon.Handler, match="undone"):
            await actor.ask(store("wrong"))


class Cents(Order):
    paid = property(lambda self: vars(self)["paid"], lambda self, euros: vars(self).update(paid=euros * 100))


@pytest.mark.parametrize(
    ("hint", "value", "text"),
    [
        (dict[str, int], Counter(), "Shop.item: a value of the type `Counter`"),
        (int, 0.5, "cannot be saved: Shop.item"),
        (Cents, Cents(1), "Shop.item: it is loaded as another value"),
    ],
)
async def test_a_test_system_compares_after_every_message_without_a_save(hint, value, text):
    async def run(**options):
        async with TestSystem(**options) as system:
            actor = system.named(shop_with(hint | None, durable=True, within="1h"), 1)
            await actor.ask(store(value))
            await actor.ask(store(None))

    with pytest.warns(UserWarning, match=text):
        await run()
    with pytest.raises(AssertionError, match=text):
        await run(strict=True)


WORKER = """
import collections, odeon

class Count(odeon.Message[None]): ...

class Shop(odeon.Actor, name="shop", durable="always"):
    sold: dict[str, int] = {}

    def count(self, _: Count):
        self.sold = collections.Counter()

odeon.run(Shop, processes=1)
"""


def test_the_log_and_the_doctor_name_the_field_once(tmp_path):
    (tmp_path / "app.py").write_text(WORKER)
    with dev_cluster(f"{sys.executable} {tmp_path / 'app.py'}") as cluster:
        for key in (1, 2):
            cluster.odeon("ask", f"shop/{key}", "Count")
        (line,) = until(lambda: [line for line in cluster.run("doctor").stdout.splitlines() if "Shop.sold" in line])
        assert line.startswith("LOOK") and "shop/1" in line
        assert until(lambda: cluster.log().count("Shop.sold")) == 1
