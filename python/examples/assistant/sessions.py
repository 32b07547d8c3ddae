"""One actor for each conversation."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing

from pydantic import BaseModel, Field

import model
import odeon

ANSWER_CHARS_MAX = 12_000
CONTEXT_CHARS_MAX = 48_000
PAGE_TURNS = 20


class Turn(BaseModel):
    number: int
    question: str
    # Both are `None` while the model is answering.
    answer: str | None = None
    error: str | None = None


class Token(BaseModel):
    text: str
    is_first: bool
    """Whether it replaces the text so far. A repeated call of the model can give a different answer."""


class OutOfTurn(Exception):
    """The conversation has continued elsewhere, or the previous question has no answer yet."""


class Say(BaseModel, odeon.Message[None], raises=OutOfTurn, idempotent=True):
    """Asks a question. It has the number of its turn, so that it takes effect once however often it is sent."""

    number: int = Field(ge=0, lt=1 << 32)
    question: str = Field(min_length=1, max_length=4_000)


class History(odeon.Message[list[Turn]], idempotent=True):
    """Returns the last page of turns, or the page before a turn."""

    before: int | None = None


class Follow(odeon.Message[odeon.Stream[Token]]):
    """Streams the answer of a turn. The stream ends when the history has the outcome."""

    number: int


class Complete(odeon.Message[None], internal=True):
    session: str
    number: int
    messages: list[dict[str, str]]


class Drafted(odeon.Message[None], internal=True):
    number: int
    text: str


class Completed(odeon.Message[None], internal=True):
    answer: str
    error: str | None = None


class Session(odeon.Actor, name="assistant.session", durable=True):
    turns: odeon.Table[int, Turn] = odeon.Table()
    unanswered: Turn | None = None

    def __init__(self, key: str) -> None:
        # The unfinished answer is not saved, so a token costs no write.
        self._key, self._draft, self._changed = key, "", asyncio.Event()

    async def say(self, say: Say) -> None:
        if (known := await self.turns.get(say.number)) and known.question == say.question:
            return
        if self.unanswered:
            raise OutOfTurn("The previous question has no answer yet.")
        if say.number != (count := await self.turns.count()):
            raise OutOfTurn(f"The conversation is at turn {count}. It may have continued in another window.")
        messages = prompt(await self.history(History()), say.question)
        self.turns[say.number] = self.unanswered = Turn(number=say.number, question=say.question)
        # The task is saved together with the question, so it survives this host.
        self.ctx.run_task(f"turn-{say.number}", Complete(self._key, say.number, messages))

    @staticmethod
    @odeon.task(timeout="5m", attempts=5, concurrency=100)
    async def complete(call: Complete, task: odeon.Task) -> Completed:
        session, answer = task.system.named(Session, call.session), ""
        async with aclosing(model.tokens(await task.shared(model.open_client), call.messages)) as tokens:
            try:
                async for token in tokens:
                    if len(answer := answer + token) > ANSWER_CHARS_MAX:
                        return Completed(answer[:ANSWER_CHARS_MAX], "the answer is too long, so its end is missing")
                    await session.tell(Drafted(call.number, answer))
            except model.Incomplete as ending:
                return Completed(answer, str(ending))
        return Completed(answer)

    def completed(self, outcome: Completed | odeon.TaskFailed) -> None:
        if turn := self.unanswered:
            turn.answer, turn.error = outcome.answer if isinstance(outcome, Completed) else None, outcome.error
            self.turns[turn.number], self.unanswered = turn, None
            self._show("")

    @odeon.reads
    def drafted(self, drafted: Drafted) -> None:
        if self._is_answering(drafted.number):
            self._show(drafted.text)

    @odeon.reads
    async def follow(self, follow: Follow) -> AsyncIterator[Token]:
        sent = ""
        while self._is_answering(follow.number):
            if (draft := self._draft) == sent:
                await self._changed.wait()
                continue
            yield Token(text=draft.removeprefix(sent), is_first=not (sent and draft.startswith(sent)))
            sent = draft

    @odeon.reads
    async def history(self, history: History) -> list[Turn]:
        newest = await self.turns.range(end=history.before, reverse=True, limit=PAGE_TURNS)
        return [turn for _, turn in reversed(newest)]

    def _is_answering(self, number: int) -> bool:
        return self.unanswered is not None and self.unanswered.number == number

    def _show(self, draft: str) -> None:
        self._draft = draft
        self._changed.set()
        self._changed.clear()


def prompt(earlier: list[Turn], question: str) -> list[dict[str, str]]:
    """Returns the question, after as many of the latest answered turns as fit."""
    messages, size = [{"role": "user", "content": question}], len(question)
    for turn in reversed(earlier):
        if turn.answer and (size := size + len(turn.question) + len(turn.answer)) <= CONTEXT_CHARS_MAX:
            messages[:0] = [{"role": "user", "content": turn.question}, {"role": "assistant", "content": turn.answer}]
    return messages
