"""The actors that `growth.py` measures. This file is also their worker.

`crates/probe/src/hall.rs` has the hall in Rust.
"""

import asyncio
import enum
import time
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Any, Literal

import pydantic

import odeon

Work = Literal["reminders", "tasks", "deliveries"]


class Begin(odeon.Message[int]):
    work: Work
    first: int
    count: int
    at: int
    """When the reminders fire and the tasks end, in seconds since 1970. With 0, they do so at once."""


class Print(odeon.Message[None]):
    number: int
    at: int


class Finished(odeon.Message[None]):
    number: int


class Pay(odeon.Message[int]): ...


class Counts(odeon.Message[dict[str, int]]): ...


class Hall(odeon.Actor, name="bench.hall", durable=True):
    done: int = 0
    payments: int = 0

    def begin(self, begin: Begin) -> int:
        due = datetime.fromtimestamp(begin.at or time.time(), UTC)
        for number in range(begin.first, begin.first + begin.count):
            match begin.work:
                case "reminders":
                    self.ctx.remind_at(f"seat {number}", due, Finished(number))
                case "tasks":
                    self.ctx.run_task(f"seat {number}", Print(number, begin.at))
                case "deliveries":
                    self.ctx.deliver(self.ctx.me, Finished(number))
        return self.done

    @staticmethod
    @odeon.task(timeout="1h")
    async def print(job: Print, task: odeon.Task) -> Finished:
        if (left := job.at - time.time()) > 0:
            await task.sleep(left)
        return Finished(job.number)

    def finished(self, _: Finished) -> None:
        self.done += 1

    def pay(self, _: Pay) -> int:
        self.payments += 1
        return self.payments

    @odeon.reads
    def counts(self, _: Counts) -> dict[str, int]:
        return {"finished": self.done}


class Line(pydantic.BaseModel):
    sku: str
    quantity: int = 1
    price: float
    gift: bool = False


class Order(pydantic.BaseModel):
    lines: list[Line]


def line(number: int) -> dict[str, Any]:
    return {"sku": f"sku-{number * 7919 % 100_003}", "quantity": number % 5, "price": number / 4, "gift": False}


Few = enum.Enum("Few", [f"member_{number}" for number in range(3)])  # type: ignore[misc]
Many = enum.Enum("Many", [f"member_{number}" for number in range(300)])  # type: ignore[misc]


class Fill(odeon.Message[None]):
    field: Literal["dicts", "models", "few", "many", "rows"]
    count: int


class Place(odeon.Message[int]):
    order: Order


class Count(odeon.Message[odeon.Stream[int]]):
    to: int


class Size(odeon.Message[int]): ...


class Doze(odeon.Message[None]):
    steps: int


class Shelf(odeon.Actor, name="bench.shelf", durable=True):
    dicts: list[dict[str, Any]] = []
    models: list[Line] = []
    few: list[Few] = []
    many: list[Many] = []
    rows: odeon.Table[int, str] = odeon.Table()
    payments: int = 0

    def fill(self, fill: Fill) -> None:
        match fill.field:
            case "dicts":
                self.dicts = [line(number) for number in range(fill.count)]
            case "models":
                self.models = [Line(**line(number)) for number in range(fill.count)]
            case "few":
                self.few = [[*Few][-1]] * fill.count
            case "many":
                self.many = [[*Many][-1]] * fill.count
            case "rows":
                for number in range(fill.count):
                    self.rows.insert(number * 7919, "x" * 20)

    def pay(self, _: Pay) -> int:
        self.payments += 1
        return self.payments

    @odeon.reads
    def size(self, _: Size) -> int:
        return len(self.dicts) + len(self.models)

    def place(self, place: Place) -> int:
        return len(place.order.lines)

    def doze(self, doze: Doze) -> odeon.Deferred:
        async def sleep(reply: odeon.ReplyTo[None]) -> None:
            for _ in range(doze.steps):
                await asyncio.sleep(0.001)
            reply.send(None)

        reply, deferred = self.ctx.reply_later(doze)
        self.ctx.spawn(sleep(reply))
        return deferred

    async def count(self, count: Count) -> AsyncIterator[int]:
        for number in range(count.to):
            yield number


if __name__ == "__main__":
    odeon.run(Hall, Shelf, processes=1)
