"""Measures how the cost of each feature grows, through each interface: `python growth.py [FEATURE...]`.

It prints the processor time of client, agent and worker for each item, at a small size and at 100 times that. It needs
Linux, pydantic, and either the wheel or `ODEON_BIN`. To add a row, write a function like those below.
"""

import asyncio
import contextlib
import json
import sys
import time
import timeit
import uuid
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

import pydantic

from growth_actors import Begin, Count, Counts, Doze, Fill, Finished, Hall, Line, Order, Pay, Shelf, Size, Work, line
from growth_interfaces import CommandLine, Http, Interface, interfaces, processor_seconds, reloading
from odeon.testing import TestSystem

PER_MESSAGE = 20_000
CHANGES = 200


@dataclass
class Meter:
    """Adds up the cost of a feature's items at one size."""

    seconds: float = 0
    items: int = 0
    reference: str = ""

    @contextlib.contextmanager
    def measuring(self, items: int) -> Iterator[None]:
        before = processor_seconds()
        # Reading the time takes some itself.
        overhead = processor_seconds() - before
        yield
        self.seconds += processor_seconds() - before - 2 * overhead
        self.items += items

    def compare(self, name: str, code: Callable[[], object], items: int) -> None:
        seconds = min(timeit.repeat(code, number=1, repeat=5))
        self.reference = f"{self.seconds / self.items / (seconds / items):.1f} times {name}"


def new_key() -> str:
    return uuid.uuid4().hex


async def begin(by: Interface, hall: str, work: Work, size: int, at: int) -> None:
    for first in range(0, size, PER_MESSAGE):
        # A full outbox refuses changes until it has drained.
        while work == "deliveries" and (await by.ask(Hall, hall, Counts()))["finished"] < first:
            await asyncio.sleep(0.05)
        await by.ask(Hall, hall, Begin(work, first, min(PER_MESSAGE, size - first), at))


async def finish(work: Work, at: int, by: Interface, size: int, meter: Meter) -> None:
    await by.ask(Hall, hall := new_key(), Pay())
    with meter.measuring(size):
        await begin(by, hall, work, size, at)
        while (await by.ask(Hall, hall, Counts()))["finished"] < size:
            await asyncio.sleep(0.05)


async def change_beside(work: Work, by: Interface, size: int, meter: Meter) -> None:
    await begin(by, hall := new_key(), work, size, int(time.time()) + 3000)
    await asyncio.sleep(0.5)
    with meter.measuring(CHANGES):
        for _ in range(CHANGES):
            await by.ask(Hall, hall, Pay())


