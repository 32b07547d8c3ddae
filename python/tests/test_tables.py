"""Tables. Rust tests the pages, and these tests cover what Python adds."""

import asyncio
import copy
import random
from dataclasses import dataclass, field
from uuid import UUID

import pytest

import odeon
from odeon.testing import TestSystem
from scripted import NOTES, Note, Scripted, awaiting, call


@dataclass
class Line:
    text: str


class Room(Scripted, name="test.room", durable="always", transactional=True):
    lines: odeon.Table[int, Line] = odeon.Table()
    others: odeon.Table[tuple[UUID, bytes, str], odeon.Ref[Scripted]] = odeon.Table()


async def fill(room):
    """The first ask fills the buffer, so the second one waits until the rows are in pages."""
    await room.ask(call(lambda actor: actor.lines.update((key, Line("x" * 300)) for key in range(1000))))
    await room.ask(NOTES)


def edit(rows, keys, line, fails):
    for key in keys:
        rows[key] = line
        if not line.text:
            del rows[key]
    assert not fails


@pytest.mark.parametrize("seed", range(3))
async def test_a_table_has_the_rows_of_a_dict_through_crashes_and_rollbacks(system, seed):
    room, model, chance = system.named(Room, 1), {}, random.Random(seed)

    async def compare(actor):
        rows, key = sorted(model.items()), chance.randrange(-300, 300)
        below = [row for row in rows if row[0] < key]
        assert [row async for row in actor.lines.items()] == rows
        assert await actor.lines.range(end=key, reverse=True, limit=30) == below[::-1][:30]
        assert (await actor.lines.get(key, 0), await actor.lines.count(end=key)) == (model.get(key, 0), len(below))

    for step in range(40):
        start, line = chance.randrange(-300, 300), Line(f"{step:300}" * chance.randrange(3))
        change = (range(start, start + chance.randrange(100)), line, chance.random() < 0.3)
        try:
            await room.ask(call(lambda actor, change=change: edit(actor.lines, *change)))
            edit(model, *change)
        except odeon.Handler:
            assert change[2]
        if chance.random() < 0.2:
            await system.crash(room)
        await room.ask(awaiting(compare))


async def test_a_task_keeps_its_table_through_flushes_and_rollbacks(system):
    room, may_continue, counted = system.named(Room, 1), asyncio.Event(), asyncio.Future()

    async def scan(lines):
        keys = [key async for key, _ in lines.items() if await may_continue.wait()]
        lines[-1] = Line("from the task")
        counted.set_result(keys)

    await fill(room)
    await room.tell(call(lambda actor: actor.ctx.spawn(scan(actor.lines))))
    with pytest.raises(odeon.Handler):
        await room.ask(call(lambda actor: (actor.lines.clear(), 1 / 0)))
    for _ in range(3):
        await fill(room)
    may_continue.set()
    assert await asyncio.wait_for(counted, 20) == list(range(1000))
    await room.ask(NOTES)
    await system.crash(room)
    assert await room.ask(awaiting(lambda actor: actor.lines.count())) == 1001


async def test_a_row_can_have_a_compound_key_and_a_reference(system):
    key, other = (UUID(int=7), b"\0", "é"), system.named(Scripted, 1)

    async def use(actor):
        actor.others[key] = other
        [(found, reference)] = await actor.others.range(key)
        await reference.ask(Note(str(found == key)))

    await system.named(Room, 1).ask(awaiting(use))
    assert await other.ask(NOTES) == ["True"]


@pytest.mark.parametrize(
    ("mistake", "error"),
    [
        (lambda actor: actor.lines.insert(0, Line("x" * 70_000)), "TooBig.*Split it"),
        (lambda actor: actor.lines.insert("0", Line("")), "a key of Room.lines: expected int"),
        (lambda actor: actor.lines.insert(0, ""), "a row of Room.lines: expected Line"),
        (lambda actor: 0 in actor.lines, "needs `await`"),
        (lambda actor: copy.copy(actor.lines), "cannot be copied"),
        (lambda actor: odeon.Table().insert(0, 0), "give its types"),
        (lambda actor: setattr(actor, "lines", {}), "expected Table"),
        (lambda actor: setattr(actor, "lines", actor.others), "another type of key"),
    ],
)
async def test_a_mistake_is_explained_and_loses_no_row(system, mistake, error):
    room = system.named(Room, 1)
    await fill(room)
    with pytest.raises(odeon.Handler, match=error):
        await room.ask(call(mistake))
    await system.crash(room)
    assert await room.ask(awaiting(lambda actor: actor.lines.count(1))) == 999


