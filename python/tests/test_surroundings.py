"""Odeon in unit tests, notebooks and ordinary asyncio code."""

import asyncio
import sys
import types

import pytest

import odeon


class Ask(odeon.Message[list[int]]):
    pass


class Nap(odeon.Message[None]):
    seconds: float


class Exit(odeon.Message[None]):
    pass


class Tick(odeon.Message[None]):
    seconds: float


class Clock(odeon.Actor, name="clock"):
    seen: list[int] = []

    def ask(self, _: Ask):
        return self.seen

    async def nap(self, nap: Nap):
        await asyncio.sleep(nap.seconds)
        self.seen.append(0)

    def tick(self, tick: Tick):
        async def forever(began):
            while True:
                await asyncio.sleep(tick.seconds)
                self.seen.append(round((self.ctx.now() - began).total_seconds()))

        self.ctx.spawn(forever(self.ctx.now()))

    async def exit(self, _: Exit):
        async def leave():
            sys.exit(3)

        await asyncio.create_task(leave())


async def test_a_direct_call_of_a_handler_leaves_the_default_alone():
    await (clock := Clock()).nap(Nap(0))
    assert (clock.seen, Clock().seen, Clock.seen) == ([0], [], [])


async def test_advance_ends_the_sleeps_of_tasks_at_their_times(system):
    await (clock := system.named(Clock, 1)).tell(Tick(600))
    await system.advance("25m")
    assert await clock.ask(Ask()) == [600, 1200]
    await system.advance("5m")
    assert await clock.ask(Ask()) == [600, 1200, 1800]


async def test_advance_ends_the_sleep_of_a_handler(system):
    await (clock := system.named(Clock, 1)).tell(Nap(600))
    await system.advance("10m")
    assert await clock.ask(Ask()) == [0]


async def test_advance_finishes_although_a_task_polls(system):
    await (clock := system.named(Clock, 1)).tell(Tick(100))
    with pytest.warns(RuntimeWarning, match="skipped its other sleeps"):
        await system.advance("3650d")
    assert len(await clock.ask(Ask())) == 1000


async def test_a_deadline_is_a_timeout_error(system):
    with pytest.raises(TimeoutError) as raised:
        await system.named(Clock, 1).ask(Nap(600), timeout="20ms")
    assert isinstance(raised.value, odeon.Deadline)


async def test_sys_exit_ends_only_its_task(system):
    for clock in (system.named(Clock, 1), await system.create(Clock)):
        with pytest.raises(odeon.Handler, match=r"sys\.exit\(3\)"):
            await clock.ask(Exit())
        assert await clock.ask(Ask()) == []


@pytest.fixture
def notebook(monkeypatch):
    monkeypatch.setitem(sys.modules, "notebook", module := types.ModuleType("notebook"))
    vars(module).update(odeon=odeon, Ask=Ask)
    return vars(module)


async def test_a_class_that_is_defined_again_replaces_the_old_one_with_a_warning(system, notebook):
    cell = "class Cell(odeon.Actor, name='cell'):\n def ask(self, _: Ask): return [{}]"
    exec(cell.format(1), notebook)
    assert await system.named(notebook["Cell"], 1).ask(Ask()) == [1]
    exec(cell.format(2), notebook)
    with pytest.warns(RuntimeWarning, match="Cell was defined again"):
        assert await system.named(notebook["Cell"], 2).ask(Ask()) == [2]


@pytest.mark.skipif(sys.version_info < (3, 14), reason="earlier versions evaluate annotations at once")
async def test_a_hint_that_is_not_needed_may_be_undefined(system, notebook):
    body = "_pool: Pool | None = None\n seen: list[int] = []\n def ask(self, _: Ask) -> Rows: return self.seen"
    exec(f"class Cell(odeon.Actor, name='cell', durable=True):\n {body}", notebook)
    assert await system.named(notebook["Cell"], 1).ask(Ask()) == []
