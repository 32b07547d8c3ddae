"""Committed tells that wait for a slow receiver survive a deployment. This file is also its worker."""

import time

import odeon


class Send(odeon.Message[None]):
    count: int


class Number(odeon.Message[None]):
    value: int


class Next(odeon.Message[int]): ...


class Sink(odeon.Actor, name="waiting.sink", durable=True):
    expected: int = 0

    def number(self, number: Number) -> None:
        time.sleep(0.001)
        if number.value == self.expected:
            self.expected += 1

    def next(self, _: Next) -> int:
        return self.expected


class Source(odeon.Actor, name="waiting.source", durable=True):
    sent: int = 0

    def send(self, send: Send) -> None:
        self.sent += send.count
        sink = self.ctx.named(Sink, "a")
        for value in range(send.count):
            sink.try_tell(Number(value))


def test_tells_that_wait_for_room_arrive_in_order_after_a_deployment():
    from hosts import dev_cluster, until

    with dev_cluster() as cluster:
        cluster.odeon("deploy", "waiting", __file__, "--", "first")
        cluster.odeon("ask", "waiting.source/a", "Send", '{"count": 8000}')
        cluster.odeon("deploy", "waiting", __file__, "--", "second")
        until(lambda: cluster.run("ask", "waiting.sink/a", "Next").stdout.strip() == "8000")


if __name__ == "__main__":
    odeon.run(Source, Sink, processes=1)