async def test_a_table_is_refused_in_the_wrong_place(system):
    class Nested(Scripted, name="test.nested", durable=True):
        tables: list[odeon.Table[int, int]] = []

    with pytest.raises(odeon.StartFailed, match="top-level field"):
        await system.named(Nested, 1).ask(NOTES)
    with pytest.raises(TypeError, match="where K is int"):
        odeon.Table[float, int]().insert(0.5, 1)
    with pytest.raises(TypeError, match="cannot be sent"):

        class Whole(odeon.Message[odeon.Table[int, int]]): ...

        await system.named(Room, 1).ask(Whole())


@dataclass
class InDict:
    lines: dict[int, Line] = field(default_factory=dict)


class Small(Scripted, name="test.room", durable="always", state="saved"):
    saved: InDict = InDict()


class Converted(Room, name="test.room"):
    @odeon.upgrades
    def from_dict(self, old: InDict):
        self.lines.update(old.lines)


@dataclass
class LikedLine:
    text: str
    likes: int = 7


@dataclass
class InTable:
    lines: odeon.Table[int, LikedLine] = field(default_factory=odeon.Table)


class Liked(Scripted, name="test.room", durable="always", state="saved"):
    saved: InTable = InTable()


async def test_a_dict_becomes_a_table_whose_rows_then_get_a_field(tmp_path):
    async def run(version, message):
        async with odeon.local(states=tmp_path) as system:
            return await system.named(version, 1).ask(message)

    async def likes(actor):
        return sum(line.likes for _, line in await actor.saved.lines.range())

    await run(Small, call(lambda actor: actor.saved.lines.update((key, Line("x" * 300)) for key in range(3000))))
    assert await run(Converted, awaiting(lambda actor: actor.lines.count())) == 3000
    assert await run(Liked, awaiting(likes)) == 21_000


class Twins(Scripted, name="test.twins", durable=True):
    left: odeon.Table[int, str] = odeon.Table()
    right: odeon.Table[int, str] = odeon.Table()


async def test_several_tables_together_cannot_make_a_state_too_large(system):
    twins, rows = system.named(Twins, 1), dict.fromkeys(range(50), "x" * 50_000)
    with pytest.raises(odeon.Handler, match="Change fewer rows"):
        await twins.ask(call(lambda actor: (actor.left.update(rows), actor.right.update(rows))))
    await twins.ask(awaiting(lambda actor: actor.right.update(rows) or actor.ctx.save()))
    await system.crash(twins)
    assert await twins.ask(awaiting(lambda actor: actor.right.count())) == 50


class OtherKeys(Scripted, name="test.room", durable="always"):
    lines: odeon.Table[str, LikedLine] = odeon.Table()

    @odeon.upgrades
    def from_numbers(self, old: InTable): ...


class SameKeys(OtherKeys, name="test.room"):
    lines: odeon.Table[int, LikedLine] = odeon.Table()


async def test_an_upgrade_keeps_a_table_that_it_leaves_alone_and_cannot_drop_one(tmp_path):
    async def run(version, message):
        async with odeon.local(states=tmp_path) as system:
            return await system.named(version, 1).ask(message)

    await run(Liked, call(lambda actor: actor.saved.lines.insert(1, LikedLine(""))))
    with pytest.raises(odeon.StartFailed, match="does not keep the table `lines`"):
        await run(OtherKeys, NOTES)
    assert await run(SameKeys, awaiting(lambda actor: actor.lines.count())) == 1


async def test_a_row_that_is_not_stored_in_full_gives_a_warning():
    line = Line("hi")
    line.author = "ann"
    with pytest.warns(UserWarning, match=r"Room\.lines\[\].*author"):
        async with TestSystem() as system:
            await system.named(Room, 1).ask(call(lambda actor: actor.lines.insert(1, line)))
