"""Actors with so many reminders, tasks and idempotency keys that these are rows of a table.

`crates/odeon/tests/local/large_records.rs` has the same tests for Rust. This file is also the worker.
"""

import sys

import pytest

import odeon
from hosts import dev_cluster, until

COUNT = 3000


class Hold(odeon.Message[None]):
    count: int
    after: int = 1


class Print(odeon.Message[None]):
    count: int
    seconds: int = 1


class Ticket(odeon.Message[None]):
    seat: int
    seconds: int


class Finished(odeon.Message[None]):
    seat: int


class Pay(odeon.Message[int]): ...


class Done(odeon.Message[list[int]]): ...


class Hall(odeon.Actor, name="large.hall", durable=True, keep_keys="7d"):
    seats: list[int] = []
    payments: int = 0

    def hold(self, hold: Hold) -> None:
        for seat in range(hold.count):
            self.ctx.remind(f"{seat:07}", hold.after + seat // 100, Finished(seat))

    def print(self, order: Print) -> None:
        for seat in range(order.count):
            self.ctx.run_task(str(seat), Ticket(seat, order.seconds))

    @staticmethod
    @odeon.task(concurrency=100)
    async def ticket(ticket: Ticket, task: odeon.Task) -> Finished:
        await task.sleep(ticket.seconds)
        return Finished(ticket.seat)

    def finished(self, finished: Finished) -> None:
        self.seats.append(finished.seat)

    def pay(self, _: Pay) -> int:
        self.payments += 1
        return self.payments

    def done(self, _: Done) -> list[int]:
        return self.seats


@pytest.mark.parametrize("message", [Hold(1500), Print(1500)])
async def test_many_reminders_or_tasks_finish_once_through_crashes(system, message):
    hall = system.named(Hall, "a")
    await hall.ask(message)
    for second in range(30):
        await system.advance(1)
        if second % 10 == 5:
            await system.crash(hall)
    assert sorted(await hall.ask(Done())) == list(range(1500))


async def test_every_key_is_kept_for_the_time_that_its_type_sets(system):
    hall = system.named(Hall, "a")
    for days, first in [(0, 1), (6, 1), (1, 401), (30, 801), (1, 801)]:
        await system.advance(days * 86_400)
        replies = [await hall.ask(Pay(), idempotency_key=str(key)) for key in range(400)]
        assert replies == list(range(first, first + 400)), f"after {days} days"
        await system.crash(hall)


def test_operators_see_all_rows_and_an_export_has_them(tmp_path):
    def check(cluster):
        assert sorted(row["key"] for row in cluster.odeon("reminders")) == [f"{seat:07}" for seat in range(COUNT)]
        assert sorted(int(row["key"]) for row in cluster.odeon("tasks")) == list(range(COUNT))
        workflow = cluster.odeon("inspect", "large.hall/a")["workflow"]
        assert [workflow[count] for count in ("reminder_count", "task_count", "idempotency_keys")] == [COUNT, COUNT, 50]
        assert cluster.odeon("ask", "large.hall/a", "Pay", "--idempotency-key", '"7"') == 8

    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        until(lambda: cluster.run("ask", "large.hall/a", "Done").returncode == 0)
        hall = cluster.system.named(Hall, "a")
        odeon.block(hall.ask(Hold(COUNT, after=3600)))
        odeon.block(hall.ask(Print(COUNT, seconds=500)))
        for key in range(50):
            odeon.block(hall.ask(Pay(), idempotency_key=str(key)))
        check(cluster)
        cluster.odeon("state", "export", tmp_path / "export")
    with dev_cluster(f"{sys.executable} {__file__}") as cluster:
        until(lambda: cluster.run("ask", "large.hall/b", "Done").returncode == 0)
        cluster.odeon("state", "import", tmp_path / "export")
        check(cluster)


if __name__ == "__main__":
    odeon.run(Hall, processes=1)
