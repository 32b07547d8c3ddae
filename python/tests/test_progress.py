"""Deliveries and deletions finish in cycles, and actors continue at their limits."""

import asyncio

import pytest

import odeon


class Parcel(odeon.Message[None]):
    route: list[str]
    contents: str = ""


class Ship(odeon.Message[None]):
    route: list[str]
    count: int = 1
    size: int = 0
    closes: bool = False
    is_due: bool = False


class Stocktake(odeon.Message[tuple[int, int]]): ...


class Depot(odeon.Actor, name="progress.depot", durable=True, transactional=True):
    arrived: int = 0
    not_run: int = 0

    def ship(self, ship: Ship):
        if not ship.is_due:
            self.ctx.remind("ship", "1s", Ship(ship.route, ship.count, ship.size, ship.closes, is_due=True))
            return
        for _ in range(ship.count):
            self.take(Parcel(ship.route, "x" * ship.size))
        if ship.closes:
            self.ctx.delete()

    def take(self, parcel: Parcel):
        if parcel.route:
            self.ctx.deliver(self.ctx.named(Depot, parcel.route[0]), Parcel(parcel.route[1:], parcel.contents))
        else:
            self.arrived += 1

    def returned(self, back):
        self.not_run += not back.may_have_run

    @odeon.reads
    def stocktake(self, _: Stocktake):
        return self.arrived, self.not_run


@pytest.mark.parametrize("size", [1, 2, 3])
async def test_overfull_outboxes_in_a_ring_drain(system, size):
    for key in range(size):
        route = [str((key + hop + 1) % size) for hop in range(size)]
        await system.named(Depot, key).ask(Ship(route, count=3, size=100_000))
    await system.advance("20s")
    assert [await system.named(Depot, key).ask(Stocktake()) for key in range(size)] == [(3, 0)] * size


@pytest.mark.parametrize("size", [1, 2, 3])
async def test_deletions_in_a_ring_finish_or_are_cancelled(system, size):
    for key in range(size):
        await system.named(Depot, key).ask(Ship([str((key + 1) % size), "end"], closes=True))
    await system.advance("20s")
    assert await system.named(Depot, "end").ask(Stocktake()) == (size, 0)
    assert [await system.named(Depot, key).ask(Stocktake()) for key in range(size)] == [(0, 0)] * size


class Flood(odeon.Message[None]): ...


class Resend(odeon.Message[None]): ...


class Ring(odeon.Message[None]): ...


class Fetch(odeon.Message[None]): ...


class Closed(odeon.Actor, name="progress.closed", durable=True):
    def started(self):
        raise RuntimeError("closed")

    def take(self, _: Parcel): ...


class Dispatcher(odeon.Actor, name="progress.dispatcher", durable=True):
    resent: int = 0
    rung: int = 0

    def flood(self, _: Flood):
        for _parcel in range(1500):
            self.ctx.deliver(self.ctx.named(Closed, "a"), Parcel([]))
        self.ctx.remind("ring", "1s", Ring())
        self.ctx.remind_every("resend", "5s", Resend())
        self.ctx.run_task("fetch", Fetch())

    def resend(self, _: Resend):
        self.resent += 1
        self.ctx.deliver(self.ctx.named(Closed, "a"), Parcel([]))

    @staticmethod
    @odeon.task()
    async def fetch(_: Fetch, task: odeon.Task) -> Ring:
        await task.sleep(20)
        return Ring()

    def ring(self, _: Ring):
        self.rung += 1

    @odeon.reads
    def stocktake(self, _: Stocktake):
        return self.resent, self.rung


async def test_stuck_deliveries_delay_only_the_reminders_and_outcomes_that_add_more(system):
    dispatcher = system.named(Dispatcher, "a")
    await dispatcher.ask(Flood())
    await system.advance("28s")
    assert await dispatcher.ask(Stocktake()) == (1, 2)


class Store(odeon.Message[None]):
    size: int
    seconds: float = 0


class Size(odeon.Message[int]): ...


class StoreLater(odeon.Message[None]): ...


class Silo(odeon.Actor, name="progress.silo", durable="always"):
    grain: str = ""

    async def store(self, store: Store):
        await asyncio.sleep(store.seconds)
        self.grain += "x" * store.size

    def store_later(self, _: StoreLater):
        self.ctx.remind("store", "3s", Store(10))

    @odeon.reads
    def size(self, _: Size):
        return len(self.grain)


async def test_a_read_returns_to_the_last_save_after_an_ask_has_made_the_state_too_large(system):
    silo = system.named(Silo, "a")
    for size in (1, 2):
        await silo.ask(Store(1))
        with pytest.raises(odeon.Error, match="the limit is"):
            await silo.ask(Store(2 << 20))
        assert await silo.ask(Size()) == size


async def test_a_reminder_that_has_fired_in_a_state_that_is_too_large_fires_again_after_a_read(system):
    silo = system.named(Silo, "a")
    await silo.ask(StoreLater())
    with pytest.raises(odeon.Error, match="the limit is"):
        await silo.ask(Store(2 << 20))
    await system.advance("4s")
    assert await silo.ask(Size()) in (0, 10)
    await system.advance("1s")
    assert await silo.ask(Size()) == 10


async def test_an_overloaded_actor_refuses_asks_as_not_run_and_answers_others(system):
    refusals, has_recovered = [], asyncio.Event()

    async def ask():
        try:
            await system.named(Silo, "a").ask(Store(1, 0.05), timeout=0.8)
        except odeon.Error as error:
            if "overloaded" in str(error):
                refusals.append(error.may_have_run)
        else:
            if refusals:
                has_recovered.set()

    async with asyncio.timeout(30), asyncio.TaskGroup() as asks:
        while not has_recovered.is_set():
            asks.create_task(ask())
            await asyncio.sleep(0.01)
    assert not any(refusals)
