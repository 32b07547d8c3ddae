"""The worker of `test_cluster.py`. The messages named `probe.…` are twins of those of the Rust worker `probe`."""

import asyncio
import logging
import os
import time
from dataclasses import dataclass

import odeon


@dataclass
class Count:
    pid: int
    value: int


class Add(odeon.Message[None], name="probe.Add"):
    by: odeon.i16


class Get(odeon.Message[Count], name="probe.Get"): ...


class Next(odeon.Message[None], name="probe.Next"):
    n: int


@dataclass
class Report:
    received: int


class Gaps(odeon.Message[Report], name="probe.Gaps"): ...


class ThroughRust(odeon.Message[Count]):
    """Adds to a Rust counter, which then replies."""

    by: int = 2


class Divide(odeon.Message[None]):
    by: int


class Greet(odeon.Message[None]):
    to: odeon.Ref


class Sleep(odeon.Message[None]):
    seconds: float


class SleepInTask(Sleep): ...


class Write(odeon.Message[None]):
    path: str
    is_detached: bool


class Counter(odeon.Actor, name="py.counter", durable=True):
    value: int = 0

    def add(self, add: Add):
        self.value += add.by

    def divide(self, divide: Divide):
        self.value //= divide.by

    def get(self, _: Get):
        return Count(os.getpid(), self.value)

    def next(self, next: Next):
        self.value += 1

    def gaps(self, _: Gaps):
        return Report(self.value)

    async def through_rust(self, message: ThroughRust):
        rust = self.ctx.named("probe.counter", self.ctx.key)
        await rust.ask(Add(message.by))
        return self.ctx.forward(rust, Get())

    def greet(self, greet: Greet):
        logging.getLogger("app").warning("greeting")
        greet.to.try_tell(Add(1))
        self.ctx.topic(Add, "adds").publish(Add(2))

    def sleep(self, sleep: Sleep):
        print("sleeping")
        time.sleep(sleep.seconds)

    async def sleep_in_task(self, sleep: SleepInTask):
        time.sleep(sleep.seconds)

    def write(self, write: Write):
        (odeon.detach if write.is_detached else asyncio.create_task)(write_times(write.path))


async def write_times(path):
    while True:
        with open(path, "a") as file:
            print(time.monotonic(), file=file)
        await asyncio.sleep(0.02)


class Payer(odeon.Actor, name="py.payer", durable=True):
    refunds: int = 0

    def divide(self, divide: Divide):
        self.ctx.deliver(self.ctx.named(Counter, "payee"), divide)

    def returned(self, back):
        self.refunds += 1
        raise ValueError("the refund is broken")


class Member(odeon.Actor, name="py.member", troupe=odeon.Troupe(4, 4)):
    def get(self, _: Get):
        return Count(os.getpid(), 0)


if __name__ == "__main__":
    odeon.run(Counter, Member, Payer, processes=2)
