"""A handler of a durable actor is atomic. `crates/odeon/tests/local/atomic` has the same tests for Rust."""

import asyncio
import logging

import pytest

import odeon
from scripted import DIVIDE_BY_ZERO, NOTES, Await, Note, Scripted, awaiting, call

HOOK_CHANGES = {}


class CauseChange(odeon.Message[None]):
    script: int


class CauseEffect(odeon.Message[None]): ...


class Subject(Scripted, name="atomic.subject", durable=True):
    count: int = 0
    rows: odeon.Table[int, str] = odeon.Table()

    @staticmethod
    @odeon.task()
    async def cause_change(cause: CauseChange, task: odeon.Task) -> Await:
        return Await(cause.script)

    @staticmethod
    @odeon.task()
    async def cause_effect(_: CauseEffect, task: odeon.Task) -> Note:
        return Note("task")

    async def _hook(self, name):
        if change := HOOK_CHANGES.pop(name, None):
            await change(self)

    async def started(self):
        await self._hook("started")

    async def returned(self, _):
        await self._hook("returned")

    async def child_exited(self, _):
        await self._hook("child_exited")

    async def stopping(self):
        await self._hook("stopping")


class Crashing(Subject, name="atomic.crashing", on_error="crash"): ...


async def stop_a_child(actor):
    (await actor.ctx.create(Scripted)).stop()


async def saved_effects(actor):
    row = await actor.rows.get(0)
    return actor.notes + ([row] if row else [])


# Each source is a function from the change to the message that causes it.
HANDLERS = {
    "ask": awaiting,
    "tell": awaiting,
    "timer": lambda change: call(lambda actor: actor.ctx.after(0, awaiting(change))),
    "reminder": lambda change: call(lambda actor: actor.ctx.remind("change", 0, awaiting(change))),
    "delivery": lambda change: call(lambda actor: actor.ctx.deliver(actor.ctx.me, awaiting(change))),
    "task outcome": lambda change: call(lambda actor: actor.ctx.run_task("change", CauseChange(call(change).script))),
}
HOOKS = {
    "started": lambda _: NOTES,
    "returned": lambda _: call(lambda actor: actor.ctx.named(Scripted, 1).try_tell(DIVIDE_BY_ZERO)),
    "child_exited": lambda _: awaiting(stop_a_child),
    "stopping": lambda _: call(lambda actor: actor.ctx.stop()),
}
EFFECTS = ["delivery", "field", "publish", "reminder", "row", "task", "tell"]


@pytest.mark.parametrize("ending", ["reply", "error", "panic", "kill", "unsavable"])
@pytest.mark.parametrize("source", HANDLERS | HOOKS)
async def test_all_effects_of_a_change_happen_or_none(system, source, ending):
    attempted = asyncio.Event()
    subject = system.named(Crashing if ending == "panic" else Subject, 1)
    witness = system.named(Scripted, "witness")

    async def change(actor):
        if attempted.is_set():
            return  # A repeated handler does nothing.
        actor.notes.append("field")
        actor.rows.insert(0, "row")
        await witness.tell(Note("tell"))
        system.topic(Note, "effects").publish(Note("publish"))
        actor.ctx.deliver(witness, Note("delivery"))
        actor.ctx.remind("effect", "1s", Note("reminder"))
        actor.ctx.run_task("effect", CauseEffect())
        attempted.set()
        if ending == "kill":
            await asyncio.Event().wait()
        if ending == "unsavable":
            actor.count = 0.5
        elif ending != "reply":
            raise ValueError("a planned failure")

    await witness.ask(awaiting(lambda actor: actor.ctx.subscribe(system.topic(Note, "effects"))))
    HOOK_CHANGES[source] = change
    message = (HANDLERS | HOOKS)[source](change)

    async def cause():
        await (subject.ask(message) if source == "ask" else subject.tell(message))
        await system.settle()

    sent = asyncio.create_task(cause())
    await asyncio.wait_for(attempted.wait(), 20)
    if ending == "kill":
        subject.kill()
    await asyncio.gather(sent, return_exceptions=True)
    await system.settle()
    await system.crash(subject)
    await system.advance("2m")

    effects = await subject.ask(awaiting(saved_effects)) + await witness.ask(NOTES)
    # The last save follows `stopping` even if it raises an exception.
    is_kept = ending == "reply" or (source == "stopping" and ending == "error")
    assert sorted(effects) == (EFFECTS if is_kept else [])


class Bank(Scripted, name="atomic.bank", durable=True):
    a: int = 100
    b: int = 0


class Cached(Bank, name="atomic.cached"):
    _calls: int = 0


class Explicit(Cached, name="atomic.explicit", transactional=True): ...


class Keeping(Cached, name="atomic.keeping", transactional=False): ...


class Lazy(Cached, name="atomic.lazy", within="1s"): ...


BALANCES = call(lambda bank: [bank.a, bank.b])


def half_transfer(bank):
    bank._calls += 1
    bank.a -= 40
    raise ValueError("interrupted")


