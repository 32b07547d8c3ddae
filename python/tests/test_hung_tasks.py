"""A call that hangs does not stall later tasks silently. These tests need the real clock for their timeouts."""

import asyncio
import threading

import odeon

EVENTS = []
RELEASED = threading.Event()


class UsePool(odeon.Message[None]): ...


class UseThread(odeon.Message[None]): ...


async def open_pool_at_second_try():
    EVENTS.append("opening")
    if EVENTS.count("opening") == 1:
        await asyncio.Event().wait()
    return "opened"


class Hanging(odeon.Actor, name="test.hanging", durable="always"):
    def begin(self, message: UsePool | UseThread):
        self.ctx.run_task("key", message)

    @odeon.task(timeout="1s")
    async def use_pool(_: UsePool, task: odeon.Task):
        EVENTS.append(await task.shared(open_pool_at_second_try))

    @odeon.task(timeout="2s", attempts=1, concurrency=1)
    def use_thread(_: UseThread):
        EVENTS.append("thread")
        RELEASED.wait(60)

    def failed(self, _: odeon.TaskFailed):
        EVENTS.append("failed")


async def until_seen(event, count):
    async with asyncio.timeout(30):
        while EVENTS.count(event) < count:
            await asyncio.sleep(0.01)


async def test_a_shared_value_is_created_again_after_a_hang(tmp_path):
    async with odeon.local(Hanging, states=tmp_path) as system:
        for key in range(3):
            await system.named(Hanging, key).ask(UsePool())
        await until_seen("opened", 3)
        assert EVENTS.count("opening") == 2


async def test_tasks_behind_a_hung_thread_time_out_and_later_ones_run(tmp_path):
    async with odeon.local(Hanging, states=tmp_path) as system:
        for key in range(2):
            await system.named(Hanging, key).ask(UseThread())
        await until_seen("failed", 2)
        assert EVENTS.count("thread") == 1
        RELEASED.set()
        await system.named(Hanging, 2).ask(UseThread())
        await until_seen("thread", 2)
