"""Each source of a change with each ending: nothing that was acknowledged is undone, and all work finishes.

`crates/odeon/tests/link/endings` has the same table for Rust.
"""

import asyncio

import pytest

import odeon
from scripted import DIVIDE_BY_ZERO, NOTES, Scripted, awaiting, call


class Plain(Scripted, name="endings.plain", durable=True, transactional=False):
    async def _hook(self, name):
        if change := HOOK_CHANGES.get((self.ctx.key, name)):
            await change(self)

    async def returned(self, _):
        await self._hook("returned")

    async def child_exited(self, _):
        await self._hook("child_exited")

    async def stopping(self):
        await self._hook("stopping")


class Transactional(Plain, name="endings.transactional", transactional=True): ...


class CrashingPlain(Plain, name="endings.crashing_plain", on_error="crash"): ...


class CrashingTransactional(Transactional, name="endings.crashing_transactional", on_error="crash"): ...


async def stop_a_child(actor):
    (await actor.ctx.create(Scripted)).stop()


HOOK_CHANGES = {}
CRASHING = {Plain: CrashingPlain, Transactional: CrashingTransactional}

# Each source is a function from the change to the message that causes it.
HANDLERS = {
    "ask": awaiting,
    "tell": awaiting,
    "timer": lambda change: call(lambda actor: actor.ctx.after(0, awaiting(change))),
    "reminder": lambda change: call(lambda actor: actor.ctx.remind("change", 0, awaiting(change))),
    "delivery": lambda change: call(lambda actor: actor.ctx.deliver(actor.ctx.me, awaiting(change))),
}
HOOKS = {
    "returned-tell": lambda _: call(lambda actor: actor.ctx.named(Scripted, 1).try_tell(DIVIDE_BY_ZERO)),
    "returned-delivery": lambda _: call(lambda actor: actor.ctx.deliver(actor.ctx.named(Scripted, 1), DIVIDE_BY_ZERO)),
    "child_exited": lambda _: awaiting(stop_a_child),
    "stopping": lambda _: call(lambda actor: actor.ctx.stop()),
}
TASKS = {
    "spawn": lambda change: call(lambda actor: actor.ctx.spawn(change(actor))),
    "create_task": lambda change: call(lambda actor: asyncio.create_task(change(actor))),
}
SOURCES = HANDLERS | HOOKS | TASKS


def is_kept(cls, source, ending):
    """Returns whether the change of the first attempt is saved."""
    if source in TASKS:
        return ending != "kill"
    if ending == "error":
        return source == "stopping" if source in HOOKS else cls is Plain
    return ending == "reply"


def is_retried(source, ending):
    if source == "delivery":
        return ending in ("panic", "kill")
    return source in ("reminder", "returned-delivery") and ending != "reply"


async def acknowledged(ask):
    """Returns the value that an ask has acknowledged, or `None` if it has failed properly."""
    try:
        return await ask
    except odeon.Error as error:
        assert error.may_have_run and not isinstance(error, odeon.Deadline), repr(error)
        return None


@pytest.mark.parametrize("key", [None, "keyed"])
@pytest.mark.parametrize("ending", ["reply", "error", "panic", "kill"])
@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("cls", [Plain, Transactional])
async def test_nothing_acknowledged_is_undone(system, cls, source, ending, key):
    deferred, has_changed = asyncio.Future(), asyncio.Event()

    async def change(actor):
        actor.notes.append("changed")
        if has_changed.is_set():
            return 1  # Only the first attempt has the planned ending.
        has_changed.set()
        reply.send(1)
        if ending == "kill":
            actor.ctx.me.kill()
            await asyncio.Event().wait()
        if ending != "reply":
            raise ValueError("a planned failure")
        return 1

    HOOK_CHANGES[source, source.partition("-")[0]] = change
    ledger = system.named(CRASHING[cls] if ending == "panic" else cls, source)
    wait = call(lambda actor: deferred.set_result(actor.ctx.defer()[0]))
    waiter = asyncio.create_task(acknowledged(ledger.ask(wait, idempotency_key=key)))
    reply = await deferred

    if source == "ask":
        assert await acknowledged(ledger.ask(SOURCES[source](change))) == (1 if ending == "reply" else None)
    else:
        await ledger.tell(SOURCES[source](change))
    await system.settle()
    kept = is_kept(cls, source, ending)
    assert await waiter == (1 if kept else None)

    await system.crash(ledger)
    await system.advance("1m")
    assert len(await ledger.ask(NOTES)) == kept + is_retried(source, ending)


@pytest.mark.parametrize(("receiver", "may_have_run"), [(Plain, True), (Transactional, False)])
async def test_the_sender_learns_whether_a_rejected_delivery_was_undone(system, receiver, may_have_run):
    returned = []

    class Sender(Scripted, name="endings.sender", durable="always"):
        def returned(self, back):
            returned.append(back)

    to = system.named(receiver, 1)
    await system.named(Sender, 1).ask(call(lambda actor: actor.ctx.deliver(to, DIVIDE_BY_ZERO)))
    await system.settle()
    assert [back.error.may_have_run for back in returned] == [may_have_run]
    assert returned[0].may_have_run == may_have_run == bool(await to.ask(NOTES))
