"""Measures Python actors. Install the wheel, and run `python bench.py` on an idle machine with two cores or more.

It starts its own agent, with this file as the worker.
"""

import asyncio
import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import odeon

PAYLOAD = b"x" * 64
ROUNDS, QUESTIONS = 5, 200


class Data(odeon.Message[None]):
    payload: bytes


class Echo(odeon.Message[bytes]):
    payload: bytes


class AsyncEcho(Echo): ...


class Take(odeon.Message[int]):
    """Returns the count and resets it."""


class Response(odeon.Message[None]):
    question: int
    answer: str
    age: int
    gender: str


class Compute(odeon.Message[int]): ...


class Sink(odeon.Actor, name="bench.sink"):
    count: int = 0
    by: Counter[tuple[str, int, str]] = Counter()

    def data(self, _: Data) -> None:
        self.count += 1

    def response(self, response: Response) -> None:
        self.by[response.answer, response.age // 10, response.gender] += 1
        self.count += 1

    def echo(self, echo: Echo) -> bytes:
        return echo.payload

    async def async_echo(self, echo: AsyncEcho) -> bytes:
        return echo.payload

    def take(self, _: Take) -> int:
        count, self.count = self.count, 0
        return count


class Member(odeon.Actor, name="bench.member", troupe=odeon.Troupe(4, 4)):
    def translate(self, response: Response) -> odeon.Forwarded:
        response.answer, response.gender = response.answer.strip().lower(), response.gender[:1]
        return self.ctx.forward(self.ctx.named(Sink, response.question), response)

    def compute(self, _: Compute) -> int:
        return sum(number * number % 7 for number in range(200_000))


async def tells(system: odeon.System, count: int = 200_000) -> int:
    sink = system.named(Sink, "tells")
    for _ in range(count):
        await sink.tell(Data(PAYLOAD))
    assert await sink.ask(Take()) == count
    return count


async def responses(system: odeon.System, count: int = 50_000) -> int:
    troupe, counted, deadline = system.named(Member, "all"), 0, time.monotonic() + 60
    for n in range(count):
        await troupe.tell(
            Response(n % QUESTIONS, " Yes " if n % 3 else "No", 20 + n % 50, "female" if n & 1 else "male")
        )
    while counted < count:
        assert time.monotonic() < deadline, f"only {counted} of {count} responses were counted"
        counted += sum(await asyncio.gather(*(system.named(Sink, key).ask(Take()) for key in range(QUESTIONS))))
    return counted


async def burst(system: odeon.System, count: int = 200) -> int:
    troupe = system.named(Member, "all")
    return len(await asyncio.gather(*(troupe.ask(Compute(), "1m") for _ in range(count))))


async def steady(system: odeon.System, count: int = 200, in_flight: int = 8) -> int:
    troupe, remaining = system.named(Member, "all"), iter(range(count))

    async def ask() -> None:
        for _ in remaining:
            await troupe.ask(Compute())

    await asyncio.gather(*(ask() for _ in range(in_flight)))
    return count


async def rate(name: str, work: Callable[[odeon.System], Awaitable[int]], system: odeon.System) -> float:
    rates = []
    for _ in range(ROUNDS):
        began = time.perf_counter()
        rates.append(await work(system) / (time.perf_counter() - began))
    print(f"{name}: {statistics.median(rates):,.0f} a second ({min(rates):,.0f} to {max(rates):,.0f})")
    return statistics.median(rates)


async def latency(name: str, message: Echo, system: odeon.System) -> None:
    sink, micros = system.named(Sink, "asks"), []
    for _ in range(10_000):
        began = time.perf_counter()
        await sink.ask(message)
        micros.append((time.perf_counter() - began) * 1e6)
    print(f"{name}: p50 {statistics.median(micros):.0f} µs, p99 {statistics.quantiles(micros, n=100)[-1]:.0f} µs")


@contextlib.contextmanager
def agent(cores: int, worker: str = __file__) -> Iterator[odeon.System]:
    """Confines this process, the agent and its workers to some cores. The agent starts one process for each."""
    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, sorted(allowed)[:cores])
    command = [str(Path(sys.executable).with_name("odeon")), "dev", "--hosts=1", worker]
    with tempfile.TemporaryDirectory() as folder:
        environment = {**os.environ, "XDG_STATE_HOME": folder, "RUST_LOG": "error"}
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as dev:
            system = odeon.connect(f"{folder}/odeon/dev/h1/agent.sock")
            try:
                assert dev.stdout and dev.stdout.readline(), "the agent has not started"
                yield system
            finally:
                odeon.block(system.stop())
                dev.terminate()
                os.sched_setaffinity(0, allowed)


async def within_one_process() -> None:
    async with odeon.local() as system:
        await rate("tells within a process", tells, system)
        await latency("ask within a process", Echo(PAYLOAD), system)


def main() -> None:
    asyncio.run(within_one_process())
    with agent(cores=2) as system:
        asyncio.run(rate("tells between processes", tells, system))
        odeon.block(latency("blocking ask between processes", Echo(PAYLOAD), system))
        asyncio.run(latency("awaited ask between processes", Echo(PAYLOAD), system))
        asyncio.run(latency("awaited ask to an async handler", AsyncEcho(PAYLOAD), system))
        asyncio.run(rate("poll responses", responses, system))
    for load in (steady, burst):
        rates = []
        for cores in (1, 2):
            with agent(cores) as system:
                rates.append(asyncio.run(rate(f"computations, {load.__name__}, cores: {cores}", load, system)))
        print(f"speedup: {rates[1] / rates[0]:.2f}")


if __name__ == "__main__":
    if "ODEON_WORKER_FD" in os.environ:
        odeon.run(Sink, Member)
    else:
        main()