async def new_key_beside_keys(by: Interface, size: int, meter: Meter) -> None:
    hall = new_key()
    filler = by if isinstance(by, Http) and by.prefix == "probe" else Interface("", by.system)
    for _ in range(size // 100):
        await asyncio.gather(*(filler.ask(Hall, hall, Pay(), new_key()) for _ in range(100)))
    with meter.measuring(CHANGES):
        for _ in range(CHANGES):
            await by.ask(Hall, hall, Pay(), new_key())


async def list_reminders(by: Interface, size: int, meter: Meter) -> None:
    assert isinstance(by, CommandLine)
    await begin(by, new_key(), "reminders", size, int(time.time()) + 3000)
    count = len(by.run("reminders", "--limit", str(size)))
    with meter.measuring(count):
        by.run("reminders", "--limit", str(size))


async def change_state(field: Any, by: Interface, size: int, meter: Meter) -> None:
    await by.ask(Shelf, shelf := new_key(), Fill(field, size))
    with meter.measuring(20 * size):
        for _ in range(20):
            await by.ask(Shelf, shelf, Pay())
    values = [Line(**line(number)) if field == "models" else line(number) for number in range(size)]
    adapter = pydantic.TypeAdapter[Any](list[Line] if field == "models" else list[dict[str, Any]])
    meter.compare("dump_json", partial(adapter.dump_json, values), size)


async def wake(field: Any, by: Interface, size: int, meter: Meter) -> None:
    await by.ask(Shelf, shelf := new_key(), Fill(field, size))
    for _ in range(5):
        by.system.named(Shelf, shelf).stop()
        await asyncio.sleep(0.2)
        with meter.measuring(size):
            assert await by.ask(Shelf, shelf, Size()) == size
    meter.compare("json.loads", partial(json.loads, json.dumps([*map(line, range(size))])), size)


async def save_members(by: Interface, size: int, meter: Meter) -> None:
    await by.ask(Shelf, shelf := new_key(), Fill("few" if size == 3 else "many", 20_000))
    with meter.measuring(10 * 20_000):
        for _ in range(10):
            await by.ask(Shelf, shelf, Pay())


async def post_models(by: Interface, size: int, meter: Meter) -> None:
    assert isinstance(by, Http)
    order = json.dumps({"lines": [*map(line, range(size))]})
    await by.ask(Shelf, shelf := new_key(), Pay())
    with meter.measuring(10 * size):
        for _ in range(10):
            assert by.post(f"bench.shelf/{shelf}/Place", f'{{"order": {order}}}') == size
    meter.compare("model_validate_json", partial(Order.model_validate_json, order), size)


async def insert_rows(by: Interface, size: int, meter: Meter) -> None:
    await by.ask(Shelf, shelf := new_key(), Pay())
    with meter.measuring(size):
        await by.ask(Shelf, shelf, Fill("rows", size))
        await by.ask(Shelf, shelf, Pay())


async def stream(items: int | None, by: Interface, size: int, meter: Meter) -> None:
    """The size is that of the stream, unless `items` is given. It is then that of the state."""
    await by.ask(Shelf, shelf := new_key(), Fill("dicts", size if items else 0))
    with meter.measuring(items or size):
        async for _ in await by.system.named(Shelf, shelf).ask(Count(items or size)):
            pass


async def publish(by: Interface, size: int, meter: Meter) -> None:
    topic = by.system.topic(Finished, new_key())
    receiver = await topic.subscribe()
    with meter.measuring(size):
        for _ in range(size // 100):
            for number in range(100):
                topic.publish(Finished(number))
            for _ in range(100):
                await anext(receiver)


async def keys_beside_others(by: Interface, size: int, meter: Meter) -> None:
    """The names of the shelves follow those of the ten halls."""
    await asyncio.gather(*(by.ask(Hall, str(key), Pay()) for key in range(10)))
    for _ in range(size // 20):
        await asyncio.gather(*(by.ask(Shelf, new_key(), Pay()) for _ in range(20)))
    await asyncio.sleep(1)
    with meter.measuring(CHANGES):
        for _ in range(CHANGES):
            assert len([key async for key in by.system.keys(Hall)]) == 10


async def sleep_beside_state(by: Interface, size: int, meter: Meter) -> None:
    await by.ask(Shelf, shelf := new_key(), Fill("dicts", size))
    with meter.measuring(1000):
        await by.ask(Shelf, shelf, Doze(1000))


async def in_test_system(is_tick: bool, _: Interface, size: int, meter: Meter) -> None:
    """The size is the number of idle actors for a tick, and that of the state for an ask."""
    async with TestSystem(Hall, Shelf) as system:
        await system.named(Shelf, "a").ask(Fill("dicts", 0 if is_tick else size))
        for key in range(size if is_tick else 0):
            await system.named(Hall, key).ask(Pay())
        # The first tick checks each actor that has had a message.
        await system.advance(0.01)
        with meter.measuring(CHANGES if is_tick else CHANGES * size):
            for _turn in range(CHANGES):
                await (system.advance(0.01) if is_tick else system.named(Shelf, "a").ask(Pay()))


async def list_states(by: Interface, size: int, meter: Meter) -> None:
    async def keys() -> list[str]:
        return [key async for key in by.system.keys(Hall)]

    for _ in range((size - len(await keys())) // 50):
        await asyncio.gather(*(by.ask(Hall, new_key(), Pay()) for _ in range(50)))
    count = len(await keys())
    listing = Meter()
    with listing.measuring(count):
        await keys()
    with meter.measuring(count):
        async for _ in by.system.states(Hall):
            pass
    meter.reference = f"{meter.seconds / meter.items / (listing.seconds / count):.1f} times keys"


async def reload(_: Interface, size: int, meter: Meter) -> None:
    """The size is the number of the project's modules, and one line changes."""
    with reloading(size) as project:
        actors, stored, began = project.sources / "actors.py", project.stored_bytes(), time.monotonic()
        with meter.measuring(size):
            actors.write_text(actors.read_text().replace("+= add.by", "= -add.by"))
            while project.add() > 0:
                await asyncio.sleep(0.02)
        seconds = time.monotonic() - began
        meter.reference = f"answers after {seconds:.2f} s, {(project.stored_bytes() - stored) / 1e6:.2f} MB"


@dataclass
class Row:
    feature: str
    measure: Callable[[Interface, int, Meter], Awaitable[None]]
    small: int
    interfaces: tuple[str, ...]
    repeats: int = 3
    """How often the small size is measured."""


PYTHON = ("standalone", "python")
CLIENTS = (*PYTHON, "remote")
WORKERS = (*PYTHON, "rust")
ALL = (*WORKERS, "remote", "http", "command")
ROWS = [
    Row("states", list_states, 50, CLIENTS, repeats=1),
    Row("keys-beside-others", keys_beside_others, 20, CLIENTS, repeats=1),
    Row("reminders", partial(finish, "reminders", 0), 1000, WORKERS),
    Row("overdue-reminders", partial(finish, "reminders", 1), 1000, WORKERS),
    Row("tasks", partial(finish, "tasks", 0), 1000, WORKERS),
    Row("deliveries", partial(finish, "deliveries", 0), 1000, WORKERS),
    Row("listed-reminders", list_reminders, 1000, ("command",), repeats=1),
    Row("change-beside-reminders", partial(change_beside, "reminders"), 1000, ALL, repeats=1),
    Row("change-beside-tasks", partial(change_beside, "tasks"), 1000, ALL, repeats=1),
    Row("key-beside-keys", new_key_beside_keys, 100, ALL, repeats=1),
    Row("saved-dicts", partial(change_state, "dicts"), 100, PYTHON),
    Row("saved-models", partial(change_state, "models"), 100, PYTHON),
    Row("woken-dicts", partial(wake, "dicts"), 100, PYTHON, repeats=1),
    Row("woken-models", partial(wake, "models"), 100, PYTHON, repeats=1),
    Row("enum-members", save_members, 3, PYTHON, repeats=1),
    Row("posted-models", post_models, 100, ("http",)),
    Row("table-rows", insert_rows, 500, PYTHON),
    Row("stream-items", partial(stream, None), 1000, CLIENTS),
    Row("stream-beside-state", partial(stream, 2000), 100, PYTHON, repeats=1),
    Row("steps-beside-state", sleep_beside_state, 100, PYTHON, repeats=1),
    Row("publications", publish, 100, CLIENTS),
    Row("reloaded-modules", reload, 2, ("command",), repeats=1),
    Row("test-ticks", partial(in_test_system, True), 100, ("standalone",)),
    Row("test-asks", partial(in_test_system, False), 100, ("standalone",)),
]


async def measure(row: Row, by: Interface) -> None:
    small, large = Meter(), Meter()
    for _ in range(row.repeats):
        await row.measure(by, row.small, small)
    await row.measure(by, 100 * row.small, large)
    before, after = (meter.seconds / meter.items * 1e6 for meter in (small, large))
    figures = f"{row.small:>6} {before:>10.2f} {after:>10.2f} {after / before:>7.2f}"
    print(f"{row.feature:<24} {by.name:<11} {figures}  {large.reference}", flush=True)


async def main(wanted: list[str]) -> None:
    if unknown := {*wanted} - {row.feature for row in ROWS}:
        sys.exit(f"unknown feature {min(unknown)!r}. The features are {', '.join(row.feature for row in ROWS)}")
    print(f"{'feature':<24} {'interface':<11} {'size':>6} {'µs':>10} {'at 100 x':>10} {'growth':>7}")
    for row in ROWS:
        if row.feature in wanted or not wanted:
            # Each row gets a new agent, because the work that an earlier one leaves would count too.
            async with interfaces() as available:
                for by in available:
                    if by.name in row.interfaces:
                        await measure(row, by)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1:]))
