"""Durable state, workflows and schema evolution."""

import asyncio
from dataclasses import dataclass
from typing import Annotated

import pytest

import odeon
from scripted import DIVIDE_BY_ZERO, NOTES, Note, Scripted, awaiting, call


class Lazy(Scripted, name="test.lazy", durable=True, within="10s", idle="1m"): ...


class Always(Scripted, name="test.always", durable="always", expire="30d"): ...


class Atomic(Always, name="test.atomic", transactional=True): ...


async def test_a_crash_loses_only_what_was_not_saved(system):
    lazy, always = system.named(Lazy, 1), system.named(Always, 1)
    await lazy.ask(Note("timer"))
    await system.advance("10s")
    await system.crash(lazy)
    await lazy.ask(awaiting(lambda actor: actor.notes.append("save") or actor.ctx.save()))
    for actor in (lazy, always):
        await actor.ask(Note("last"))
        await system.crash(actor)
    assert (await lazy.ask(NOTES), await always.ask(NOTES)) == (["timer", "save"], ["last"])


async def test_an_idle_actor_is_deactivated_unless_it_has_a_task(system):
    idle, busy, epoch = system.named(Lazy, 1), system.named(Lazy, 2), call(lambda actor: actor.ctx.epoch)
    await idle.ask(Note("kept"))
    await busy.tell(call(lambda actor: actor.ctx.spawn(asyncio.Event().wait())))
    before = await idle.ask(epoch), await busy.ask(epoch)
    await system.advance("5m")
    assert await idle.ask(epoch) > before[0] and await busy.ask(epoch) == before[1]
    assert await idle.ask(NOTES) == ["kept"]


async def test_reminders_and_deliveries_survive_a_crash(system):
    one, two = system.named(Always, 1), system.named(Atomic, 2)

    def begin(actor):
        actor.ctx.remind("pay", "90m", call(lambda actor: actor.ctx.deliver(two, Note("paid"))))
        actor.ctx.remind("fail", "100m", call(lambda actor: actor.ctx.deliver(two, DIVIDE_BY_ZERO)))
        actor.ctx.remind_every("tick", "1h", Note("tick"))
        actor.ctx.remind_at("never", actor.ctx.now(), Note("never"))
        actor.ctx.cancel_reminder("never")

    await one.ask(call(begin))
    await system.crash(one)
    await system.advance("2h")
    assert (await one.ask(NOTES), await two.ask(NOTES)) == (["tick", "returned handler None", "tick"], ["paid"])


async def test_a_transaction_undoes_an_exception_and_a_value_of_the_wrong_type(system):
    actor = system.named(Atomic, 1)
    await actor.ask(Note("kept"))
    for message, error, why in [
        (DIVIDE_BY_ZERO, odeon.Handler, "ZeroDiv"),
        (call(lambda actor: actor.notes.append(1)), odeon.Decode, r"Atomic.notes\[1\]"),
    ]:
        with pytest.raises(error, match=why):
            await actor.ask(message)
        assert await actor.ask(NOTES) == ["kept"]


async def test_a_change_that_cannot_be_saved_is_not_acknowledged(system):
    with pytest.raises(odeon.Error, match=r"Always.notes\[0\]: expected str") as failed:
        await system.named(Always, 1).ask(call(lambda actor: actor.notes.append(1)))
    assert failed.value.may_have_run


async def test_a_keyed_ask_takes_effect_once(system):
    actor, add = system.named(Always, 1), call(lambda actor: actor.notes.append("a") or len(actor.notes))
    assert await actor.ask(add, idempotency_key="k") == 1
    await system.crash(actor)
    assert (await actor.ask(add, idempotency_key="k"), await actor.ask(add, retry=True)) == (1, 2)


async def test_actors_are_listed_deleted_and_expired(system):
    for key in "abc":
        await system.named(Always, key).ask(Note(key))
    assert await system.delete(system.named(Always, "a"))
    await system.named(Always, "b").ask(call(lambda actor: actor.ctx.delete()))
    await system.settle()
    assert [key async for key in system.keys(Always)] == ["c"]
    await system.advance("32d")
    with pytest.raises(odeon.NoSuchActor):
        await system.existing(Always, "c").ask(NOTES)


class First(Scripted, name="test.account", durable="always"):
    cents: odeon.u8 = 0
    extra: odeon.Json = None


class Renamed(Scripted, name="test.wallet", was="test.account", durable="always"):
    currency: str = "EUR"
    balance: Annotated[int, odeon.Was("cents")] = 0


class Incompatible(First, name="test.account"):
    cents: str = ""


@dataclass
class FirstState:
    notes: list[str]
    cents: odeon.u8
    extra: odeon.Json


class Upgraded(Incompatible, name="test.account"):
    @odeon.upgrades
    def from_first(self, old: FirstState):
        self.cents = f"{old.cents} cents"


async def test_other_versions_read_a_state_or_refuse_it(tmp_path, monkeypatch):
    monkeypatch.setenv("ODEON_ALLOW_DATA_LOSS", "1")  # The review would take `extra` and `currency` for a rename.

    async def run(version, script):
        async with odeon.local(states=tmp_path) as system:
            return await system.named(version, 1).ask(call(script))

    extra = {"z": 2**80 + 1, "a": 0.1}
    await run(First, lambda actor: vars(actor).update(cents=200, extra=extra))
    assert await run(Renamed, lambda actor: [actor.balance, actor.currency]) == [200, "EUR"]
    with pytest.raises(odeon.StartFailed, match="field `cents`"):
        await run(Incompatible, lambda _: None)
    assert await run(First, lambda actor: repr(actor.extra)) == repr(extra), "the other version has carried it"
    assert await run(Upgraded, lambda actor: actor.cents) == "200 cents"


async def test_saved_states_are_read_by_other_versions_without_their_actors(tmp_path):
    async def read(version):
        async with odeon.local(states=tmp_path) as system:
            return {key: actor async for key, actor in system.states(version)}

    async with odeon.local(states=tmp_path) as system:
        await system.named(First, 1).ask(call(lambda actor: vars(actor).update(cents=200, notes=["kept"])))
    renamed, upgraded = (await read(Renamed))["1"], (await read(Upgraded))["1"]
    assert (renamed.balance, renamed.currency, upgraded.cents, upgraded.notes) == (200, "EUR", "200 cents", ["kept"])
    with pytest.raises(odeon.Decode, match="field `cents`"):
        await read(Incompatible)
    with pytest.raises(TypeError, match="not durable"):
        await read(Scripted)
