"""Streaming replies within one process."""

import asyncio

import pytest

import odeon


class Count(odeon.Message[odeon.Stream[int]]):
    to: int
    hangs: bool = False


class Progress(odeon.Message[tuple[int, int]]):
    pass


class Resume(odeon.Message[None]):
    pass


class Counter(odeon.Actor, name="counter"):
    produced: int = 0
    cleanups: int = 0

    def __init__(self):
        self._resumed = asyncio.Event()

    async def count(self, count: Count):
        try:
            for number in range(count.to):
                self.produced += 1
                yield number
            if count.hangs:
                await self._resumed.wait()
                yield -1
                yield "no number"
        finally:
            await asyncio.sleep(0.001)
            self.cleanups += 1

    @odeon.reads
    def progress(self, _: Progress):
        return self.produced, self.cleanups

    def resume(self, _: Resume):
        self._resumed.set()


class Hurried(odeon.Actor, name="hurried"):
    async def count(self, count: Count):
        async with asyncio.timeout(0.05):
            for number in range(count.to):
                yield number


class DurableHurried(Hurried, name="durable-hurried", durable=True):
    pass


class DurableCounter(Counter, name="durable", durable="always"):
    pass


class Look(odeon.Message[odeon.Stream[int]]): ...


class Fail(odeon.Message[None]):
    turns: int


class Looker(odeon.Actor, name="looker", durable=True, transactional=True):
    value: int = 0

    def __init__(self):
        self._changed = asyncio.Event()

    async def look(self, _: Look):
        yield self.value
        await self._changed.wait()
        for _turn in range(5):
            yield self.value
            yield self.value
            await asyncio.sleep(0)

    async def fail(self, fail: Fail):
        self.value = 1
        self._changed.set()
        for _ in range(fail.turns):
            await asyncio.sleep(0)
        raise ValueError("no")


async def progress_when(counter, condition):
    async with asyncio.timeout(30):
        while not condition(*(progress := await counter.ask(Progress()))):
            await asyncio.sleep(0.005)
    return progress


async def test_the_producer_waits_for_the_consumer(system):
    stream = await (counter := system.named(Counter, 1)).ask(Count(5000))
    await progress_when(counter, lambda produced, _: produced > 1024)
    await system.settle()
    assert await counter.ask(Progress()) == (1025, 0)
    assert [number async for number in stream] == list(range(5000))


@pytest.mark.parametrize("message", [Count(10**9), Count(1, hangs=True)])
@pytest.mark.parametrize("is_closed", [False, True])
async def test_closing_or_dropping_a_stream_cancels_its_generator(system, message, is_closed):
    streams = [await (counter := system.named(Counter, 1)).ask(message)]
    assert await anext(streams[0]) == 0
    streams[0].close() if is_closed else streams.clear()
    await progress_when(counter, lambda _, cleanups: cleanups == 1)


async def test_a_cancelled_read_loses_no_item_and_an_error_follows_the_items(system):
    stream = await (counter := system.named(Counter, 1)).ask(Count(0, hangs=True))
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(anext(stream), 0.02)
    await counter.ask(Resume())
    assert await anext(stream) == -1
    with pytest.raises(odeon.Handler, match="expected int, but got str"):
        await anext(stream)


async def test_quick_items_of_a_durable_actor_come_in_order_and_never_before_their_save(system):
    stream = await (counter := system.named(DurableCounter, 1)).ask(Count(10**9))
    assert [await anext(stream) for _ in range(3000)] == list(range(3000))
    counter.kill()
    received = 3000
    with pytest.raises(odeon.ActorStopped):
        async for _ in stream:
            received += 1
    assert received <= (await counter.ask(Progress()))[0] <= received + 3 * 1024


@pytest.mark.parametrize("turns", range(5))
async def test_no_item_shows_a_change_that_is_undone(system, turns):
    stream = await (looker := system.named(Looker, 1)).ask(Look())
    items = [await anext(stream)]
    with pytest.raises(odeon.Handler):
        await looker.ask(Fail(turns))
    try:
        async for item in stream:
            items.append(item)
    except odeon.Handler as error:
        assert "undone" in str(error)
        assert str(error).count("looker/1") == 1
    assert set(items) == {0}


async def test_the_held_items_of_a_durable_actor_come_before_its_error(system):
    stream = await (counter := system.named(DurableCounter, 1)).ask(Count(50, hangs=True))
    await counter.ask(Resume())
    assert [await anext(stream) for _ in range(51)] == [*range(50), -1]
    with pytest.raises(odeon.Handler, match="expected int, but got str"):
        await anext(stream)


@pytest.mark.parametrize("end", ["stop", "kill"])
async def test_an_item_follows_its_save_and_an_interrupted_stream_fails(system, end):
    stream = await (counter := system.named(DurableCounter, 1)).ask(Count(3, hangs=True))
    assert [await anext(stream) for _ in range(3)] == [0, 1, 2]
    getattr(counter, end)()
    with pytest.raises(odeon.ActorStopped, match="before the stream was complete"):
        await anext(stream)
    assert (await counter.ask(Progress()))[0] == 3


@pytest.mark.parametrize("actor", [Hurried, DurableHurried])
async def test_a_timeout_around_a_yield_is_named_as_the_cause(system, actor, caplog):
    stream = await system.named(actor, 1).ask(Count(10**9))
    async with asyncio.timeout(30):
        while "a stream failed" not in caplog.text:
            await asyncio.sleep(0.005)
    items = []
    with pytest.raises(odeon.Handler, match=r"asyncio\.timeout"):
        async for item in stream:
            items.append(item)
    assert items == list(range(len(items)))
