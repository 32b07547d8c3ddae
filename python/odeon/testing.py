"""Tools for testing actors without real waiting: a paused clock, crashes, probes and fakes."""

import contextlib
import itertools
from collections import deque
from collections.abc import Callable
from typing import Any, Generic, Self, TypeVar

from . import _native
from ._actor import Actor
from ._attempts import RUNNERS
from ._definition import definition_of
from ._durations import Duration, seconds
from ._hosting import Capabilities, Hosting, native_types
from ._loop import wait
from ._message import Message
from ._reference import Ref
from ._sleeps import Sleeps
from ._system import CreateOptions, Key, System

__all__ = ["Probe", "TestSystem"]

M = TypeVar("M", bound=Message[Any])

_probe_numbers = itertools.count()


class TestSystem(System):
    """A standalone system whose clock moves only in `advance`: `async with TestSystem() as system`.

    The clock applies to timers, reminders, saves, `ctx.now()` and the actors' `asyncio.sleep`. Timeouts use real time.

    Every call of a handler with `@odeon.reads` is checked, whatever the size of its state.
    """

    __test__ = False  # pytest would collect a class with this name.
    _checks_every_read = True

    def __init__(self, *actors: type[Actor], capabilities: Capabilities | None = None, strict: bool = False) -> None:
        """Registers `actors` at once, and other classes at their first use. `strict` has no effect."""
        self._hosting, self._exit = Hosting(), contextlib.ExitStack()
        self._test = _native.TestSystem(self._hosting.bell, self._hosting.token, list((capabilities or {}).items()))
        super().__init__(self._test.system())
        self._sleeps = Sleeps(self._system.now, lambda by: wait(self._test.advance(by)))
        native_types(actors)
        for actor in actors:
            self._register(actor)

    async def __aenter__(self) -> Self:
        self._exit.enter_context(self._hosting.running(self))
        self._exit.enter_context(self._sleeps.recorded())
        return self

    async def __aexit__(self, *_: object) -> None:
        with self._exit:
            self._test.kill_all()
            await self.stop()

    async def settle(self) -> None:
        """Waits until every mailbox is empty and no handler, pipe or durable task runs.

        A task that is in `task.sleep` does not count. Raises `RuntimeError` after 10 seconds.
        """
        await self.advance(0)

    async def advance(self, duration: Duration) -> None:
        """Moves the clock forward. Each timer and reminder on the way is handled at its own time.

        It also ends the `asyncio.sleep` calls of actors and of their asyncio tasks. It wakes each of them up to 1,000
        times, and warns beyond that. While a handler sleeps, `ctx.now()` does not move, so advance past the end of its
        sleep in one call.
        """
        await self._sleeps.advance(seconds(duration))

    async def crash(self, actor: Ref[Any]) -> None:
        """Kills an actor as a host failure would, so that it loses its unsaved changes."""
        actor.kill()
        await self.settle()

    def fake(self, real: type[Actor], fake: type[Actor]) -> None:
        """Makes the global names of one class start actors of another."""
        self._system.fake(definition_of(real).native, definition_of(fake).native)

    def fake_task(self, message: type[Message[Any]], fake: Callable[..., object]) -> None:
        """Replaces every `@odeon.task` that takes this message. The task's options still apply."""
        RUNNERS[self].fakes[message] = fake

    async def probe(self, message: type[M], named: tuple[type[Actor] | str, Key] | None = None) -> "Probe[M]":
        """Creates an actor that records messages. With `named=(Cart, "7")` it takes the place of that actor."""
        messages, replies = deque[M](), deque[object]()

        class Recorder(Actor, name=f"odeon.probe{next(_probe_numbers)}"):
            def record(self, received: Any) -> object:
                messages.append(received)
                reply = replies.popleft() if replies else None
                if isinstance(reply, Exception):
                    raise reply
                return reply

        Recorder.record.__annotations__["received"] = message
        options: CreateOptions = {} if named is None else {"global_name": self._name(*named)}
        return Probe(self, await self.create(Recorder, **options), messages, replies)


class Probe(Generic[M]):
    """Records the messages that are sent to its attribute `ref`. `TestSystem.probe` creates it."""

    def __init__(self, system: TestSystem, ref: Ref[Any], messages: deque[M], replies: deque[object]) -> None:
        self._system, self.ref, self._messages, self._replies = system, ref, messages, replies

    async def expect(self) -> M:
        """Lets the system settle, and returns the next message."""
        await self._system.settle()
        if not self._messages:
            raise AssertionError("the probe has not received a message")
        return self._messages.popleft()

    async def expect_none(self) -> None:
        """Lets the system settle, and checks that no message is left."""
        await self._system.settle()
        if self._messages:
            raise AssertionError(f"the probe has received {self._messages[0]!r}")

    def will_reply(self, reply: object) -> None:
        """Queues the reply to one message. An exception is raised instead."""
        self._replies.append(reply)
