"""Tables. Rust tests the pages, and these tests cover what Python adds."""

import asyncio
import copy
import random
import weakref
from dataclasses import dataclass, field, replace
from uuid import UUID

import pytest

import odeon
from scripted import NOTES, Call, Note, Scripted, awaiting, call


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
    with pytest.raises((odeon.Handler, odeon.Decode), match=error):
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


class Show(odeon.Message[Line]):
    line: Line


class Screen(odeon.Actor, name="test.screen"):
    def show(self, show: Show) -> Line:
        return show.line


class Edit(odeon.Message[list[Line]]):
    script: int


class Editor(Room, name="test.editor"):
    draft: Line | None = None

    async def edit(self, edit: Edit):
        return await self.call(Call(edit.script)) or []


def editing(script):
    return Edit(call(script).script)


async def changed(actor, key=1):
    line = await actor.lines.get(key)
    line.text = "new"
    return line


async def drop_one(actor):
    await changed(actor)


async def drop_from_a_range(actor):
    (await actor.lines.range(1, 5))[0][1].text = "new"


async def drop_early_in_a_long_walk(actor):
    for _ in range(3):
        async for key, line in actor.lines.items():
            line.text = "new" if key == 1 else line.text


async def drop_from_child_tasks(actor):
    _, second = await asyncio.gather(changed(actor), changed(actor, 2))
    actor.lines[2] = second


async def change_after_the_insert(actor):
    actor.lines[1] = line = await changed(actor)
    line.text = "newer"


async def drop_beside_a_task(actor):
    actor.ctx.spawn(asyncio.Event().wait())
    await changed(actor)


@pytest.mark.parametrize(
    "script",
    [
        drop_one,
        drop_from_a_range,
        drop_early_in_a_long_walk,
        drop_from_child_tasks,
        change_after_the_insert,
        drop_beside_a_task,
    ],
)
async def test_a_changed_row_that_is_dropped_fails_its_handler(system, script):
    editor = system.named(Editor, 1)
    await fill(editor)
    with pytest.raises(odeon.Handler, match=r"Editor\.lines: `edit` has changed a copy of the row 1,.*Insert the row"):
        await editor.ask(editing(script))


async def test_a_blocking_handler_and_a_hook_cannot_drop_a_changed_row_either(system):
    class Blocking(Room, name="test.blocking", blocking=True): ...

    class Starting(Room, name="test.starting"):
        async def started(self):
            self.lines[1] = Line("")
            await changed(self)

    room = system.named(Blocking, 1)
    await fill(room)
    with pytest.raises(odeon.Handler, match="has changed a copy of the row 1"):
        await room.ask(call(lambda actor: setattr(odeon.block(actor.lines.get(1)), "text", "new")))
    with pytest.raises(odeon.StartFailed, match="`started` has changed a copy of the row 1"):
        await system.named(Starting, 1).ask(NOTES)


async def insert_it(actor):
    actor.lines[1] = await changed(actor)


async def insert_it_elsewhere(actor):
    actor.lines[-1] = await changed(actor)


async def insert_a_copy(actor):
    actor.lines[1] = replace(await changed(actor))


async def remove_it(actor):
    await changed(actor)
    del actor.lines[1]


async def clear_the_table(actor):
    await changed(actor)
    actor.lines.clear()


async def return_it(actor):
    return [await changed(actor)]


async def send_it(actor):
    await actor.ctx.named(Screen, 1).ask(Show(await changed(actor)))


async def keep_it(actor):
    actor.draft = await changed(actor)


async def give_it_to_a_task(actor):
    async def insert(line):
        actor.lines[1] = line

    actor.ctx.spawn(insert(await changed(actor)))


async def insert_many_afterwards(actor):
    for key in range(1000):
        await changed(actor, key)
        await actor.lines.get(key)
    actor.lines.update((key, Line("")) for key in range(1000))