@pytest.mark.parametrize(("cls", "a", "calls"), [(Cached, 100, 0), (Explicit, 100, 1), (Keeping, 60, 1), (Lazy, 60, 1)])
async def test_a_handler_that_fails_is_undone_as_its_class_declares(system, cls, a, calls):
    bank = system.named(cls, 1)
    await bank.ask(BALANCES)
    with pytest.raises(odeon.Handler, match="interrupted"):
        await bank.ask(call(half_transfer))
    assert await bank.ask(call(lambda bank: [bank.a, bank._calls])) == [a, calls]


@pytest.mark.parametrize("cls", [Bank, Keeping])
@pytest.mark.parametrize(
    ("field", "value", "error"), [("a", 0.5, odeon.Decode), ("notes", ["x" * (2 << 20)], odeon.TooBig)], ids=str
)
async def test_a_message_whose_state_cannot_be_saved_fails_and_is_undone(system, cls, field, value, error):
    bank = system.named(cls, 1)
    await bank.ask(call(lambda bank: setattr(bank, "b", 1)))
    with pytest.raises(error, match=rf"\b{field}\b.*undone"):
        await bank.ask(call(lambda bank: (setattr(bank, "b", 2), setattr(bank, field, value))[0]))
    assert await bank.ask(BALANCES) == [100, 1]


@pytest.mark.parametrize("cls", [Bank, Keeping])
async def test_a_first_message_whose_state_cannot_be_saved_leaves_no_actor_and_no_key(system, cls):
    grow = call(lambda bank: setattr(bank, "notes", ["x" * (2 << 20)]))
    for key in (None, "k", "k"):
        with pytest.raises(odeon.TooBig):
            await system.named(cls, 1).ask(grow, idempotency_key=key)
    await system.settle()
    assert [key async for key in system.keys(cls)] == []


async def test_a_task_whose_change_cannot_be_saved_restarts_its_actor(system, caplog):
    async def halve(bank):
        bank.b = 7
        bank.a /= 3

    bank = system.named(Bank, 1)
    with caplog.at_level(logging.CRITICAL):
        await asyncio.gather(bank.ask(call(lambda bank: bank.ctx.spawn(halve(bank)) and None)), return_exceptions=True)
        await system.settle()
    assert await bank.ask(BALANCES) == [100, 0]


@pytest.mark.parametrize("has_task", [False, True])
async def test_a_failure_returns_to_the_handlers_own_save(system, has_task):
    async def save_and_fail(bank):
        bank.a += 1
        await bank.ctx.save()
        bank.b += 1
        raise ValueError("interrupted")

    bank = system.named(Bank, 1)
    if has_task:
        await bank.ask(call(lambda bank: bank.ctx.spawn(asyncio.Event().wait()) and None))
    with pytest.raises(odeon.Handler):
        await bank.ask(awaiting(save_and_fail))
    await bank.ask(call(lambda bank: bank.ctx.deliver(bank.ctx.me, awaiting(save_and_fail))))
    await bank.ask(call(lambda bank: bank.ctx.remind("once", 0, awaiting(save_and_fail))))
    await system.advance("10m")
    assert await bank.ask(call(lambda bank: [bank.a, bank.b, bank.notes])) == [103, 0, []]


@pytest.mark.parametrize("wrap", [lambda ask: ask, lambda ask: asyncio.wait_for(asyncio.ensure_future(ask), 20)])
async def test_an_ask_releases_the_earlier_tells_but_not_the_later_ones(system, wrap):
    witness = system.named(Scripted, 1)

    async def tell_and_ask(_):
        await witness.tell(Note("before"))
        seen = await wrap(witness.ask(NOTES))
        await witness.tell(Note("after"))
        raise ValueError(seen)

    with pytest.raises(odeon.Handler, match="before"):
        await system.named(Bank, 1).ask(awaiting(tell_and_ask))
    assert await witness.ask(NOTES) == ["before"]


async def test_the_tell_of_a_task_follows_the_commit_of_its_change(system):
    async def change_and_tell(bank):
        bank.a = 1
        await inbox.ref.tell(Note("changed"))
        await asyncio.Event().wait()

    bank = system.named(Bank, 1)
    with system.inbox(Note) as inbox:
        await bank.tell(call(lambda bank: bank.ctx.spawn(change_and_tell(bank)) and None))
        await asyncio.wait_for(inbox.next(), 20)
    bank.kill()
    await system.settle()
    assert await bank.ask(BALANCES) == [1, 0]


async def test_a_reset_keeps_subscriptions_tables_and_the_mailbox(system):
    class Listener(Subject, name="atomic.listener"):
        _cache: int = 0

    async def subscribe(actor):
        actor.rows.insert(0, "row")
        await actor.ctx.subscribe(system.topic(Note, "events"))

    listener = system.named(Listener, 1)
    await listener.ask(awaiting(subscribe))
    for text in "abc":
        await listener.tell(DIVIDE_BY_ZERO)
        system.topic(Note, "events").publish(Note(text))
    await system.settle()
    assert await listener.ask(awaiting(saved_effects)) == ["a", "b", "c", "row"]
