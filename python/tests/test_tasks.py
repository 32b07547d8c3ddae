"""Tasks end with their actor. `test_cluster.py` has the test with a real lease."""

import asyncio
import contextlib

import pytest

import odeon
from scripted import NOTES, Note, Scripted, awaiting, call

STARTS = {
    "handler": lambda work: awaiting(lambda _: work()),
    "gather": lambda work: awaiting(lambda _: asyncio.gather(work())),
    "spawn": lambda work: call(lambda actor: actor.ctx.spawn(work())),
    "create_task": lambda work: call(lambda _: asyncio.create_task(work())),
}


@pytest.mark.parametrize("start", STARTS)
async def test_a_killed_actors_task_can_only_clean_up_even_if_it_ignores_the_cancellation(system, start):
    actor, other = system.named(Scripted, 1), await system.create(Scripted)
    began, proceed, closed, steps = asyncio.Event(), asyncio.Event(), asyncio.Event(), []

    async def stubborn():
        began.set()
        try:
            await proceed.wait()
            steps.append("resumed")
        except asyncio.CancelledError:
            while True:
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(0)
                    steps.append("cleaned up")
                    with pytest.raises(odeon.ActorStopped):
                        other.try_tell(Note("from the dead"))
                    await asyncio.Event().wait()
        finally:
            closed.set()

    await actor.tell(STARTS[start](stubborn))
    await began.wait()
    proceed.set()
    await system.crash(actor)
    await asyncio.wait_for(closed.wait(), 10)
    assert (set(steps), await other.ask(NOTES)) == ({"cleaned up"}, [])


async def test_the_tasks_of_a_stopping_actor_can_clean_up(system):
    actor, other = system.named(Scripted, 1), await system.create(Scripted)

    async def tidy():
        try:
            await asyncio.Event().wait()
        finally:
            await other.ask(Note("cleaned up"))

    await actor.tell(STARTS["spawn"](tidy))
    await system.settle()
    actor.stop()
    await system.settle()
    assert await other.ask(NOTES) == ["cleaned up"]


@pytest.mark.parametrize(("options", "start"), [({"global_name": "a"}, odeon.detach), ({}, asyncio.create_task)])
async def test_a_shared_task_outlives_the_actor(system, options, start):
    actor, proceed, tasks = await system.create(Scripted, **options), asyncio.Event(), []
    await actor.ask(call(lambda _: tasks.append(start(proceed.wait()))))
    await system.crash(actor)
    proceed.set()
    assert await tasks[0] is True


async def test_a_task_may_ask_its_actor_but_cannot_act_as_a_handler(system):
    async def work(actor):
        await actor.ctx.me.ask(Note("from the task"))
        actor.ctx.defer()

    actor, tasks = system.named(Scripted, 1), []
    await actor.ask(call(lambda actor: tasks.append(actor.ctx.spawn(work(actor)))))
    with pytest.raises(odeon.Unsupported, match="not in its tasks"):
        await tasks[0]
    assert await actor.ask(NOTES) == ["from the task"]
