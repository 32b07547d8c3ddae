"""An actor with durable tasks, and a worker that runs it."""

import asyncio
import os
import threading

import odeon

CALLS = []
"""The task id of each attempt, and other things that attempts have done."""
RELEASED = threading.Event()


class Call(odeon.Message[None]):
    how: str


class Block(odeon.Message[None]): ...


class Cancel(odeon.Message[None]):
    key: str


class Answer(odeon.Message[None]):
    text: str


class Lookup(odeon.Message[str]):
    seconds: float


class Schedule(odeon.Message[None]):
    expression: str
    zone: str


class Outcomes(odeon.Message[list[str]]): ...


async def open_pool():
    CALLS.append("opened")
    return asyncio.create_task(asyncio.Event().wait())


class Payer(odeon.Actor, name="test.payer", durable="always", transactional=True):
    outcomes: list[str] = []

    def begin(self, call: Call | Block):
        self.ctx.run_task(getattr(call, "how", "block"), call)
        if call == Call("undone"):
            raise ValueError

    @odeon.task(timeout="30s", attempts=3)
    async def call(call: Call, task: odeon.Task):
        CALLS.append(task.id)
        if call.how == "refused":
            raise odeon.Permanent("refused")
        if call.how == "group":
            raise ExceptionGroup("", [odeon.Permanent("refused")])
        if call.how == "mixed group":
            raise ExceptionGroup("", [odeon.Permanent("refused"), ConnectionError("reset")])
        if call.how == "down" or (call.how == "flaky" and task.attempt < 3):
            raise ConnectionError("reset")
        if call.how == "exits" and task.attempt == 1:
            os._exit(1)
        if call.how == "pool":
            assert not (await task.shared(open_pool)).done()
        if call.how.isdigit():
            await task.sleep(int(call.how))
            CALLS.append("woken")
        results = {"large": Answer("x" * 600_000), "number": 7, "ill-typed": Answer(7), "silent": None}
        return results.get(call.how, Answer(call.how))

    @staticmethod
    @odeon.task
    def block(_: Block) -> Answer:
        RELEASED.wait(30)
        return Answer("released")

    def answer(self, answer: Answer):
        self.outcomes.append(answer.text or self.ctx.now().strftime("%m-%d %H:%M"))

    def failed(self, failed: odeon.TaskFailed):
        self.outcomes.append(f"{failed.attempts} {failed.may_have_run} {failed.error}")

    def cancel(self, cancel: Cancel):
        self.ctx.cancel_task(cancel.key)

    def lookup(self, lookup: Lookup):
        reply, deferred = self.ctx.reply_later(lookup)

        async def look_up():
            await asyncio.sleep(lookup.seconds)
            reply.send("found")
            return Answer("piped")

        self.ctx.pipe(look_up())
        return deferred

    def schedule(self, schedule: Schedule):
        self.ctx.remind_cron("daily", schedule.expression, schedule.zone, Answer(""))

    @odeon.reads
    def read(self, _: Outcomes):
        return self.outcomes


if __name__ == "__main__":
    odeon.run(start=[(Payer, "declared")], processes=1)
