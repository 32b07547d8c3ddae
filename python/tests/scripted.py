"""Actors that run a test's own functions as their handlers, so that each test shows its whole story."""

import odeon

_scripts = []


class Call(odeon.Message[odeon.Json]):
    script: int


class Await(odeon.Message[odeon.Json]):
    script: int


class Note(odeon.Message[None]):
    text: str


def call(script):
    """Returns a message whose `def` handler runs `script(actor)`."""
    _scripts.append(script)
    return Call(len(_scripts) - 1)


def awaiting(script):
    """Returns a message whose `async def` handler awaits `script(actor)`."""
    return Await(call(script).script)


NOTES = call(lambda actor: actor.notes)
DIVIDE_BY_ZERO = call(lambda actor: (actor.notes.append("failing"), 1 / 0))


class Scripted(odeon.Actor, name="test.scripted"):
    notes: list[str] = []

    def call(self, message: Call):
        return _scripts[message.script](self)

    async def await_(self, message: Await):
        return await _scripts[message.script](self)

    def note(self, note: Note):
        self.notes.append(note.text)

    def terminated(self, terminated: odeon.Terminated):
        self.notes.append(f"{terminated.actor.global_name} {terminated.cause.kind}")

    def returned(self, back):
        self.notes.append(f"returned {back.error.kind} {back.message(Note)}")

    async def child_exited(self, exit):
        self.notes.append(f"child {exit.cause}")
