"""A program of release 0.1.3. `club.py FOLDER` writes standalone states and is killed, and without an argument it is a worker."""

import asyncio
import os
import signal
import sys

import odeon

MEMBERS = 8
ROWS = 300


class Join(odeon.Message[int]):
    """Fills the table, and begins a task, a schedule, two reminders and a delivery."""


class Visit(odeon.Message[int]): ...


class Charge(odeon.Message[None]):
    cents: int


class Note(odeon.Message[None]):
    text: str


class Notes(odeon.Message[list[str]]): ...


class Rows(odeon.Message[list[tuple[int, str]]]): ...


def is_closed() -> bool:
    """While the club is closed, its tasks, schedules and deliveries stay pending."""
    return "CLUB_CLOSED" in os.environ


class Member(odeon.Actor, name="club.member", durable="always"):
    visits: int = 0
    notes: set[str] = set()
    rows: odeon.Table[int, str] = odeon.Table()

    def started(self) -> None:
        if self.ctx.key == "office" and is_closed():
            raise RuntimeError("the office is closed")

    def join(self, _: Join) -> int:
        self.rows.update((number, f"{number:050}") for number in range(ROWS))
        self.ctx.run_task("fee", Charge(500))
        self.ctx.remind_cron("tick", "* * * * * *", "Europe/Berlin", Note("tick"))
        self.ctx.remind("soon", "1m", Note("reminded"))
        self.ctx.remind("late", "36500d", Note("too early"))
        self.ctx.deliver(self.ctx.named(Member, "office"), Note("joined"))
        return ROWS

    def visit(self, _: Visit) -> int:
        self.visits += 1
        return self.visits

    def note(self, note: Note) -> None:
        if not is_closed():
            self.notes.add(note.text)

    @staticmethod
    @odeon.task
    async def charge(charge: Charge, _: odeon.Task) -> Note:
        if is_closed():
            raise RuntimeError("the bank is closed")
        return Note(f"paid {charge.cents}")

    @odeon.reads
    def list_notes(self, _: Notes) -> list[str]:
        return sorted(self.notes)

    @odeon.reads
    async def list_rows(self, _: Rows) -> list[tuple[int, str]]:
        return await self.rows.range()


async def write(folder: str) -> None:
    async with odeon.local(Member, states=folder) as system:
        members = [system.named(Member, str(key)) for key in range(MEMBERS)]
        await members[0].ask(Join())
        await members[0].ask(Visit(), idempotency_key="once")
        await asyncio.sleep(1)
        # Simultaneous saves go to the journal, so the last visits are only there.
        for _ in range(3):
            await asyncio.gather(*(member.ask(Visit()) for member in members))
        os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    if sys.argv[1:]:
        asyncio.run(write(sys.argv[1]))
    else:
        odeon.run(Member)
