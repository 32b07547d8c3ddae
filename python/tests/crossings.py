"""`crossings.py account PLACE-VERSION [CENTS]`: an account whose amount is at one place outside the fields of a state.

The versions differ only in the field of the amount. A payment stores or sends it, and returns it from that place.
"""

import asyncio
import sys
from dataclasses import dataclass
from typing import Annotated

import odeon

PLACE, VERSION = sys.argv[2].split("-")
FIELD, HINT = {
    "first": ("cents", odeon.u32),
    "renamed": ("balance", odeon.u32),
    "declared": ("balance", Annotated[odeon.u32, odeon.Was("cents")]),
}[VERSION]


@dataclass
class Amount:
    __annotations__ = {FIELD: HINT}
    vars()[FIELD] = 0


def at(place):
    return Amount if place == PLACE else bool


def cents_of(amount):
    return getattr(amount, FIELD)


class Pay(odeon.Message[int], name="probe.Pay"):
    cents: int


class Remind(odeon.Message[None], name="bank.Remind"):
    amount: at("message")


class Announce(odeon.Message[None], name="bank.Announce"):
    amount: at("topic")


class Quote(odeon.Message[at("reply")], name="bank.Quote"): ...


class Follow(odeon.Message[odeon.Stream[at("item")]], name="bank.Follow"): ...


# A standalone program keeps the arguments of durable actors only.
class Limit(odeon.Actor, name="bank.limit", durable=bool(sys.argv[3:])):
    unused: int = 0

    def __init__(self, amount: at("arguments")):
        self._amount = amount

    def pay(self, _: Pay):
        return cents_of(self._amount)


class Teller(odeon.Actor, name="bank.teller", durable=True):
    paid: int = 0
    _received = None

    def pay(self, pay: Pay):
        self.paid += pay.cents
        if pay.cents and PLACE == "message":
            self.ctx.remind_every("amount", "100ms", Remind(Amount(pay.cents)))
        return self._received or 0

    async def started(self):
        if PLACE == "topic":
            await self.ctx.subscribe(self.ctx.system.topic(Announce, "amounts"))

    def remind(self, remind: Remind):
        self._received = cents_of(remind.amount)

    def announce(self, announce: Announce):
        self._received = cents_of(announce.amount)

    def quote(self, _: Quote):
        quoted, self.paid = self.paid, 0
        return Amount(quoted)

    async def follow(self, _: Follow):
        yield Amount(self.paid)


class Account(odeon.Actor, name="probe.account", durable=True):
    paid: int = 0
    rows: odeon.Table[int, at("row")] = odeon.Table()

    async def pay(self, pay: Pay):
        self.paid += pay.cents
        teller = self.ctx.named(Teller, "t")
        await teller.ask(pay)
        match PLACE:
            case "row":
                if pay.cents:
                    self.rows.insert(0, Amount(pay.cents))
                return cents_of(await self.rows.get(0))
            case "arguments":
                if pay.cents:
                    await self.ctx.system.create(Limit, Amount(pay.cents), global_name="limit", on_stop="dormant")
                return await self.ctx.system.reference("odeon:name/limit").ask(pay)
            case "reply":
                return cents_of(await teller.ask(Quote(), idempotency_key="quote"))
            case "item":
                return sum([cents_of(item) async for item in await teller.ask(Follow())])
        while not (received := await teller.ask(Pay(0))):
            if PLACE == "topic":
                self.ctx.system.topic(Announce, "amounts").publish(Announce(Amount(self.paid)))
            await asyncio.sleep(0.02)
        return received


async def pay(system):
    print(await system.named(Account, "ann").ask(Pay(int(sys.argv[3]))))


odeon.run(Account, Teller, Limit, processes=1, serve=pay if sys.argv[3:] else None)
