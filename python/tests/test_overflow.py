"""An outbox that is larger than a state."""

import pytest

import odeon


class Poll(odeon.Message[None]):
    size: int


class Question(odeon.Message[None]):
    text: str


class Answer(odeon.Message[None]):
    text: str


class Answers(odeon.Message[list[int]]):
    pass


class Panelist(odeon.Actor, name="test.panelist", durable="always"):
    def question(self, question: Question) -> None:
        self.ctx.deliver(self.ctx.system.named(Pollster, 1), Answer(question.text[:10]))


class Pollster(odeon.Actor, name="test.pollster", durable="always", transactional=True):
    seen: list[int] = []

    def poll(self, poll: Poll) -> None:
        for key in range(200):
            self.ctx.deliver(self.ctx.system.named(Panelist, key), Question(f"{key:10}" * poll.size))

    def answer(self, answer: Answer) -> None:
        self.seen.append(int(answer.text))

    @odeon.reads
    def answers(self, _: Answers) -> list[int]:
        return sorted(self.seen)


async def test_every_receiver_answers_once_after_a_crash_and_none_after_a_fan_out_that_is_too_large(system):
    pollster = system.named(Pollster, 1)
    with pytest.raises(odeon.TooBig, match="deliveries of this handler"):
        await pollster.ask(Poll(2000))
    await pollster.ask(Poll(1000))
    await system.crash(pollster)
    await system.advance(20)
    assert await pollster.ask(Answers()) == list(range(200))
