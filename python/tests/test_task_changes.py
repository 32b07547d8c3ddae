"""The changes that tasks and callbacks make to a durable actor. `test_endings.py` has the basic cases."""

import asyncio
import gc
import logging
from collections import Counter, deque
from dataclasses import dataclass, field

import pytest

import odeon
from scripted import NOTES, Note, Scripted, awaiting, call


@dataclass
class Job:
    steps: list[str] = field(default_factory=list)
    is_done: bool = False


class Read(odeon.Message[None]): ...


class Always(Scripted, name="changes.always", durable="always"):
    jobs: dict[str, Job] = {"a": Job()}

    @odeon.reads
    async def read(self, _: Read):
        await self._while_reading()


class Lazy(Always, name="changes.lazy", durable=True, within="10s"): ...


class Atomic(Always, name="changes.atomic", transactional=True): ...


class Blocking(Atomic, name="changes.blocking", blocking=True): ...


STATE = call(lambda actor: [actor.notes, actor.jobs["a"].steps, actor.jobs["a"].is_done])


def replying_later(work):
    """Returns a message whose reply is the result of the task `work(actor)`."""

    async def task(actor, reply):
        reply.send(await work(actor))

    async def handler(actor):
        actor.ctx.spawn(task(actor, actor.ctx.defer()[0]))

    return awaiting(handler)


class Worker:
    """A task that keeps an object of the state. The test decides when it changes the object and when it replies."""

    async def start(self, ref):
        self._orders, self._steps = asyncio.Queue(), asyncio.Queue()
        self._ask = asyncio.create_task(ref.ask(replying_later(self._work)))
        await self._steps.get()
        return self

    async def _work(self, actor):
        job = actor.jobs["a"]
        self._steps.put_nowait(None)
        while step := await self._orders.get():
            job.steps.append(step)
            self._steps.put_nowait(None)
        return job.steps

    async def change(self, step):
        self._orders.put_nowait(step)
        await self._steps.get()

    async def reply(self):
        self._orders.put_nowait(None)
        return await self._ask


@pytest.mark.parametrize(("cls", "delay"), [(Always, 0), (Lazy, "10s")])
async def test_a_change_without_a_reply_is_saved(system, cls, delay):
    ref, proceed, tasks = system.named(cls, 1), asyncio.Event(), []

    async def work(actor):
        await proceed.wait()
        actor.notes.append("task")

    await ref.ask(call(lambda actor: tasks.append(actor.ctx.spawn(work(actor)))))
    await system.advance(delay)
    proceed.set()
    await tasks[0]
    await system.advance(delay)
    await system.crash(ref)
    assert await ref.ask(NOTES) == ["task"]


async def test_the_changes_of_a_running_task_reach_the_disk(tmp_path):
    async with odeon.local(states=tmp_path) as system, asyncio.timeout(10):
        worker = await Worker().start(system.named(Always, 1))
        for step in ("first step", "second step"):
            await worker.change(step)
            while not any(step.encode() in file.read_bytes() for file in tmp_path.glob("*.state")):
                await asyncio.sleep(0.01)
        await worker.reply()


@pytest.mark.parametrize("is_on_thread", [False, True])
async def test_the_reply_of_a_callback_waits_for_its_change(system, is_on_thread):
    ref, loop = system.named(Always, 1), asyncio.get_running_loop()
    deferred = loop.create_future()
    ask = asyncio.create_task(ref.ask(call(lambda actor: deferred.set_result((actor, actor.ctx.defer()[0])))))

    def callback(actor, reply):
        actor.notes.append("callback")
        reply.send(1)

    if is_on_thread:
        await asyncio.to_thread(callback, *await deferred)
    else:
        loop.call_soon(callback, *await deferred)
    assert await ask == 1
    await system.crash(ref)
    assert await ref.ask(NOTES) == ["callback"]


async def test_a_deferred_reply_fails_when_its_actor_ends(system):
    ref, deferred = system.named(Always, 1), asyncio.Future()
    ask = asyncio.create_task(ref.ask(call(lambda actor: deferred.set_result(actor.ctx.defer()[0]))))
    reply = await deferred
    await system.crash(ref)
    with pytest.raises(odeon.ActorStopped) as failed:
        await ask
    assert failed.value.may_have_run
    reply.send("too late")


async def test_a_task_that_fails_before_its_reply_fails_the_ask_at_once(system, caplog):
    async def work(_):
        await asyncio.create_task(asyncio.to_thread(int, "not a number"))

    caplog.set_level(logging.CRITICAL, "odeon")  # pytest would keep the traceback, and with it the reply.
    gc.disable()
    try:
        with pytest.raises(odeon.Handler):
            await system.named(Always, 1).ask(replying_later(work))
    finally:
        gc.enable()


