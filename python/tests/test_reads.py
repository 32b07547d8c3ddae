"""A handler with `@odeon.reads` that changes the state fails, and its change is undone."""

import asyncio
import contextlib

import pytest

import odeon
from odeon.testing import TestSystem
from scripted import NOTES, Call, Scripted, awaiting, call


class Read(odeon.Message[odeon.Json]):
    script: int


class AwaitRead(odeon.Message[odeon.Json]):
    script: int


class Desk(Scripted, name="desk", durable="always"):
    next: int = 0
    queue: list[str] = []
    rows: odeon.Table[int, int] = odeon.Table()

    @odeon.reads
    def read(self, read: Read):
        return self.call(Call(read.script))

    @odeon.reads
    async def await_read(self, read: AwaitRead):
        return await self.call(Call(read.script))


def reading(script):
    return Read(call(script).script)


def awaiting_read(script):
    return AwaitRead(call(script).script)


def issue(desk):
    desk.next += 1
    return desk.next


async def issue_and_wait(desk):
    issue(desk)
    await asyncio.sleep(0)


async def issue_and_catch(desk):
    issue(desk)
    with contextlib.suppress(Exception):
        await asyncio.sleep(0)


async def wait_and_issue(desk):
    await asyncio.sleep(0)
    issue(desk)


async def contents(desk):
    return [desk.next, desk.queue, await desk.rows.count()]


@pytest.mark.parametrize("options", [{}, {"blocking": True}, {"durable": True, "within": "1h"}])
@pytest.mark.parametrize(
    ("message", "field"),
    [
        (reading(issue), "Desk.next: `read`"),
        (reading(lambda desk: (issue(desk), 1 / 0)), "Desk.next: `read`"),
        (reading(lambda desk: desk.queue.append("bob")), "Desk.queue: `read`"),
        (reading(lambda desk: desk.queue.append(1)), "Desk: `read`"),
        (reading(lambda desk: desk.rows.insert(1, 1)), "Desk.rows: `read`"),
        (awaiting_read(issue_and_wait), "Desk.next: `await_read`"),
        (awaiting_read(issue_and_catch), "Desk.next: `await_read`"),
        (awaiting_read(wait_and_issue), "Desk.next: `await_read`"),
    ],
)
async def test_a_change_fails_and_does_not_stay(system, options, message, field):
    desk = system.named(type("Desk", (Desk,), {}, name="desk", **options), 1)
    await desk.ask(call(lambda desk: desk.queue.append("ann")))
    with pytest.raises(odeon.Handler, match=f"{field} has changed it, but is marked with `@odeon.reads`"):
        await desk.ask(message)
    assert await desk.ask(awaiting(contents)) == [0, ["ann"], 0]


async def test_a_change_that_the_handler_has_saved_is_undone_in_the_store_too(system):
    async def issue_and_save(desk):
        issue(desk)
        await desk.ctx.save()

    desk = system.named(Desk, 1)
    await desk.ask(NOTES)
    with pytest.raises(odeon.Handler, match="is marked with"):
        await desk.ask(awaiting_read(issue_and_save))
    await system.advance(1)
    await system.crash(desk)
    assert await desk.ask(awaiting(contents)) == [0, [], 0]


async def test_a_small_state_is_checked_on_every_call_even_beside_a_large_one(tmp_path):
    class Busy(Desk, name="busy"): ...

    nothing = reading(lambda _: None)
    async with odeon.local(states=tmp_path) as system:
        large = system.named(Busy, "large")
        small = system.named(Busy, "small")
        await large.ask(call(lambda desk: desk.queue.extend("x" * 200_000)))
        for _ in range(200):
            await large.ask(nothing)
            await small.ask(nothing)
        for desk in (small, large):
            # Once a handler has failed, it is checked at any size.
            with pytest.raises(odeon.Handler, match="is marked with"):
                await desk.ask(reading(issue))


async def test_a_test_system_checks_a_large_state_on_every_call():
    class Busy(Desk, name="busy"): ...

    async with TestSystem(strict=True) as system:
        desk = system.named(Busy, 1)
        await desk.ask(call(lambda desk: desk.queue.extend("x" * 200_000)))
        for _ in range(10):
            await desk.ask(reading(lambda _: None))
        with pytest.raises(odeon.Handler, match="is marked with"):
            await desk.ask(reading(issue))


async def test_a_task_may_change_the_state_and_keeps_its_objects(system):
    desk = system.named(Desk, 1)
    may_continue = asyncio.Event()

    async def enqueue(queue):
        await may_continue.wait()
        queue.append("by the task")

    async def wait_for_task(desk):
        may_continue.set()
        async with asyncio.timeout(10):
            while not desk.queue:
                await asyncio.sleep(0)

    await desk.ask(call(lambda desk: desk.ctx.spawn(enqueue(desk.queue)) and None))
    with pytest.raises(odeon.Handler, match="is marked with"):
        await desk.ask(reading(lambda desk: desk.queue.append("by the read")))
    await desk.ask(awaiting_read(wait_for_task))
    assert await desk.ask(awaiting(contents)) == [0, ["by the task"], 0]
