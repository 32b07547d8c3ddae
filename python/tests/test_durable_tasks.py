"""Durable tasks, pipes and schedules."""

import sys

import pytest

import odeon
import payer
from hosts import dev_cluster, until
from payer import CALLS, RELEASED, Answer, Block, Call, Cancel, Lookup, Outcomes, Payer, Schedule


@pytest.fixture(autouse=True)
def forget_calls():
    CALLS.clear()


async def outcomes(system, *messages, after="10m"):
    actor = system.named(Payer, 1)
    for message in messages:
        await actor.ask(message)
        await system.settle()
    await system.advance(after)
    return await actor.ask(Outcomes())


@pytest.mark.parametrize(
    ("how", "attempts", "expected"),
    [
        ("flaky", 3, "flaky"),
        ("down", 3, "3 True ConnectionError: reset"),
        ("31", 3, "3 True the attempt has exceeded the task's `timeout` of 30s"),
        ("refused", 1, "1 False Permanent: refused"),
        ("group", 1, "1 False Permanent: refused"),
        ("mixed group", 3, "3 True ConnectionError: reset"),
        ("large", 1, "the limit is 524288"),
        ("number", 1, "a task has to return a message or None, not int"),
        ("ill-typed", 1, "1 True the task has run, but its result cannot be used"),
    ],
)
async def test_a_task_has_one_id_and_one_outcome(system, how, attempts, expected):
    [outcome] = await outcomes(system, Call(how))
    assert expected in outcome
    assert (len(CALLS), len(set(CALLS))) == (attempts, 1)


async def test_a_crash_ends_the_attempt_and_the_task_continues(system):
    assert await outcomes(system, Call("20"), after="10s") == []
    await system.crash(system.named(Payer, 1))
    assert await outcomes(system) == ["20"]
    assert CALLS[1:] == [CALLS[0], "woken"]


async def test_undone_cancelled_and_silent_tasks_have_no_outcome(system):
    with pytest.raises(odeon.Handler):
        await outcomes(system, Call("undone"))
    assert await outcomes(system, Call("20"), Cancel("20"), Call("silent"), Call("silent")) == []
    assert len(set(CALLS)) == 3


async def test_a_shared_pool_outlives_the_attempt_that_opens_it(system):
    assert await outcomes(system, Call("pool"), Call("pool")) == ["pool", "pool"]
    assert CALLS.count("opened") == 1


async def test_a_blocking_task_does_not_block_the_actor(system):
    await system.named(Payer, 1).ask(Block())
    assert await system.named(Payer, 1).ask(Lookup(0.05)) == "found"
    assert "released" not in await system.named(Payer, 1).ask(Outcomes())
    RELEASED.set()
    assert sorted(await outcomes(system)) == ["piped", "released"]


async def test_a_forgotten_return_is_a_failure(system):
    system.fake_task(Block, lambda _: None)
    [outcome] = await outcomes(system, Block())
    assert "its result cannot be used" in outcome and "Answer" in outcome and "None" in outcome


async def test_a_fake_replaces_a_task(system):
    system.fake_task(Call, lambda call, task: Answer(f"{task.actor} {task.key}"))
    assert await outcomes(system, Call("down")) == ["test.payer/1 down"]


async def test_a_schedule_follows_its_zone_and_an_invalid_one_is_refused(system):
    await system.advance("298d")
    await outcomes(system, Schedule("30 2 * * *", "Europe/Berlin"), after=0)
    with pytest.raises(odeon.Handler, match="ValueError: there is no time zone"):
        await outcomes(system, Schedule("30 2 * * *", "Berlin"))
    assert await outcomes(system, after="3d") == ["10-26 00:30", "10-27 00:30", "10-28 01:30"]


async def test_wrong_declarations_are_explained(system):
    class WithSelf(odeon.Actor, name="test.with_self", durable=True):
        @odeon.task
        async def call(self, call: Call): ...

    class NotDurable(odeon.Actor, name="test.not_durable"):
        @odeon.task
        async def call(call: Call): ...

    for cls, text in [(WithSelf, "It has no `self`"), (NotDurable, "Add `durable`")]:
        with pytest.raises(TypeError, match=text):
            system.named(cls, 1)


def test_a_declared_actor_starts_and_its_task_survives_the_exit_of_its_worker():
    with dev_cluster() as cluster:
        cluster.odeon("run", sys.executable, "--", payer.__file__)
        until(lambda: cluster.run("inspect", "test.payer/declared").returncode == 0)
        cluster.run("tell", "test.payer/declared", "Call", '{"how": "exits"}')
        until(lambda: '["exits"]' in cluster.run("inspect", "test.payer/declared").stdout)
        assert cluster.odeon("tasks") == []
