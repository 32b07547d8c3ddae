"""Each instance of an actor has its own context variables."""

import decimal
from contextvars import ContextVar

import pytest

from scripted import Scripted, awaiting, call

USER = ContextVar("user", default="nobody")
decimal.getcontext()  # The actors inherit this object.


class Tenant(Scripted, name="variables.tenant", on_stop="dormant"):
    def __init__(self, key: str):
        self._log_in("__init__")

    def started(self):
        self._log_in("started")

    def _log_in(self, place):
        if self.ctx.key == place:
            USER.set("ann")
            decimal.getcontext().prec = 2


def look(_):
    return [USER.get(), decimal.getcontext().prec]


async def look_in_task(actor):
    return look(actor)


@pytest.mark.parametrize("place", ["__init__", "started", "handler"])
async def test_a_context_variable_stays_in_its_actor(system, place):
    earlier, setter, later = (system.named(Tenant, key) for key in ("earlier", place, "later"))
    await earlier.ask(call(look))
    await setter.ask(call(lambda actor: actor._log_in("handler")))
    for message in (call(look), awaiting(look_in_task)):
        assert await setter.ask(message) == ["ann", 2]
        assert await earlier.ask(message) == await later.ask(message) == look(None) == ["nobody", 28]


async def test_a_new_instance_starts_with_new_variables(system):
    actor = system.named(Tenant, "a")
    await actor.ask(call(look))
    await actor.ask(call(lambda _: USER.set("ann") and None))
    await system.crash(actor)
    assert await actor.ask(call(lambda _: USER.get())) == "nobody"
