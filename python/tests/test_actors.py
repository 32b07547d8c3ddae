"""Messages, the life cycle, troupes and live messaging in one process."""

import asyncio
import threading

import pytest

import odeon
from scripted import DIVIDE_BY_ZERO, NOTES, Note, Scripted, awaiting, call


class Small(Scripted, name="test.small", mailbox=2): ...


class Fragile(Scripted, name="test.fragile", on_error="crash"): ...


class Blocking(Scripted, name="test.blocking", blocking=True):
    def __init__(self):
        self.thread = threading.current_thread()


class Numbered(Scripted, name="test.numbered"):
    def __init__(self, number: int):
        if number < 0:
            raise odeon.NotFound
        self.notes = [str(10 // number)]


async def test_tells_keep_their_order_under_backpressure(system):
    actor, texts = await system.create(Small), [str(number) for number in range(600)]
    for text in texts:
        await actor.tell(Note(text))
    assert await actor.ask(NOTES) == texts
    with pytest.raises(odeon.Full) as full:
        for text in texts:
            actor.try_tell(Note(text))
    assert not full.value.may_have_run


async def test_an_async_handler_finishes_before_the_next_message(system):
    async def slowly(actor):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await asyncio.Event().wait()
        actor.notes.append("first")

    actor = system.named(Scripted, "a")
    await actor.tell(awaiting(slowly))
    await actor.tell(Note("second"))
    assert await actor.ask(NOTES) == ["first", "second"]
    assert await system.named(Scripted, "b").ask(NOTES) == [], "the default list is not shared"


@pytest.mark.parametrize("cls", [Scripted, Blocking])
async def test_an_exception_fails_the_ask_and_the_actor_continues(system, caplog, cls):
    actor = await system.create(cls)
    with pytest.raises(odeon.Handler, match="ZeroDivisionError") as failed:
        await actor.ask(DIVIDE_BY_ZERO)
    assert failed.value.may_have_run and "1 / 0" in caplog.text
    with pytest.raises(odeon.Handler, match="the reply to Call"):
        await actor.ask(call(lambda _: object()))
    assert await actor.ask(NOTES) == ["failing"]


async def test_a_crashing_child_restarts_and_then_its_parent_is_notified(system):
    async def create(parent):
        return (await parent.ctx.create(Fragile, restart=odeon.Restart(1, "1m"))).address

    parent = await system.create(Scripted)
    child = system.reference(await parent.ask(awaiting(create)))
    await child.tell(DIVIDE_BY_ZERO)
    assert await child.ask(call(lambda actor: [actor.notes, actor.ctx.parent == parent])) == [[], True]
    await child.tell(DIVIDE_BY_ZERO)
    await system.settle()
    assert await parent.ask(NOTES) == ["child panicked: ZeroDivisionError: division by zero"]


async def test_the_key_or_the_arguments_go_to_the_constructor(system):
    assert await system.named(Numbered, 5).ask(NOTES) == ["2"]
    await system.create(Numbered, 2, global_name="test.numbered/x")
    assert await (await system.find(Numbered, "x")).ask(NOTES) == ["5"]
    for key, error, text in [
        (0, odeon.StartFailed, "ZeroDiv"),
        ("y", odeon.StartFailed, "number"),
        (-1, odeon.NotFound, "not"),
    ]:
        with pytest.raises(error, match=text):
            await system.named(Numbered, key).ask(NOTES)
    with pytest.raises(TypeError, match=r"Numbered.__init__\(number\): expected int"):
        await system.create(Numbered, "2")


async def test_a_cycle_of_asks_is_refused_and_deadlines_are_inherited(system):
    one, two = system.named(Scripted, 1), system.named(Scripted, 2)
    back = awaiting(lambda _: asyncio.gather(one.ask(NOTES)))
    with pytest.raises(odeon.Handler, match=r"Cycle: .*scripted/1 → test.scripted/2 → test.scripted/1"):
        await one.ask(awaiting(lambda _: two.ask(back)))
    facts = call(lambda actor: [actor.ctx.remaining <= 20, actor.ctx.sender == one])
    assert await one.ask(awaiting(lambda _: two.ask(facts, "1h")), 20) == [True, True]
    with pytest.raises(odeon.Deadline, match=r"scripted\.Await"):
        await one.ask(awaiting(lambda _: asyncio.Event().wait()), "20ms")


async def test_a_reply_can_be_forwarded_or_deferred(system):
    one, two, waiting = system.named(Scripted, 1), system.named(Scripted, 2), []
    assert await one.ask(call(lambda actor: actor.ctx.forward(two, call(lambda other: other.ctx.key)))) == "2"
    with pytest.raises(odeon.Handler, match="same reply type"):
        await one.ask(call(lambda actor: actor.ctx.forward(two, Note(""))))
    assert await one.ask(call(lambda actor: actor.ctx.defer()[0].send("early"))) == "early"
    defer, reply = call(lambda actor: waiting.append(actor.ctx.defer()[0])), call(lambda _: waiting.pop().send("late"))
    assert await asyncio.gather(one.ask(defer), one.ask(reply)) == ["late", None]
    with pytest.raises(odeon.Handler, match="without replying"):
        await one.ask(call(lambda actor: actor.ctx.defer()[1]))


async def test_an_unhandled_tell_is_returned(system):
    sender, receiver, returned = await system.create(Scripted), await system.create(Scripted), system.returned()
    await receiver.tell(DIVIDE_BY_ZERO)
    assert (await anext(returned)).error.may_have_run
    await sender.ask(call(lambda _: (receiver.stop(), receiver.try_tell(Note("late")))))
    await system.settle()
    assert await sender.ask(NOTES) == ["returned actor_stopped Note(text='late')"]


async def test_timers_follow_the_test_clock(system):
    def set_timers(actor):
        actor.ctx.every("1m", Note("tick"))
        actor.ctx.after(90, Note("once"))
        actor.ctx.cancel(actor.ctx.after(1, Note("never")))

    actor = await system.create(Scripted)
    await actor.ask(call(set_timers))
    await system.advance("2m")
    assert await actor.ask(NOTES) == ["tick", "once", "tick"]


async def test_a_blocking_actor_has_one_thread_and_may_block_on_asks(system):
    actor, other = await system.create(Blocking), await system.create(Scripted)
    threads = []
    script = call(lambda actor: threads.extend([actor.thread, threading.current_thread()]) or other.blocking.ask(NOTES))
    assert await actor.ask(script) == []
    assert threads[0] is threads[1] is not threading.current_thread()
    await system.crash(actor)
    threads[0].join(10)
    assert not threads[0].is_alive()
    with pytest.raises(odeon.Handler, match="would stop the event loop"):
        await other.ask(call(lambda _: actor.blocking.ask(NOTES)))


async def test_a_troupe_routes_by_key_and_broadcasts(system):
    members = system.members(await system.create(Scripted, troupe=odeon.Troupe(3, 3)))
    assert await members.broadcast(Note("all")) == 3
    for _ in range(2):
        await (await members.by_key("k")).tell(Note("k"))
    assert sorted([await one.ask(NOTES) for one in await members.all()]) == [["all"], ["all"], ["all", "k", "k"]]


async def test_actors_and_programs_watch(system):
    watcher, target = system.named(Scripted, 1), system.named(Scripted, 2)
    await target.ask(NOTES)
    await watcher.ask(call(lambda actor: actor.ctx.watch(target)))
    terminated = system.watch(target)
    await system.crash(target)
    assert (await terminated).cause.kind == "Killed"
    assert await watcher.ask(NOTES) == ["test.scripted/2 Killed"]


async def test_a_topic_reaches_actors_and_programs_and_counts_what_they_miss(system):
    topic, actor = system.topic(Note, "news"), await system.create(Scripted)
    await actor.ask(awaiting(lambda actor: actor.ctx.subscribe(topic)))
    with await topic.subscribe() as news:
        topic.publish(Note("a"))
        assert await news.next() == Note("a")
        await actor.ask(call(lambda actor: actor.ctx.unsubscribe(topic)))
        for _ in range(5000):
            topic.publish(Note("b"))
        counts = []
        while sum(counts) < 5000:
            counts.append(getattr(await news.next(), "count", 1))
        assert sum(counts) == 5000 > len(counts)
    assert await actor.ask(NOTES) == ["a"]


async def test_closing_an_inbox_wakes_its_reader_and_its_watchers(system):
    with system.inbox(Note) as inbox:
        await inbox.ref.tell(Note("a"))
        assert await inbox.next() == Note("a")
        reader, terminated = asyncio.create_task(inbox.next()), system.watch(inbox.ref)
        await asyncio.sleep(0)
    assert (await reader, (await terminated).cause.kind) == (None, "Stopped")


async def test_probes_and_fakes_stand_in_for_named_actors(system):
    probe = await system.probe(Note, named=(Scripted, 1))
    probe.will_reply(ValueError("no"))
    with pytest.raises(odeon.Handler, match="ValueError: no"):
        await system.named(Scripted, 1).ask(Note("a"))
    with pytest.raises(AssertionError):
        await probe.expect_none()
    assert await probe.expect() == Note("a")
    system.fake(Scripted, Numbered)
    assert await system.named(Scripted, 2).ask(NOTES) == ["5"]
