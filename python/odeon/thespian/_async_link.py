"""The link of an admin, which runs on asyncio."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from .._system import System
from ._limits import QUICK_REPLY, REQUEST_TIMEOUT
from ._link import Link, reply_in, timed_out
from ._protocol import Request, control

T = TypeVar("T")


class AsyncLink(Link):
    """Its own methods belong to the thread of `loop`."""

    def __init__(self, system: System) -> None:
        super().__init__(system)
        self.loop = asyncio.SelectorEventLoop()
        self._tasks: set[asyncio.Task[Any]] = set()

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        # It avoids the loop's task factory, which would end the task with the holder of a name that has started it.
        self._tasks.add(task := asyncio.Task(work, loop=self.loop))
        task.add_done_callback(self._tasks.discard)
        return task

    async def exit_of(self, address: str) -> str:
        """Waits until an inbox has closed, and returns the kind of the cause."""
        return (await self.system.watch(self.ref(address))).cause.kind

    async def call(self, receiver: str, message: object, *, has_timeout: bool = True) -> Any:
        """Sends a request and returns its reply. Raises `Failure`."""
        address, inbox = self.open_inbox()
        timer = self.loop.call_later(QUICK_REPLY, lambda: ends.append(self.watch(receiver, lambda _: inbox.ref.stop())))
        ends: list[Callable[[], object]] = [timer.cancel, inbox.close]
        try:
            self.post(control(receiver, Request(address, message)))
            async with asyncio.timeout(REQUEST_TIMEOUT if has_timeout else None):
                return reply_in(await inbox.next(), receiver)
        except TimeoutError:
            raise timed_out(receiver) from None
        finally:
            for end in ends:
                end()
