"""Runs the actors of a system on the current event loop."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping

from . import _native, _tasks
from ._actor import Actor
from ._attempts import RUNNERS, AttemptRunner
from ._definition import definition_of
from ._loop import wakeups_of
from ._system import System

Capabilities = Mapping[str, bool | float | str]


class Hosting:
    """A place on the event loop. Start a system with `bell` and `token`, and then pass it to `running`."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._wakeups = wakeups_of(self._loop)
        self.bell, self.token = self._wakeups.bell, next(self._wakeups.tokens)

    @contextlib.contextmanager
    def running(self, system: System) -> Iterator[None]:
        _tasks.install(self._loop)
        self._wakeups.runners[self.token] = run = _native.Runner(system._system, system).run
        RUNNERS[system] = AttemptRunner(system)
        # Actors may have become ready before the runner existed.
        self._loop.call_soon(run)
        try:
            yield
        finally:
            del self._wakeups.runners[self.token]
            RUNNERS.pop(system).stop()


def native_types(actors: Iterable[type[Actor]]) -> list[_native.ActorType]:
    """Defines the classes of a system, and checks that their names differ."""
    by_name: dict[str, type[Actor]] = {}
    for actor in actors:
        name = definition_of(actor).options.stored_name
        if by_name.setdefault(name, actor) is not actor:
            raise TypeError(f"{by_name[name].__name__} and {actor.__name__} both have the name {name!r}")
    return [definition_of(actor).native for actor in by_name.values()]


@contextlib.asynccontextmanager
async def local(
    *actors: type[Actor],
    states: str | os.PathLike[str] | None = None,
    in_memory: bool = False,
    capabilities: Capabilities | None = None,
) -> AsyncIterator[System]:
    """Runs actors inside this program, without an agent: `async with odeon.local() as system`.

    A durable actor starts only if you pass a folder as `states`, or `in_memory=True` to lose the states at the end of
    the block. List the classes whose saved reminders should fire before the program has used them.

    If a notebook defines an actor's class again, `system.named` warns. New actors then run the new code, and existing
    actors keep the old code until the system restarts.
    """
    if in_memory and states is not None:
        raise ValueError("`odeon.local` got both a folder and `in_memory=True`. Pass only one of them")
    hosting, types = Hosting(), native_types(actors)
    system = System(
        _native.Runner.local(hosting.bell, hosting.token, types, list((capabilities or {}).items()), states, in_memory)
    )
    for actor in actors:
        system._register(actor)
    with hosting.running(system):
        try:
            yield system
        finally:
            await system.stop()
