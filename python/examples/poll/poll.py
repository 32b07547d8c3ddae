"""Poll analytics: HTTP in, a troupe that routes, one named actor per question, and a cast that retires quiet ones.

Its messages and its state have the names and fields of the Rust example, so each can read the other's data.
"""

from __future__ import annotations

import logging
import os
import re
import uuid
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any

import falcon
import falcon.asgi

import odeon

LABELS_MAX, DEMOGRAPHICS_MAX, TEXT_BYTES_MAX, BODY_BYTES_MAX, TALLY_BYTES_MAX = 200, 32, 256, 64 << 10, 512 << 10
CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f]")
TIMEOUT = "12s"  # Longer than the failover of a lost host's questions.
IS_EXACTLY_ONCE = os.environ.get("POLL_EXACTLY_ONCE") == "1"


@dataclass
class Tally:
    total: odeon.u64 = 0
    answers: dict[str, odeon.u64] = field(default_factory=dict)
    by: dict[str, dict[str, dict[str, odeon.u64]]] = field(default_factory=dict)  # demographic, value, answer


class Response(odeon.Message[None]):
    """One answer of one respondent."""

    question: str
    answer: str
    respondent: dict[str, str]


class Analytics(odeon.Message[Tally | None], idempotent=True):
    """Asks for a question's tally."""

    question: str


class Routed(odeon.Message[None]):
    """Tells the cast which questions were used, and how often."""

    uses: list[tuple[odeon.Ref[Question], float]]


class Heartbeat(odeon.Message[None]):
    """A timer tick."""


class Question(odeon.Actor, name="poll.question", durable=True, state="tally", idle="10m"):
    tally: Tally

    def __init__(self, question: str) -> None:
        self.tally = Tally()  # The saved state replaces it before `started`.

    def started(self) -> None:
        self.size = len(odeon.to_json(self.tally))

    def count(self, response: Response) -> None:
        tally = self.tally
        answer = self._label(response.answer, tally.answers, LABELS_MAX)
        tally.total += 1
        tally.answers[answer] = tally.answers.get(answer, 0) + 1
        for demographic, value in response.respondent.items():
            values = tally.by.setdefault(self._label(demographic, tally.by, DEMOGRAPHICS_MAX), {})
            answers = values.setdefault(self._label(value, values, LABELS_MAX), {})
            label = self._label(answer, answers, LABELS_MAX + 1)
            answers[label] = answers.get(label, 0) + 1

    def _label(self, text: str, known: Collection[str], limit: int) -> str:
        """The strings are untrusted and a state has at most 1 MiB, so those beyond a limit count as `other`."""
        if text not in known:
            if len(known) >= limit or self.size >= TALLY_BYTES_MAX:
                return "other"
            self.size += len(text.encode()) + 4
        return text

    @odeon.reads
    def analytics(self, _: Analytics) -> Tally:
        return self.tally


class Translator(odeon.Actor, name="poll.translator", troupe=odeon.Troupe(max=16, idle=2)):
    uses: Counter[odeon.Ref[Question]] = Counter()

    def route(self, response: Response) -> odeon.Forwarded:
        question = self.ctx.named(Question, response.question)  # Its first message starts it, on any host.
        if not self.uses:
            self.ctx.after("1s", Heartbeat())
        self.uses[question] += 1
        return self.ctx.forward(question, response)

    async def report(self, _: Heartbeat) -> None:
        uses, self.uses = self.uses, Counter()
        await self.ctx.named(Cast, "cast").tell(Routed(list(uses.items())))

    async def analytics(self, wanted: Analytics) -> odeon.Forwarded | None:
        question = await self.ctx.find(Question, wanted.question)
        return self.ctx.forward(question, wanted) if question else None


class Cast(odeon.Actor, name="poll.cast", stateless=True):
    heat: dict[odeon.Ref[Question], float] = {}

    def started(self) -> None:
        self.ctx.every("1m", Heartbeat())

    def routed(self, routed: Routed) -> None:
        for question, uses in routed.uses:
            self.heat[question] = self.heat.get(question, 0) + uses

    def decay(self, _: Heartbeat) -> None:
        self.heat = {question: heat / 2 for question, heat in self.heat.items()}
        for question in [question for question, heat in self.heat.items() if heat < 0.1]:
            del self.heat[question]
            question.stop()  # It is saved, and its next message reactivates it.


def checked(text: str) -> str:
    text = text.strip()
    if not 0 < len(text.encode()) <= TEXT_BYTES_MAX or CONTROL_CHARACTER.search(text):
        why = f"{text[:40]!r} must have 1 to {TEXT_BYTES_MAX} bytes and no control characters"
        raise falcon.HTTPUnprocessableEntity(description=why)
    return text


class Api:
    def __init__(self, system: odeon.System, entry: odeon.Ref[Translator]) -> None:
        self.system, self.entry = system, entry

    async def on_post(self, request: falcon.asgi.Request, reply: falcon.asgi.Response) -> None:
        try:
            posted = odeon.from_json(Response, await request.stream.read(BODY_BYTES_MAX))
        except odeon.Decode as error:
            raise falcon.HTTPBadRequest(description=str(error)) from error
        respondent = {checked(demographic): checked(value) for demographic, value in posted.respondent.items()}
        response = Response(checked(posted.question), checked(posted.answer), respondent)
        if IS_EXACTLY_ONCE:
            question = self.system.named(Question, response.question)
            await question.ask(response, TIMEOUT, idempotency_key=uuid.uuid4().hex)
        else:
            await self.entry.ask(response, TIMEOUT)
        reply.status = 201  # The response is counted and saved.

    async def on_get_analytics(self, _: falcon.asgi.Request, reply: falcon.asgi.Response, question: str) -> None:
        tally = await self.entry.ask(Analytics(checked(question)), TIMEOUT, retry=True)
        if tally is None:
            raise falcon.HTTPNotFound()
        reply.media = {"question": question, **vars(tally)}


async def report_error(_: Any, reply: Any, error: odeon.Error, *args: Any, **kwargs: Any) -> None:
    reply.status = error.http_status if error.http_status in (429, 504) else 503
    logging.getLogger("poll").warning("a request failed: %s", error)
    reply.media = {"error": {"kind": error.kind, "message": "the request failed", "may_have_run": error.may_have_run}}


async def serve(system: odeon.System) -> None:
    api, app = Api(system, await system.create(Translator)), falcon.asgi.App()
    app.add_route("/response", api)
    app.add_route("/analytics/{question:path}", api, suffix="analytics")
    app.add_error_handler(odeon.Error, report_error)
    await odeon.asgi(app, system.listener("poll"), until=system.stopping())


if __name__ == "__main__":
    odeon.run(Question, Translator, Cast, listen={"poll": os.environ.get("POLL_LISTEN", "127.0.0.1:8080")}, serve=serve)
