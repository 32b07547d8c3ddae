"""The native actor that holds one name of the convention, and passes its messages on to the Thespian actor.

The runtime therefore makes the name unique, and keeps its messages in order while it moves. A holder starts its
Thespian actor at the first message, in its own system, because the actor depends on this host's lease.
"""

import asyncio
import contextlib
import functools
import pickle
import types
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import ClassVar

from thespian.actors import ActorExitRequest

from .._actor import Actor
from .._context import Context
from .._errors import Error, Full
from ._addresses import recipe_of
from ._async_link import AsyncLink
from ._backlogs import Backlogs
from ._convention import Convention, Phase
from ._limits import HOLDER_LETTERS, HURRY_AFTER, MOVE_TIMEOUT
from ._link import log
from ._monitor import Monitor
from ._placement import Placed, Placement
from ._protocol import Backlog, Create, Created, Failure, Pickled, Reason, Request, control

_EXIT_REQUEST = pickle.dumps(ActorExitRequest())
_FULL_PAUSE = 0.005
_WAKE = control("", None)


@dataclass(frozen=True)
class Services:
    link: AsyncLink
    placement: Placement
    convention: Convention
    monitor: Monitor
    backlogs: Backlogs


class Relay:
    """The work of one holder. It has its own task, which still reports dead letters after the holder was killed."""

    def __init__(self, services: Services, type_name: str, context: Context) -> None:
        self._services, self._link, self._admin = services, services.link, services.convention.own.admin
        self.type_name, self._holder, self._epoch = type_name, context, context.epoch
        self.name = context.global_name or ""
        self.letters = asyncio.Queue[Pickled | None](HOLDER_LETTERS)
        """`None` asks the actor to exit."""
        self.is_blocking = False
        """Whether the holder waits for room in `letters`, with a message that has already left its mailbox."""
        self._actor: tuple[str, Placed] | None = None
        self._is_over = self._is_stopping = self.is_killed = False
        self._backlog = deque[Pickled]()
        """The messages that the previous instance has skipped. They come before `letters`."""
        self._dead_letters = 0
        self._exit_timeout: float | None = None
        self._actor_exit, self._holder_exit = asyncio.Event(), asyncio.Event()
        self._may_run = asyncio.Event()
        self._may_run.set()
        self.has_saved = asyncio.Event()
        """It is set while the relay is suspended and its actor has exited, and at its end."""
        self.task = self._link.spawn(self._run())

    async def take(self, letter: Pickled) -> None:
        self.is_blocking = True
        try:
            await self.letters.put(letter)
        finally:
            self.is_blocking = False

    def hurry(self) -> None:
        if self._actor:
            self._services.placement.hurry(self._actor[0])

    def free_name(self) -> None:
        """The actor first gets its queued messages and an `ActorExitRequest`."""
        if not self._is_stopping:
            self._holder.stop()

    def suspend(self) -> None:
        """Lets the actor exit, but keeps its name. Further messages wait until `resume` starts a new instance."""
        if self._actor:
            self._link.loop.call_later(HURRY_AFTER, self._services.placement.hurry, self._actor[0])
        if self._may_run.is_set() and not self._is_stopping:
            self._may_run.clear()
            self.has_saved.clear()
            if self.letters.empty():
                self.letters.put_nowait(_WAKE)

    def resume(self) -> None:
        self._may_run.set()

    def kill(self) -> None:
        was_stopping = self._is_stopping or self._services.convention.own.phase > Phase.RUNNING
        cause = "did not exit in time" if was_stopping else "was killed, or has lost its name, before it could save"
        self._is_over = self._is_stopping = self.is_killed = True
        if self._actor and (worker := self._actor[1].worker) and not self._actor[1].exit.done():
            text = "killing the process of %s, because the actor has not exited and no longer holds its name"
            worker.kill()
            log.error(text, self.name, extra={"actor": self.name})
            self._services.monitor.report_unsaved(self._actor[1].create, f"{self.name} {cause}")
        self._holder_exit.set()
        self.resume()
        if not self._actor_exit.is_set():
            self._link.spawn(self.letters.put(None))

    async def stop(self) -> None:
        """Only a move has deadlines, because after a stop there is no next instance for skipped messages."""
        if self._holder._raw.is_moving():
            self._exit_timeout = MOVE_TIMEOUT
            self._link.loop.call_later(HURRY_AFTER, self.hurry)
        self.resume()
        await self.letters.put(None)
        await self._actor_exit.wait()

    async def _run(self) -> None:
        await self._take_backlog()
        while (letter := await self._next()) is not None:
            try:
                await self._handle(letter)
            except Exception as error:
                log.error("%s cannot take a message: %s", self.name, error)
                self._report_dead(letter)
        self._is_stopping = True
        await self._ask_to_exit(self._exit_timeout)
        await self._services.backlogs.offer(self.name)
        self._actor_exit.set()
        self.has_saved.set()
        await self._holder_exit.wait()
        if self._dead_letters:
            log.warning("%d messages for %s are dead letters", self._dead_letters, self.name)
        self._link.spawn(self._services.backlogs.wake_successor(self.name))

    async def _next(self) -> Pickled | None:
        if not self._may_run.is_set():
            await self._save()
            await self._may_run.wait()
        return self._backlog.popleft() if self._backlog else await self.letters.get()

    async def _save(self) -> None:
        if self._actor and not self._is_over:
            address, placed = self._actor
            placed.exit.remove_done_callback(self._end)
            await self._ask_to_exit(None)
            self._services.monitor.remove(address)
            self._actor = None
            await self._take_backlog()
        self.has_saved.set()

    async def _ask_to_exit(self, timeout: float | None) -> None:
        if self._actor and await self._send(Pickled(self._admin, self._actor[0], _EXIT_REQUEST)):
            await asyncio.wait([self._actor[1].exit], timeout=timeout)

    async def _take_backlog(self) -> None:
        self._backlog.extendleft(reversed(await self._services.backlogs.take(self.name)))

    async def _handle(self, letter: Pickled) -> None:
        match None if letter.sender else pickle.loads(letter.body):
            case Request(reply_to, create):
                self._link.post(control(reply_to, await self._resolve(create)))
            case Backlog() as offer:
                self._services.backlogs.note(offer)
                await self._take_backlog()
            case _ if letter is not _WAKE:
                await self._deliver(letter)

    async def _resolve(self, create: object) -> Created | Failure:
        assert isinstance(create, Create)
        if self._is_over:
            return Failure(Reason.GONE, "its previous actor is exiting")
        if self._actor:
            return Created(self._actor[0], is_new=False, alias=self._actor[1].create.alias)
        try:
            return await self._start(create if create.origin == self._admin else replace(create, creators_worker=None))
        except Failure as failure:
            return failure

    async def _deliver(self, letter: Pickled) -> None:
        if not self._actor and not self._is_over:
            if letter.body == _EXIT_REQUEST:
                return self._end()
            await self._start(replace(recipe_of(letter.receiver), alias=letter.receiver))
            log.warning("%s starts as a new instance in this system", self.name, extra={"actor": self.name})
        if not await self._send(letter):
            self._report_dead(letter)

    async def _start(self, create: Create) -> Created:
        try:
            created = await self._create(replace(create, may_forward=False))
        except Exception:
            self._end()
            raise
        placed = self._services.placement.actors[created.address]
        self._actor = created.address, placed
        self._services.monitor.add(created.address, create, placed.worker.pid if placed.worker else 0, self._epoch)
        placed.exit.add_done_callback(lambda _: self._report_crash(placed))
        placed.exit.add_done_callback(self._end)
        if self.is_killed:
            self.kill()
        return created

    async def _create(self, create: Create) -> Created:
        if create.digest and not create.origin:
            # After a move, any other system may be the one that has the loaded source.
            for system in self._services.convention.others:
                with contextlib.suppress(Failure):
                    return await self._services.placement.create(replace(create, origin=system.admin))
        return await self._services.placement.create(create)

    def _report_crash(self, placed: Placed) -> None:
        if placed.worker and placed.worker.exit and not self.is_killed:
            self._services.monitor.report_unsaved(placed.create, f"{self.name} has crashed: {placed.worker.exit}")

    def _end(self, _: object = None) -> None:
        self._is_over = True
        if self._actor:
            self._services.monitor.remove(self._actor[0])
        self.free_name()

    async def _send(self, letter: Pickled) -> bool:
        while self._actor and not self._is_over:
            try:
                self._link.ref(self._actor[0]).try_tell(letter)
                return True
            except Full:
                await asyncio.sleep(_FULL_PAUSE)
            except Error:
                break
        return False

    def _report_dead(self, letter: Pickled) -> None:
        if letter.sender:
            self._dead_letters += 1
            self._link.report_dead(self._admin, letter)


class Holder(Actor):
    """Holds the `globalName` of a Thespian actor, and starts that actor at its next message."""

    open_relay: ClassVar[Callable[[str, Context], Relay]]
    _relay: Relay | None = None

    def started(self) -> None:
        self._relay = Holder.open_relay(self._odeon_keywords["name"], self.ctx)

    async def pass_on(self, letter: Pickled) -> None:
        assert self._relay
        await self._relay.take(letter)

    async def stopping(self) -> None:
        assert self._relay
        await self._relay.stop()

    def _odeon_ended(self) -> None:
        if self._relay:
            self._relay.kill()


@functools.cache
def holder_class(type_name: str) -> type[Holder]:
    members = {"__module__": __name__, "__doc__": Holder.__doc__}
    return types.new_class("Holder", (Holder,), {"name": type_name}, lambda namespace: namespace.update(members))