@pytest.mark.parametrize(
    "script",
    [
        insert_it,
        insert_it_elsewhere,
        insert_a_copy,
        remove_it,
        clear_the_table,
        return_it,
        send_it,
        keep_it,
        give_it_to_a_task,
        insert_many_afterwards,
    ],
)
async def test_a_changed_row_that_is_used_is_accepted(system, script):
    editor = system.named(Editor, 1)
    await fill(editor)
    await editor.ask(editing(script))


async def test_a_walk_does_not_keep_the_rows_that_its_handler_has_dropped(system):
    async def walk(actor):
        alive = weakref.WeakValueDictionary()
        for turn in range(10):
            async for key, line in actor.lines.items():
                alive[turn, key] = line
        return len(alive)

    room = system.named(Room, 1)
    await fill(room)
    assert await room.ask(awaiting(walk)) < 2000


@pytest.mark.parametrize("reverse", [False, True])
async def test_a_walk_skips_removed_rows_and_sees_replaced_ones(system, reverse):
    step = -1 if reverse else 1

    async def walk(actor):
        seen = []
        async for key, line in actor.lines.items(reverse=reverse):
            seen.append([key, line.text[:4]])
            del actor.lines[key + step]
            actor.lines[key + 2 * step] = Line("next")
        return seen

    room = system.named(Room, 1)
    await fill(room)
    first, *others = [*range(1000)][::step][::2]
    assert await room.ask(awaiting(walk)) == [[first, "xxxx"], *([key, "next"] for key in others)]


async def test_a_walk_ends_although_rows_are_added_ahead_of_it(system):
    class Tree(Scripted, name="test.tree", durable="always"):
        paths: odeon.Table[str, None] = odeon.Table()

    async def walk(actor):
        actor.paths.update(dict.fromkeys("abc"))
        seen = []
        async for path, _ in actor.paths.items():
            seen.append(path)
            actor.paths[f"{path}/child"] = None
            assert len(seen) < 100
        return seen

    assert await system.named(Tree, 1).ask(awaiting(walk)) == ["a", "b", "c"]


async def test_the_walk_of_a_task_skips_rows_that_handlers_remove_and_ends(system):
    room = system.named(Room, 1)
    steps = asyncio.Queue()
    walked = asyncio.Future()

    async def walk(actor):
        keys = []
        async for key, _ in actor.lines.items():
            keys.append(key)
            await steps.get()
            actor.lines[10_000 + len(keys)] = Line("y" * 3000)
        walked.set_result(keys)

    def rewrite(actor):
        actor.lines.update((key, Line("z" * 600)) for key in range(0, 1000, 2))
        for key in range(1, 1000, 2):
            del actor.lines[key]

    await fill(room)
    await room.tell(call(lambda actor: actor.ctx.spawn(walk(actor))))
    await system.settle()
    for _ in range(3):
        await room.ask(call(rewrite))
    for _ in range(2000):
        if not walked.done():
            steps.put_nowait(None)
            await room.ask(NOTES)
    keys = await asyncio.wait_for(walked, 20)
    assert [key for key in keys if key < 10_000] == [*range(0, 1000, 2)]


@pytest.mark.parametrize(
    ("read", "expected"),
    [
        (lambda lines: lines.range(limit=400), [(key, Line("x" * 300)) for key in range(0, 800, 2)]),
        (lambda lines: lines.get(999), None),
    ],
)
async def test_a_read_that_waits_for_pages_returns_no_row_that_is_removed_meanwhile(tmp_path, read, expected):
    results = []

    async def remove_meanwhile(actor):
        reading = asyncio.create_task(read(actor.lines))
        await asyncio.sleep(0)
        if not reading.done():
            for key in range(1, 1000, 2):
                del actor.lines[key]
            results.append(await reading)

    async with odeon.local(states=tmp_path) as system:
        await fill(system.named(Room, 1))
    # A new system has no cached pages, but its disk may still answer before the read has to wait.
    for _ in range(200):
        if not results:
            async with odeon.local(states=tmp_path) as system:
                await system.named(Room, 1).ask(awaiting(remove_meanwhile))
    assert results == [expected]
