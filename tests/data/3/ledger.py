"""A program of release 0.1.2. `ledger.py FOLDER` writes standalone states, and without an argument it is a worker."""

import asyncio
import enum
import sys
from collections import Counter, deque
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from uuid import UUID

import odeon


@dataclass
class Sums:
    balance: int = 0
    sent: int = 0
    received: int = 0
    returned: int = 0


class Transfer(odeon.Message[None]):
    to: str
    amount: int


class Pay(odeon.Message[None]):
    key: str
    amount: int


class Deposit(odeon.Message[None]):
    amount: int


class Totals(odeon.Message[Sums]):
    pass


# Payers with these keys fail to start, so deliveries to them stay pending.
CLOSED: set[str] = set()


class Payer(odeon.Actor, name="ledger.payer", durable="always", transactional=True):
    """Like `probe.payer`, but each transfer waits for a reminder."""

    sums: Sums = Sums()

    def started(self) -> None:
        if self.ctx.key in CLOSED:
            raise RuntimeError("this account is closed")

    def transfer(self, transfer: Transfer) -> None:
        self.sums.balance -= transfer.amount
        self.sums.sent += 1
        self.ctx.remind(f"pay{self.sums.sent}", "1s", Pay(transfer.to.partition("/")[2], transfer.amount))

    def pay(self, pay: Pay) -> None:
        self.ctx.deliver(self.ctx.named(Payer, pay.key), Deposit(pay.amount))

    def deposit(self, deposit: Deposit) -> None:
        self.sums.balance += deposit.amount
        self.sums.received += 1

    def returned(self, _: odeon.Returned) -> None:
        self.sums.returned += 1

    @odeon.reads
    def totals(self, _: Totals) -> Sums:
        return self.sums


class Tier(enum.Enum):
    BASIC = 1
    GOLD = 2


@dataclass
class Card:
    digits: odeon.u16


@dataclass
class Invoice:
    due: date


class Details(odeon.Message[None]):
    scalars: tuple[bool, int, float, str, bytes]
    times: tuple[datetime, timedelta]
    id: UUID
    tier: Tier
    prices: dict[str, Decimal]
    payments: list[Card | Invoice]
    tags: set[str]
    visits: Counter[str]
    recent: deque[int | None]
    extra: odeon.Json


DETAILS = Details(
    scalars=(True, -500, 0.1, "Zoë", b"\0\xff"),
    times=(datetime(2026, 1, 2, 3, 4, 5, 6, UTC), timedelta(days=1, microseconds=2)),
    id=UUID(int=7),
    tier=Tier.GOLD,
    prices={"tea": Decimal("1.50")},
    payments=[Card(4242), Invoice(date(2026, 2, 28))],
    tags={"a", "b"},
    visits=Counter("abb"),
    recent=deque([1, None]),
    extra={"list": [1, 2.5, None]},
)


class Show(odeon.Message[Details | None]):
    pass


class Customer(odeon.Actor, name="ledger.customer", durable="always"):
    details: Details | None = None

    def store(self, details: Details) -> None:
        self.details = details

    @odeon.reads
    def show(self, _: Show) -> Details | None:
        return self.details


async def write(folder: str) -> None:
    CLOSED.add("bob")
    async with odeon.local(Payer, states=folder) as system:
        await system.named(Customer, "zoë").ask(DETAILS)
        await system.named(Payer, "ann").ask(Transfer("ledger.payer/bob", 500))
        # The first transfer becomes a delivery, and the second one stays a reminder.
        await asyncio.sleep(3)
        await system.named(Payer, "ann").ask(Transfer("ledger.payer/bob", 30))


if __name__ == "__main__":
    if sys.argv[1:]:
        asyncio.run(write(sys.argv[1]))
    else:
        odeon.run(Payer, Customer)
