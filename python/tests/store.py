"""A worker with pydantic models, declared exceptions and streams."""

import asyncio
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID, uuid4

from pydantic import BaseModel, Field, field_validator

import odeon


class StoreError(Exception):
    pass


class TooDear(StoreError):
    def __init__(self, missing: Decimal, *, item):
        super().__init__(f"{missing} is missing")
        self.missing, self.item = missing, item


class Line(BaseModel):
    item: str
    quantity: int = Field(1, gt=0)
    note: str | None = None
    id: UUID = Field(default_factory=uuid4)

    @field_validator("item")
    @classmethod
    def mark(cls, item):
        return item + "!"


class Add(BaseModel, odeon.Message[Line]):
    line: Line


class Relay(odeon.Message[Line]):
    line: Line
    to: str


class Lines(odeon.Message[odeon.Stream[Line]], raises=StoreError):
    fails: bool = False


class Pay(odeon.Message[None], raises=StoreError):
    how: Literal["at once", "later", "elsewhere"] = "at once"


class Break(odeon.Message[None], raises=StoreError):
    text: str


class Nap(odeon.Message[None]):
    seconds: float


class Browse(odeon.Message[odeon.Stream[int]]):
    """Its stream never ends, and adds a line when it is cancelled."""


class Cart(odeon.Actor, name="store.cart", durable="always"):
    lines: list[Line] = []

    def add(self, add: Add):
        self.lines.append(add.line)
        return add.line

    def relay(self, relay: Relay):
        return self.ctx.forward(self.ctx.named(Cart, relay.to), Add(line=relay.line))

    def stream(self, lines: Lines):
        yield from self.lines
        if lines.fails:
            raise TooDear(Decimal("1.50"), item="tea")

    async def browse(self, _: Browse):
        try:
            yield 0
            await asyncio.Future()
        finally:
            self.lines.append(Line(item="left"))

    def pay(self, pay: Pay):
        if pay.how == "elsewhere":
            return self.ctx.forward(self.ctx.named(Cart, "till"), Pay())
        if pay.how == "later":
            reply_to, deferred = self.ctx.reply_later(pay)
            reply_to.fail(TooDear(Decimal("1.50"), item="tea"))
            return deferred
        raise TooDear(Decimal("1.50"), item="tea")

    async def fail_deeply(self, message: Break):
        raise ValueError(message.text)

    async def nap(self, nap: Nap):
        await asyncio.sleep(nap.seconds)


class Note(BaseModel, extra="allow"):
    data: Any
    size: odeon.i128 | str


class Echo(odeon.Message[tuple[str, Note]]):
    note: Note


class Shelf(odeon.Actor, name="store.shelf"):
    def __init__(self, line: Line):
        self.line = line

    def echo(self, echo: Echo):
        return self.line.item, echo.note


if __name__ == "__main__":
    odeon.run(Cart, Shelf, processes=2)
