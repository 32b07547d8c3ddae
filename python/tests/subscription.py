"""An actor that has a task and a cron schedule, if its `odeon` package supports them. `tests/upgrade` runs it."""

import os

import odeon


class Subscribe(odeon.Message[None]): ...


class Charge(odeon.Message[None]): ...


class Note(odeon.Message[list[str]]):
    text: str


class Subscription(odeon.Actor, name="subscription", durable="always"):
    notes: list[str] = []

    def subscribe(self, _: Subscribe) -> None:
        self.ctx.run_task("charge", Charge())
        self.ctx.remind_cron("tick", "* * * * * *", "UTC", Note("tick"))

    def note(self, note: Note) -> list[str]:
        if note.text != "tick" or "IS_OPEN" in os.environ:
            self.notes.append(note.text)
        return self.notes

    if hasattr(odeon, "task"):

        @staticmethod
        @odeon.task
        async def charge(_: Charge, task: odeon.Task) -> Note:
            if "IS_OPEN" not in os.environ:
                raise RuntimeError("the service is closed")
            return Note(task.id)


odeon.run(Subscription)