async def test_a_change_that_cannot_be_saved_is_not_acknowledged(system):
    worker = await Worker().start(system.named(Always, 1))
    await worker.change(1)
    with pytest.raises(odeon.Decode, match=r"steps\[0\]: expected str"):
        await worker.reply()


async def test_a_reply_does_not_wait_for_a_handler_that_reads(system):
    ref = system.named(Always, 1)
    worker = await Worker().start(ref)

    async def while_reading():
        await worker.change("task")
        await worker.reply()

    await ref.ask(call(lambda actor: setattr(actor, "_while_reading", while_reading)))
    await ref.ask(Read())
    await system.crash(ref)
    assert await ref.ask(STATE) == [[], ["task"], False]


async def test_a_reply_after_a_delivery_does_not_wait_for_a_lazy_save(system):
    async def work(reply):
        await system.settle()
        reply.send(1)

    def handler(actor):
        actor.ctx.deliver(actor.ctx.named(Always, 1), Note("delivered"))
        actor.ctx.spawn(work(actor.ctx.defer()[0]))

    assert await system.named(Lazy, 1).ask(call(handler)) == 1


async def test_a_rollback_keeps_the_objects_that_a_task_holds(system):
    ref = system.named(Atomic, 1)
    worker = await Worker().start(ref)

    def handler(actor):
        job, actor.jobs = actor.jobs.pop("a"), {}
        job.steps.append("handler")
        job.is_done = True
        raise ValueError

    with pytest.raises(odeon.Handler):
        await ref.ask(call(handler))
    await worker.change("task")
    assert await worker.reply() == ["task"]
    await system.crash(ref)
    assert await ref.ask(STATE) == [[], ["task"], False]


async def test_a_rollback_keeps_what_a_task_has_changed_meanwhile(system):
    ref = system.named(Atomic, 1)
    worker = await Worker().start(ref)

    async def handler(actor):
        actor.notes.append("handler")
        await worker.change("during")
        actor.jobs["a"].steps.append("handler")
        raise ValueError

    with pytest.raises(odeon.Handler, match="ValueError"):
        await ref.ask(awaiting(handler))
    await worker.change("after")
    assert await worker.reply() == ["during", "after"]
    await system.crash(ref)
    assert await ref.ask(STATE) == [[], ["during", "after"], False]


@pytest.mark.parametrize("cls", [Atomic, Blocking])
async def test_the_actor_restarts_if_a_task_has_built_on_a_change_that_is_undone(system, cls):
    ref, loop = system.named(cls, 1), asyncio.get_running_loop()
    worker = await Worker().start(ref)

    async def handler(actor):
        actor.jobs["a"].steps.append("handler")
        await worker.change("task")
        raise ValueError

    blocking = call(lambda actor: asyncio.run_coroutine_threadsafe(handler(actor), loop).result())
    with pytest.raises(odeon.Handler, match="a task has changed `jobs`"):
        await ref.ask(blocking if cls is Blocking else awaiting(handler))
    with pytest.raises(odeon.ActorStopped):
        await worker.reply()
    assert await ref.ask(STATE) == [[], [], False]


async def test_a_rollback_undoes_the_tasks_that_the_handler_has_awaited(system):
    async def work(actor):
        actor.notes.append("task")

    async def handler(actor):
        await asyncio.gather(work(actor), actor.ctx.spawn(work(actor)))
        raise ValueError

    ref = system.named(Atomic, 1)
    with pytest.raises(odeon.Handler, match=r"ValueError$"):
        await ref.ask(awaiting(handler))
    assert await ref.ask(NOTES) == []


@dataclass
class Board:
    queue: deque[Job]
    counts: Counter[str]
    pair: tuple[set[int], list[int]]


class WithBoard(Scripted, name="changes.board", durable="always", transactional=True, state="board"):
    board: Board = Board(deque([Job()]), Counter(a=2), ({1}, [1]))


async def test_a_rollback_restores_every_kind_of_collection_in_place(system):
    ref, seen = system.named(WithBoard, 1), []
    look = call(lambda actor: seen.append([board := actor.board, board.queue, *board.queue, board.counts, *board.pair]))

    def handler(actor):
        board, actor.board = actor.board, None
        board.queue.pop().is_done = True
        board.counts["a"] += 1
        board.pair[0].add(2)
        board.pair[1].clear()

    await ref.tell(call(lambda actor: actor.ctx.spawn(asyncio.Event().wait())))
    await ref.ask(look)
    with pytest.raises(odeon.Decode, match="undone"):
        await ref.ask(call(handler))
    await ref.ask(look)
    assert seen[1][0] == WithBoard.board and list(map(id, seen[0])) == list(map(id, seen[1]))


async def test_a_busy_task_does_not_keep_a_test_system_from_settling(system):
    async def spin():
        while True:
            await asyncio.sleep(0)

    await system.named(Always, 1).tell(call(lambda actor: actor.ctx.spawn(spin())))
    await system.advance("1m")
