"""Actors that leave their failures to an operator, and a worker that runs them."""

import asyncio
import os
from pathlib import Path

import odeon


class Pay(odeon.Message[None]):
    to: str
    count: int = 1
    closes: bool = False


class Deposit(odeon.Message[None]): ...


class Open(odeon.Message[None]): ...


class Balance(odeon.Message[int]): ...


class Account(odeon.Actor, name="test.account", durable="always", transactional=True, idle="1s"):
    """It has no `returned` hook."""

    is_open: bool = False
    balance: int = 0

    def pay(self, pay: Pay) -> None:
        for _ in range(pay.count):
            self.ctx.deliver(self.ctx.named(Account, pay.to), Deposit())
        if pay.closes:
            self.ctx.delete()

    def deposit(self, _: Deposit) -> None:
        if not self.is_open:
            raise ValueError("the account is closed")
        self.balance += 1

    def open(self, _: Open) -> None:
        self.is_open = True

    @odeon.reads
    def read(self, _: Balance) -> int:
        return self.balance


class CarefulAccount(Account, name="test.careful_account", durable="always", transactional=True):
    def returned(self, _: odeon.Returned) -> None:
        self.balance += 1


class Run(odeon.Message[bool]):
    how: str
    log: str
    key: str = "export"


class Cancel(odeon.Message[None]): ...


class Exporter(odeon.Actor, name="test.exporter", durable="always"):
    """It has no handler for `TaskFailed`."""

    def run(self, run: Run) -> bool:
        return self.ctx.run_task(run.key, run)

    def cancel(self, _: Cancel) -> None:
        self.ctx.cancel_task("export")

    @staticmethod
    @odeon.task(attempts=2)
    async def export(run: Run) -> None:
        note(run, run.how)
        if run.how == "fails":
            raise odeon.Permanent("the disk is full")
        if run.how == "exits":
            await asyncio.sleep(0.2)
            os._exit(1)
        if run.how == "slow":
            await asyncio.sleep(4)
            note(run, "finished")
        if run.how.startswith("cleans"):
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(float(run.how.split()[1]))
                note(run, "cleaned up")


def note(run: Run, line: str) -> None:
    with Path(run.log).open("a") as log:
        print(line, file=log)


if __name__ == "__main__":
    odeon.run(Account, CarefulAccount, Exporter, processes=1)
